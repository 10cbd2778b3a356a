package groups

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
)

// app is a group with a topic of the same name.
type app struct {
	t       *testing.T
	c       *harness.Cluster
	name    string
	ctx     context.Context
	cancel  context.CancelFunc
	running *sync.WaitGroup
}

func startApp(t *testing.T, c *harness.Cluster, name string, partitions int32) *app {
	harness.CreateTopic(t, c.Brokers(), name, partitions, 1, nil)
	ctx, cancel := context.WithCancel(t.Context())
	a := &app{t, c, name, ctx, cancel, new(sync.WaitGroup)}
	t.Cleanup(a.stop)
	return a
}

// stop ends the application's goroutines. One that closes a client must end before the test's cleanup
// closes it too, because franz-go does not allow concurrent calls of Close.
func (a *app) stop() {
	a.cancel()
	a.running.Wait()
}

func (a *app) sleep(d time.Duration) bool {
	select {
	case <-a.ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func (a *app) producer(opts ...kgo.Opt) *kgo.Client {
	return harness.Client(a.t, a.c.Brokers(), append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic(a.name),
		kgo.ProducerBatchCompression(kgo.NoCompression()))...)
}

func (a *app) batch(counts ...int) (records []*kgo.Record) {
	for n, count := range counts {
		for range count {
			records = append(records, &kgo.Record{Partition: int32(n), Value: make([]byte, 100)})
		}
	}
	return records
}

// write produces the given number of records to each partition, once a second.
func (a *app) write(counts ...int) {
	producer := a.producer()
	a.running.Go(func() {
		for a.sleep(time.Second) {
			producer.ProduceSync(a.ctx, a.batch(counts...)...)
		}
	})
}

func (a *app) member(client string, opts ...kgo.Opt) *kgo.Client {
	return harness.Client(a.t, a.c.Brokers(), append([]kgo.Opt{kgo.ClientID(a.name + "-" + client), kgo.ConsumerGroup(a.name),
		kgo.ConsumeTopics(a.name)}, opts...)...)
}

// read starts a Kafka-protocol member that takes the given time for each record.
func (a *app) read(client string, perRecord time.Duration, opts ...kgo.Opt) {
	member := a.member(client, opts...)
	a.running.Go(func() {
		for a.sleep(time.Duration(member.PollRecords(a.ctx, 1).NumRecords())*perRecord + time.Millisecond) {
		}
	})
}

// readOld is read for a ZooKeeper-based member.
func (a *app) readOld(id string, perRecord, commitEvery time.Duration) {
	member, err := zkconsumer.New(zkconsumer.Config{ZooKeeper: a.c.ZooKeeper(), Group: a.name, Topics: map[string]int{a.name: 1}, ID: id,
		FromStart: true, AutoCommitInterval: commitEvery, SessionTimeout: 30 * time.Second, FetchWait: time.Second,
		Dial: harness.DialTimeout, Security: []kgo.Opt{kgo.Dialer(harness.Dial)},
		Handle: func(context.Context, int, *kgo.Record) error { a.sleep(perRecord); return nil }})
	if err != nil {
		a.t.Fatal(err)
	}
	a.running.Go(func() { _ = member.Run(a.ctx) })
}

// fetchAgain starts a member that owns partition 0, and asks for its first offset every second.
func (a *app) fetchAgain(version int16, maxBytes int32) {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.Fetch.Int16(), version)
	member := a.member("a", kgo.MaxVersions(versions))
	member.PauseFetchTopics(a.name)
	a.running.Go(func() {
		for a.sleep(time.Second) {
			leader, _, _ := member.PartitionLeader(a.name, 0)
			req := kmsg.NewPtrFetchRequest()
			p := kmsg.NewFetchRequestTopicPartition()
			p.PartitionMaxBytes = maxBytes
			req.Topics = []kmsg.FetchRequestTopic{{Topic: a.name, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
			_, _ = req.RequestWith(a.ctx, member.Broker(int(leader)))
		}
	})
}

func (a *app) run(args ...string) string {
	out, err := fixture.RunCLI(a.t, "", args...)
	if err != nil {
		a.t.Errorf("%v: %v\n%s", args, err, out)
	}
	return out
}

func (a *app) explain() (report lag.Report, causes string) {
	var got struct{ Lag lag.Report }
	out := a.run("group", "explain", a.name, "-o", "json", "-a", a.c.Node(1).Admin)
	err := json.Unmarshal([]byte(out), &got)
	if err != nil {
		a.t.Errorf("%v: %s", err, out)
	}
	var all []string
	for _, side := range got.Lag.Sides() {
		for _, f := range side.Findings {
			all = append(all, string(f.Cause))
		}
	}
	return got.Lag, strings.Join(slices.Compact(all), " ")
}

// Each situation and its healthy twin get their own cause, and no other.
func TestLagIsExplained(t *testing.T) {
	const fast, slow = 0, 500 * time.Millisecond
	committedOnly := kgo.FetchIsolationLevel(kgo.ReadCommitted())
	twoMembers := func(first, second time.Duration, counts ...int) func(*app) {
		return func(a *app) { a.write(counts...); a.read("a", first); a.read("b", second) }
	}
	twoOldMembers := func(first, second, commitEvery time.Duration, counts ...int) func(*app) {
		return func(a *app) {
			a.write(counts...)
			a.readOld("a", first, commitEvery)
			a.readOld("b", second, commitEvery)
		}
	}
	withQuota := func(rate string) func(*app) {
		return func(a *app) {
			a.run("quota", "set", "--client-id", a.name+"-a", "consumer_byte_rate="+rate, "-b", a.c.Bootstrap())
			a.write(10)
			a.read("a", fast)
		}
	}
	transact := func(a *app, commits bool) {
		producer := a.producer(kgo.TransactionalID(a.name+"-writer"), kgo.TransactionTimeout(10*time.Minute))
		a.running.Go(func() {
			for a.sleep(time.Second) {
				_ = producer.BeginTransaction() // it fails while one is open
				producer.ProduceSync(a.ctx, a.batch(2)...)
				if commits {
					_ = producer.EndTransaction(a.ctx, kgo.TryCommit)
				}
			}
		})
	}
	writeOnce := func(a *app, records ...*kgo.Record) {
		err := a.producer().ProduceSync(a.ctx, records...).FirstErr()
		if err != nil {
			a.t.Fatal(err)
		}
	}
	cases := []struct {
		name             string
		partitions       int32
		start            func(*app)
		causes, evidence string
	}{
		{"healthy", 4, twoMembers(fast, fast, 2, 2, 2, 2), "keeps-up", ""},
		{"healthy-skewed", 4, twoMembers(fast, fast, 9, 1, 1, 1), "keeps-up", ""},
		{"healthy-old", 2, twoOldMembers(fast, fast, 5*time.Second, 2, 2), "keeps-up", ""},
		{"rare", 1, func(a *app) { a.write(2); a.read("a", fast, kgo.AutoCommitInterval(time.Minute)) }, "rare-commits", "were at the end"},
		{"rare-old", 2, twoOldMembers(fast, fast, time.Minute, 2, 2), "rare-commits", "were at the end"},
		{"slow", 4, twoMembers(slow, slow, 2, 2, 2, 2), "too-slow", `All 2 members.* reading [34]\.\d .* while [78]\.\d .*More members can help`},
		{"slow-old", 2, twoOldMembers(slow, slow, 5*time.Second, 4, 4), "too-slow", "More members do not help"},
		{"slow-rare-old", 2, twoOldMembers(slow, slow, time.Minute, 4, 4), "too-slow", `reading [34]\.\d `},
		{"one-slow", 4, twoMembers(fast, slow, 2, 2, 2, 2), "slow-member", `Member one-slow-b-\S+ at \S+ is slow.*Member one-slow-a`},
		{"one-slow-old", 2, twoOldMembers(slow, fast, 5*time.Second, 4, 4), "slow-member", `Member one-slow-old_a at \S+ is slow`},
		{"hot", 4, twoMembers(slow/2, slow/2, 9, 1, 1, 1), "hot-partition", `hot-0 gets 7\d%`},
		{"sticky", 4, func(a *app) {
			producer, begun := a.producer(), time.Now()
			a.running.Go(func() {
				for a.sleep(time.Second) {
					counts := make([]int, 4)
					counts[time.Since(begun)/(35*time.Second)%4] = 8
					producer.ProduceSync(a.ctx, a.batch(counts...)...)
				}
			})
			a.read("a", slow/2)
			a.read("b", slow/2)
		}, "unproven", "one partition at a time"},
		{"hung", 1, func(a *app) {
			a.write(2)
			member, begun := a.member("a", kgo.DisableAutoCommit()), time.Now()
			a.running.Go(func() { // like librdkafka, it keeps fetching after its application has stopped
				for a.sleep(time.Second) {
					member.PollFetches(a.ctx)
					if time.Since(begun) < 130*time.Second {
						_ = member.CommitUncommittedOffsets(a.ctx)
					}
				}
			})
		}, "unproven", "may be stuck"},
		{"quota-slow", 1, func(a *app) {
			a.run("quota", "set", "--client-id", a.name+"-a", "consumer_byte_rate=700", "-b", a.c.Bootstrap())
			a.write(10)
			// franz-go delays its commits while a fetch is throttled, so each fetch gets only one batch.
			member := a.member("a", kgo.AutoCommitMarks(), kgo.FetchMaxPartitionBytes(1))
			buffer := make(chan *kgo.Record, 10_000)
			a.running.Go(func() {
				for a.sleep(time.Millisecond) {
					member.PollFetches(a.ctx).EachRecord(func(r *kgo.Record) { buffer <- r })
				}
			})
			a.running.Go(func() {
				for a.sleep(slow) {
					if len(buffer) > 0 {
						member.MarkCommitRecords(<-buffer)
					}
				}
			})
		}, "too-slow", `reading [12]\.\d `},
		{"latest", 1, func(a *app) {
			writeOnce(a, a.batch(10)...)
			a.read("a", fast, kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
		}, "keeps-up", "older records do not count"},
		{"never-idle", 1, func(a *app) { writeOnce(a, a.batch(10)...); a.read("a", fast, kgo.DisableAutoCommit()) }, "never-committed", "10 records"},
		{"catching-up", 1, func(a *app) { writeOnce(a, a.batch(1000)...); a.write(1); a.read("a", slow/2) }, "catching-up", "catches up in about"},
		{"oversized", 1, func(a *app) { writeOnce(a, &kgo.Record{Value: make([]byte, 5000)}); a.fetchAgain(2, 1024) },
			"oversized-batch", "offset 0 of oversized-0.* 5,034 bytes.* 1,024"},
		{"repeats", 1, func(a *app) { writeOnce(a, &kgo.Record{Value: make([]byte, 5000)}); a.fetchAgain(4, 1024) },
			"repeated-fetch", "offset 0 of repeats-0.* 5,070 bytes"},
		{"seeks-back", 1, func(a *app) {
			a.write(2)
			member := a.member("a", kgo.DisableAutoCommit(), kgo.FetchMaxWait(100*time.Millisecond))
			a.running.Go(func() {
				for a.sleep(time.Second) {
					member.SetOffsets(map[string]map[int32]kgo.EpochOffset{a.name: {0: {Epoch: -1}}})
					member.PollFetches(a.ctx)
				}
			})
		}, "repeated-fetch", "offset 0 of seeks-back-0"},
		{"quota", 1, withQuota("300"), "quota", "consumer_byte_rate=300 of client quota-a"},
		{"ample-quota", 1, withQuota("100000"), "keeps-up", ""},
		{"open", 1, func(a *app) { writeOnce(a, a.batch(1)...); transact(a, false); a.read("a", fast, committedOnly) },
			"open-transaction", "transaction open-writer has been open at offset 1 "},
		{"open-ignored", 1, func(a *app) { transact(a, false); a.read("a", fast) }, "keeps-up", ""},
		{"transactions", 1, func(a *app) { transact(a, true); a.read("a", fast, committedOnly) }, "keeps-up", ""},
		{"churn", 2, func(a *app) {
			a.write(2, 2)
			a.running.Go(func() {
				for a.sleep(time.Second) {
					member := a.member("a", kgo.DisableAutoCommit())
					a.sleep(4 * time.Second)
					member.Close()
				}
			})
			a.read("b", time.Hour, kgo.DisableAutoCommit())
		}, "rebalances", "Members keep leaving.*churn-0 at offset 0.* left"},
		{"stopped", 1, func(a *app) {
			a.write(2)
			member := a.member("a")
			a.running.Go(func() {
				member.PollFetches(a.ctx)
				_ = member.CommitUncommittedOffsets(a.ctx)
				member.Close()
			})
		}, "no-members", `has not committed \d+ records.*Retention can begin to delete unread records in about 7 days`},
		{"never", 1, func(a *app) { a.write(2); a.read("a", fast, kgo.DisableAutoCommit()) }, "never-committed", "fetches are at the end"},
	}
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		var apps []*app
		for _, tc := range cases {
			apps = append(apps, startApp(t, c, tc.name, tc.partitions))
		}
		for i, tc := range cases {
			tc.start(apps[i])
			defer apps[i].stop()
		}
		time.Sleep(150 * time.Second)
		var explaining sync.WaitGroup
		for i, tc := range cases {
			explaining.Go(func() {
				report, causes := apps[i].explain()
				text := fmt.Sprint(report.Findings, report.Summary())
				if causes != tc.causes || !regexp.MustCompile(tc.evidence).MatchString(text) {
					t.Errorf("%s: want %s with %q, got %s", tc.name, tc.causes, tc.evidence, text)
				}
				if tc.causes == "keeps-up" && report.Seconds > 5 {
					t.Errorf("%s was measured for %v s", tc.name, report.Seconds)
				}
			})
			time.Sleep(time.Second)
		}
		explaining.Wait()
		described := apps[0].run("group", "describe", "never", "-b", c.Bootstrap())
		if !regexp.MustCompile(`lag [1-9]\d*\nThe lag includes \d+ records in partitions without a committed offset`).MatchString(described) {
			t.Error(described)
		}
	})
}

// The marker of the last transaction counts for the lag but is no fault, and a dead broker's partitions are named as missing.
func TestLagOfMarkersAndDeadBrokers(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		a := startApp(t, c, "g", 3)
		producer := a.producer(kgo.TransactionalID("x"))
		_ = producer.BeginTransaction()
		producer.ProduceSync(a.ctx, a.batch(1, 1, 1)...)
		err := producer.EndTransaction(a.ctx, kgo.TryCommit)
		if err != nil {
			t.Fatal(err)
		}
		a.readOld("a", 0, time.Second)
		time.Sleep(10 * time.Second)
		report, causes := a.explain()
		if causes != "keeps-up" || report.Records != 3 || report.Seconds != 0 {
			t.Errorf("%+v", report)
		}
		c.Node(3).Kill()
		time.Sleep(10 * time.Second)
		fixture.WantContains(t, a.run("group", "explain", "g", "-a", c.Node(1).Admin), "omits 1 partition whose", "in the partitions that were measured")
	})
}

