package groups

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// wantSeconds checks the lag in seconds against the time at which the group's next record was written.
func (a *app) wantSeconds(written time.Time, isLowerBound bool) {
	a.t.Helper()
	const tolerance = 7 // the time between two samples, and rounding
	got, want := a.series("barnabas_group_lag_seconds"), time.Since(written).Seconds()
	stated := len(a.series("barnabas_group_lag_seconds_is_lower_bound")) > 0
	if len(got) != 1 || stated != isLowerBound {
		a.t.Fatalf("%s: the lag is %v s; stated as a lower bound: %v", a.name, got, stated)
	}
	tooLow := !isLowerBound && got[0] < want-tolerance
	if tooLow || got[0] > want+1 {
		a.t.Errorf("%s: the lag is %v s, want %.0f", a.name, got[0], want)
	}
}

func TestLagInSeconds(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{})
		stamped := func(at time.Time) func(*app) {
			return func(a *app) {
				err := a.producer().ProduceSync(a.ctx, &kgo.Record{Timestamp: at}).FirstErr()
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		writers := map[string]func(*app){
			"plain":  func(a *app) { a.fill(5) },
			"past":   stamped(time.Now().AddDate(0, 0, -3)),
			"future": stamped(time.Now().Add(30 * time.Minute)),
			"format-0": func(a *app) {
				err := a.producer(kgo.MaxVersions(kversion.V0_8_2()), kgo.DisableIdempotentWrite()).ProduceSync(a.ctx, a.batch(5)...).FirstErr()
				if err != nil {
					t.Fatal(err)
				}
			},
		}
		var apps []*app
		for name := range writers {
			a := startApp(t, c, name, 1)
			a.fill(10)
			a.commit(10)
			apps = append(apps, a)
		}
		offByOne := startApp(t, c, "off-by-one", 1)
		offByOne.fill(10)
		time.Sleep(10 * time.Second)
		offByOne.commit(9)
		time.Sleep(3 * time.Minute)
		written := time.Now()
		for _, a := range apps {
			a.wantSeconds(time.Now(), false)
			writers[a.name](a)
		}
		time.Sleep(time.Minute)
		for _, a := range apps {
			a.wantSeconds(written, false)
		}
		offByOne.wantSeconds(time.Now(), false)

		c.Node(1).Stop()
		c.Node(1).Start()
		c.AwaitServing()
		time.Sleep(20 * time.Second)
		apps[0].wantSeconds(written, true)
	})
}

func TestLagInSecondsSurvivesALeaderChange(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "t", 1, 3, nil)
		a := &app{t: t, c: c, name: "t", ctx: t.Context()}
		a.commit(0)
		time.Sleep(20 * time.Second)
		written := time.Now()
		a.fill(10)
		time.Sleep(time.Minute)
		c.Node(int(harness.Leaders(t, c.Brokers(), "t")[0])).Kill()
		time.Sleep(30 * time.Second)
		a.wantSeconds(written, false)
	})
}

// pollFor discards what a member receives.
func (a *app) pollFor(member *kgo.Client, d time.Duration) {
	ctx, cancel := context.WithTimeout(a.ctx, d)
	defer cancel()
	for ctx.Err() == nil {
		member.PollFetches(ctx)
	}
}

func TestSkippedRecordsAreCounted(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{})
		const metric = "barnabas_group_skipped_records_total"
		toEnd := kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd())
		settle := func() { time.Sleep(12 * time.Second) }
		want := func(a *app, n int) {
			t.Helper()
			settle()
			if got := strings.Replace(a.sum(metric), "unknown", "0", 1); got != fmt.Sprint(n) {
				t.Errorf("%s: %s records count as skipped, want %d", a.name, got, n)
			}
		}
		// begin returns a group that has committed 10 of 100 records.
		begin := func(name string) *app {
			a := startApp(t, c, name, 1)
			a.fill(100)
			a.commit(10)
			settle()
			return a
		}

		stopped := begin("stopped")
		stopped.trim(40)
		want(stopped, 30)
		stopped.trim(70)
		want(stopped, 60)
		stopped.read("a", 0, toEnd)
		want(stopped, 90)

		operated := begin("operated")
		operated.commit(80)
		operated.trim(70)
		want(operated, 0)
		operated.commit(0)
		settle()
		operated.read("a", 0, toEnd)
		want(operated, 0)

		late := begin("commits-late")
		late.read("a", 0, kgo.AutoCommitInterval(5*time.Minute))
		settle()
		late.trim(70)
		time.Sleep(80 * time.Second)
		want(late, 0)

		// This consumer is reset three times between two samples, and continues at the log start. Another group has the same client ID, and keeps up.
		reset := begin("reset")
		twin := &app{t, c, "twin", reset.ctx, reset.cancel, reset.running}
		twin.read("a", 0, kgo.ClientID("shared"), kgo.ConsumeTopics("reset"))
		member := reset.consume(90, kgo.ClientID("shared"), kgo.FetchMaxWait(100*time.Millisecond))
		for round := range int64(3) {
			member.PauseFetchTopics("reset")
			reset.pollFor(member, time.Second)
			reset.fill(50)
			reset.trim(100 + 50*round + 20)
			member.ResumeFetchTopics("reset")
			reset.pollFor(member, time.Second)
		}
		fixture.Retry(t, member.CommitUncommittedOffsets)
		want(reset, 60)
		if got := twin.series(metric); len(got) != 0 {
			t.Errorf("the group that keeps up has skipped %v", got)
		}
		fixture.WantContains(t, reset.run("group", "describe", "reset", "-b", c.Bootstrap()), "skipped at least 60 records")
	})
}
