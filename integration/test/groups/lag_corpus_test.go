//go:build release

package groups

import (
	"cmp"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
)

// The tests in lag_*.go check `barnabas group explain` against a corpus of groups whose true state is known. Real clients
// run all of them at once on one cluster. The tests have the build tag release.

// group is an application whose true state is known.
type group struct {
	client client
	name   string
	traffic
	members []string
	truth
	readsTopicOf string // the ID of another group; its own traffic is then empty
}

func (g group) id() string    { return string(g.client) + "-" + g.name }
func (g group) topic() string { return cmp.Or(g.readsTopicOf, g.id()) }

// truth has the causes that are right for a group, and a regular expression that their evidence must match. The first
// cause must be named, unless the group is healthy.
type truth struct {
	causes   []lag.Cause
	evidence string
}

func (t truth) isHealthy() bool { return slices.Contains(t.causes, lag.KeepsUp) }

func (t truth) saying(evidence string) truth {
	t.evidence = evidence
	return t
}

func because(causes ...lag.Cause) truth { return truth{causes: causes} }

func corpus() (groups []group) {
	add := func(c client, name string, tr traffic, want truth, members ...string) {
		groups = append(groups, group{client: c, name: name, traffic: tr, members: members, truth: want})
	}
	const (
		plain, slow = "workMs=0", "workMs=500"
		manual      = "enable.auto.commit=false "
		kip848      = "group.protocol=consumer "
	)
	two := steady(2, 2)
	healthy, tooSlow := because(lag.KeepsUp, lag.RareCommits), because(lag.TooSlow)
	stalled := because(lag.Stalled).saying(`at offset \d+`)
	paused := because(lag.Stalled).saying(`Member \S+ at \S+ has stalled in \S+-0 at offset \d+ for`)

	for _, c := range []client{java44, java111, highLevel08, highLevel11, librdkafka, kafkaPython, franz} {
		add(c, "healthy", two, healthy, plain)
		add(c, "slow", two, tooSlow, slow)
		add(c, "hung", two, stalled, "hangAfter=100")
	}
	for _, c := range []client{java44, java111, librdkafka, kafkaPython, franz} {
		add(c, "paused", steady(1, 1, 1), paused, "pauseAfter=100")
	}
	add(java44, "kip848-healthy", two, healthy, kip848)
	add(java44, "kip848-slow", two, tooSlow, kip848+slow)
	add(java44, "kip848-hung", two, stalled, kip848+"hangAfter=100")
	add(java44, "very-slow", steady(5, 5), tooSlow, "workMs=400")
	add(java44, "all-slow", steady(4, 4), tooSlow, slow, slow)
	add(java44, "one-slow", steady(4, 4), because(lag.SlowMember, lag.TooSlow), plain, slow)
	add(java44, "healthy-pair", steady(4, 4), healthy, plain, plain)
	add(librdkafka, "one-slow", steady(4, 4), because(lag.SlowMember, lag.TooSlow), plain, slow)
	add(librdkafka, "one-hung", two, because(lag.Stalled), plain, "hangAfter=200")
	add(librdkafka, "frozen", two, stalled, "freezeAfter=100 session.timeout.ms=900000 max.poll.interval.ms=900000")
	add(librdkafka, "hot", steady(9, 1, 1), because(lag.HotPartition), "workMs=250", "workMs=250", "workMs=250")
	add(librdkafka, "healthy-skewed", steady(9, 1, 1), healthy, plain, plain, plain)
	add(highLevel08, "dead-thread", two, paused.saying(`has stalled in \S+-[01] at offset 30 for`), "streams=2 hangAfter=30")
	add(highLevel08, "healthy-threads", two, healthy, "streams=2")

	loop := because(lag.Rebalancing).saying(`stuck in \S+ at offset \d+`)
	add(java44, "evicted", steady(2).withBacklog(20, 2000), loop, manual+"commit=poll workMs=50 max.poll.interval.ms=10000")
	add(java111, "evicted", steady(2).withBacklog(0, 2000), loop.saying("never committed|stuck in"), "workMs=50 max.poll.interval.ms=10000 "+manual+"commit=poll")
	add(java44, "crashes", two, loop, manual+"commit=poll crashAt=40 restartMs=10000")
	add(librdkafka, "crashes", two, loop, "crashAt=40")
	add(java44, "retries", two, because(lag.RepeatedFetch).saying("offset 40 "), "retryAt=40")
	add(java44, "scheduled", steady(1), healthy, "pollsPerRun=2 restartMs=30000")
	add(java44, "stopped", two, because(lag.NoMembers), "stopAfter=50")
	add(librdkafka, "stopped-beside-another", traffic{}, because(lag.NoMembers), "stopAfter=50")
	groups[len(groups)-1].readsTopicOf = "librdkafka-healthy"

	job := healthy.saying("without members|committed every record")
	add(java111, "job", two, job, "assign=1 auto.commit.interval.ms=60000")
	add(librdkafka, "job", two, job, "assign=1")
	add(java44, "slow-job", two, tooSlow, "assign=1 "+slow)
	add(java44, "hung-job", two, stalled, "assign=1 hangAfter=200")
	add(librdkafka, "never-commits", two, because(lag.NeverCommitted), manual)

	add(librdkafka, "commits-last", two.briefly(), because(lag.LagOfOne), manual+"commit=last")
	add(java44, "commits-last-marker", two.briefly().in(committed), because(lag.LagOfOne), manual+"commit=last")
	add(java44, "commits-last-busy", steady(1), because(lag.KeepsUp, lag.LagOfOne), manual+"commit=last")
	add(librdkafka, "idle", two.briefly(), healthy, plain)

	add(java44, "transactions", two.in(committed), healthy, "isolation.level=read_committed")
	add(highLevel11, "idle-markers", two.briefly().in(committed), healthy, plain)
	add(librdkafka, "slow-transactions", steady(4).in(committed), tooSlow, slow)
	add(librdkafka, "open-transaction", two.in(leftOpen), because(lag.OpenTransaction), plain)
	add(java44, "ignores-transaction", two.in(leftOpen), healthy, plain)

	compacted := two.with("cleanup.policy", "compact", "segment.ms", "20000")
	add(java44, "compacted", compacted, healthy, plain)
	add(librdkafka, "slow-compacted", compacted, tooSlow, slow)
	shortLived := steady(10).with("retention.ms", "10000", "segment.ms", "5000")
	add(java44, "overtaken", shortLived, because(lag.SkippedRecords, lag.TooSlow).saying(`skipped [\d,]+ records`), "workMs=250 auto.offset.reset=latest")
	add(java44, "short-retention", steady(2).with("retention.ms", "30000", "segment.ms", "5000"), healthy, plain)

	absorbs := because(lag.KeepsUp, lag.RareCommits, lag.CatchingUp)
	add(librdkafka, "absorbs-bursts", steady(10).inBursts(), absorbs, "workMs=150")
	add(java44, "absorbs-bursts", steady(10).inBursts(), absorbs, "workMs=150")
	add(highLevel08, "healthy-bursts", steady(10).inBursts(), healthy, plain)
	add(librdkafka, "slow-bursts", steady(12).inBursts(), tooSlow, slow)
	for _, c := range []client{java44, librdkafka, highLevel11} {
		add(c, "catching-up", steady(1).withBacklog(0, 5000), because(lag.CatchingUp), "workMs=100")
	}
	return groups
}