// Each of a group's separate sides has its own members, offsets and cause.
func TestLagOfSeparateSides(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 1})
		a := startApp(t, c, "g", 1)
		a.run("config", "set", "group", "g", "legacy.sides=separate", "-b", c.Bootstrap())
		a.write(4)
		a.read("new", 0)
		a.readOld("old", 500*time.Millisecond, 5*time.Second)
		time.Sleep(40 * time.Second)
		out := a.run("group", "explain", "g", "-a", c.Node(1).Admin)
		if !regexp.MustCompile(`(?s)Lag of the Kafka side.*keeps-up.*Lag of the separate ZooKeeper side.*too-slow: Member g_old`).MatchString(out) {
			t.Error(out)
		}
	})
}

// Neither the API nor the page reveals a topic that the caller may not describe. The page measures only on request.
func TestLagRespectsACLs(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 1, Properties: map[string]string{
			"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"}})
		a := startApp(t, c, "g", 1)
		harness.CreateTopic(t, c.Brokers(), "secret", 1, 1, nil)
		a.producer().ProduceSync(a.ctx, &kgo.Record{}, &kgo.Record{Topic: "secret"}, &kgo.Record{Topic: "secret"})
		a.read("a", 0, kgo.ConsumeTopics("g", "secret"), kgo.DisableAutoCommit())
		time.Sleep(10 * time.Second)
		get := func(path string) string {
			client := http.Client{Transport: &http.Transport{DialContext: harness.Dial, DisableKeepAlives: true}}
			resp, err := client.Get("http://" + c.Node(1).Admin + path)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			return string(body)
		}
		begun := time.Now()
		fixture.WantContains(t, get("/groups/g"), "Explain the lag")
		if took := time.Since(begun); took >= time.Second {
			t.Errorf("the page took %v", took)
		}
		outputs := func() []string {
			return []string{a.run("group", "explain", "g", "-a", c.Node(1).Admin), get("/groups/g?lag")}
		}
		for _, out := range outputs() {
			fixture.WantContains(t, out, "Lag: 3", "secret")
		}
		a.run("acl", "deny", "User:ANONYMOUS", "all", "topic", "secret", "-b", c.Bootstrap())
		for _, out := range outputs() {
			fixture.WantContains(t, out, "Lag: 1", "omit the topics that you may not describe")
			if strings.Contains(out, "secret") {
				t.Error(out)
			}
		}
		fixture.WantContains(t, a.run("group", "describe", "g", "-b", c.Bootstrap()), "lag 1\n", "omits the topics that you may not describe")
		fixture.WantContains(t, get("/groups"), `<td class="n">1<`, "omits topics that you may not describe")
	})
}
