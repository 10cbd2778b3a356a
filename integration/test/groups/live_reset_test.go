package groups

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// liveClient is a kind of member whose group is reset while it runs.
type liveClient struct {
	consumers.Client
	setting string // of the group, or ""
	side    string // the value of --side, or ""
}

// liveFranzClients are franz-go's kinds of member.
func liveFranzClients() (all []liveClient) {
	for _, balancer := range []string{"range", "cooperative", "consumer"} {
		for _, static := range []bool{false, true} {
			name := "franz-go " + balancer
			if static {
				name += " static"
			}
			client := consumers.GoClient(name, "franz", false, func(o *member.Options) { o.Balancer, o.Static = balancer, static })
			all = append(all, liveClient{Client: client})
		}
	}
	return all
}

func TestLiveResetOfFranzGo(t *testing.T) {
	for _, client := range liveFranzClients() {
		t.Run(client.Name, func(t *testing.T) {
			fixture.RunOnTarget(t, client.replayAndSkip)
		})
	}
}

// flow writes a record to each partition of a topic every 100 ms. stop returns the number of records in each.
func flow(t *testing.T, brokers []string, topic string) (stop func() int64) {
	client := harness.Client(t, brokers, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	var rounds int64
	running.Go(func() {
		for ; ctx.Err() == nil; rounds++ {
			var records []*kgo.Record
			for p := range int32(fixture.Partitions) {
				records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: []byte("v")})
			}
			err := client.ProduceSync(context.WithoutCancel(ctx), records...).FirstErr()
			if err != nil {
				t.Error(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
	stop = func() int64 { cancel(); running.Wait(); return fixture.PerPartition + rounds }
	t.Cleanup(func() { stop() })
	return stop
}

// liveGroup is a group of two members that reads a topic of the same name.
type liveGroup struct {
	*consumers.Group
	t    *testing.T
	to   fixture.Target
	side string
}

// reset runs the command for partition 0, and returns the offset that it reports.
func (g liveGroup) reset(to string, flags ...string) (offset int64) {
	g.t.Helper()
	args := []string{"group", "reset-offsets", g.ID, "--topic", g.ID + ":0", "--to", to, "--live", "-o", "json", "-b", g.to.Bootstrap}
	if g.side != "" {
		args = append(args, "--side", g.side)
	}
	var stdout, stderr strings.Builder
	err := harness.CLIStreams(g.t.Context(), "", &stdout, &stderr, append(args, flags...)...)
	var moved []struct{ Offset int64 }
	if err != nil || json.Unmarshal([]byte(stdout.String()), &moved) != nil || len(moved) != 1 {
		g.t.Fatalf("%v: %v\n%s%s\n%s\n%s", args, err, &stdout, &stderr, g.Members[0].Tail(15), g.Members[1].Tail(15))
	}
	return moved[0].Offset
}

// received returns the offsets of partition 0 that some members have received, in order for each.
func (g liveGroup) received(members ...*consumers.Member) (offsets []int64) {
	for _, m := range members {
		records, _ := m.Received(g.t)
		for _, r := range records {
			if r.Partition == 0 {
				offsets = append(offsets, r.Offset)
			}
		}
	}
	return offsets
}

// awaitBoth waits until both members receive records, from different partitions. It returns the reader of
// partition 0 first.
func (g liveGroup) awaitBoth() (holder, other *consumers.Member) {
	g.t.Helper()
	testtool.Eventually(g.t, fixture.StepTimeout, func() error {
		var reads [2]map[int32]bool
		var before [2][]consumers.Position
		for i, m := range g.Members {
			before[i], _ = m.Received(g.t)
		}
		time.Sleep(time.Second)
		for i, m := range g.Members {
			reads[i] = map[int32]bool{}
			all, _ := m.Received(g.t)
			for _, r := range all[len(before[i]):] {
				reads[i][r.Partition] = true
			}
		}
		const half = fixture.Partitions / 2
		if len(reads[0]) != half || len(reads[1]) != half || reads[0][0] == reads[1][0] {
			return fmt.Errorf("the members read %v\n%s\n%s", reads, g.Members[0].Tail(15), g.Members[1].Tail(15))
		}
		holder, other = g.Members[0], g.Members[1]
		if reads[1][0] {
			holder, other = other, holder
		}
		return nil
	})
	return holder, other
}

// replayAndSkip moves a group of two members back, and then forward past a backlog while one of them is frozen.
// Records flow all the time.
func (client liveClient) replayAndSkip(t *testing.T, to fixture.Target) {
	g := liveGroup{consumers.NewGroup(t, to, client.Client), t, to, client.side}
	if client.setting != "" {
		out, err := harness.CLI(t.Context(), "", "config", "set", "group", g.ID, client.setting, "-b", to.Bootstrap)
		if err != nil {
			t.Fatal(out)
		}
	}
	for _, name := range []string{"a", "b"} {
		g.Members = append(g.Members, client.Start(t, to, g.ID, g.ID, g.ID+"-"+name))
	}
	stop := flow(t, to.Brokers, g.ID)
	g.awaitBoth()

	count := func(offset int64) int {
		return len(slices.DeleteFunc(g.received(g.Members...), func(o int64) bool { return o != offset }))
	}
	before, at := count(9), count(10)
	g.reset("10")
	holder, other := g.awaitBoth()
	if count(9) != before || count(10) == at {
		t.Fatalf("offsets 9 and 10 were received %d and %d times before the replay, and %d and %d times in all", before, at, count(9), count(10))
	}

	if err := holder.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second) // the backlog grows
	earlier := len(g.received(other))
	target := g.reset("latest")
	testtool.Eventually(t, fixture.StepTimeout, func() error {
		if !slices.Contains(g.received(other)[earlier:], target) {
			return fmt.Errorf("the other member has not received offset %d", target)
		}
		return nil
	})
	if err := holder.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	g.awaitBoth()
	if first := g.received(other)[earlier]; first != target {
		t.Errorf("the other member continued at offset %d, want %d", first, target)
	}

	end := stop()
	testtool.Eventually(t, fixture.StepTimeout, func() error {
		seen := map[consumers.Position]bool{}
		for _, m := range g.Members {
			records, _ := m.Received(t)
			for _, r := range records {
				seen[r] = true
			}
		}
		for p := range int32(fixture.Partitions) {
			for offset := range end {
				if maySkip := p == 0 && offset < target; !maySkip && !seen[consumers.Position{Partition: p, Offset: offset}] {
					return fmt.Errorf("offset %d of partition %d was not received", offset, p)
				}
			}
		}
		return nil
	})
	// An idle member resumes at the offset at which it already was.
	if idle := g.reset("latest"); idle != end {
		t.Errorf("the latest offset is %d, want %d", idle, end)
	}
}
