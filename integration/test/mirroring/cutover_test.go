package mirroring

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

var demo = flag.Bool("demo", false, "print each step of TestCutoverFromKafka111, and the output of its commands")

var noRebalanceDelay = map[string]string{"group.initial.rebalance.delay.ms": "0"}

// Kinds of producers. Those that are not idempotent do not retry, so they show every error.
var (
	idempotent   = []kgo.Opt{kgo.ProducerBatchCompression(kgo.ZstdCompression(), kgo.SnappyCompression())}
	withoutRetry = []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck()), kgo.RecordRetries(0),
		kgo.MaxProduceRequestsInflightPerBroker(5), kgo.ProducerBatchCompression(kgo.GzipCompression())}
	withoutAcks = []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.NoAck()), kgo.ProducerBatchCompression(kgo.NoCompression())}
)

// writer is an application that writes numbered records to the first two partitions of orders.
type writer struct {
	t     *testing.T
	name  string
	opts  []kgo.Opt
	sent  int
	acked atomic.Int64
	stop  func()
}

// startOn returns once the application has written there.
func (w *writer) startOn(s *site) *writer {
	w.t = s.t
	client := s.newClient(append([]kgo.Opt{kgo.ProducerLinger(0)}, w.opts...)...)
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			r := &kgo.Record{Topic: "orders", Partition: int32(w.sent % 2), Value: fmt.Append(nil, w.name, " ", w.sent)}
			w.sent++
			client.Produce(s.t.Context(), r, func(_ *kgo.Record, err error) {
				if err == nil {
					w.acked.Add(1)
				} else if s.t.Context().Err() == nil {
					s.t.Errorf("%s: %v", r.Value, err)
				}
			})
		}
	})
	s.t.Cleanup(running.Wait)
	w.stop = func() {
		cancel()
		running.Wait()
		must(s.t, client.Flush(s.ctx()))
		client.Close()
	}
	w.awaitProgress()
	return w
}

func (w *writer) awaitProgress() {
	w.t.Helper()
	want := w.acked.Load() + 10
	testtool.Eventually(w.t, waitTimeout, func() error {
		if w.acked.Load() < want {
			return fmt.Errorf("%s makes no progress", w.name)
		}
		return nil
	})
}

func (w *writer) moveTo(s *site) {
	w.stop()
	w.startOn(s)
}

// reader is an application that reads orders in the group billing.
type reader struct {
	mu   sync.Mutex
	seen []string
	stop func()
}

func (r *reader) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.seen)
}

// startOn returns once the application has read there. It commits only when it stops.
func (r *reader) startOn(s *site) {
	client := s.newClient(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	had := r.count()
	running.Go(func() {
		for ctx.Err() == nil {
			records := client.PollFetches(ctx).Records()
			r.mu.Lock()
			for _, record := range records {
				r.seen = append(r.seen, string(record.Value))
			}
			r.mu.Unlock()
		}
	})
	s.t.Cleanup(running.Wait)
	r.stop = func() {
		cancel()
		running.Wait()
		must(s.t, client.CommitUncommittedOffsets(s.ctx()))
		client.Close()
	}
	r.await(s.t, had+10)
}

func (r *reader) await(t *testing.T, records int) {
	t.Helper()
	testtool.Eventually(t, waitTimeout, func() error {
		if r.count() < records {
			return fmt.Errorf("billing has read %d of %d records", r.count(), records)
		}
		return nil
	})
}

// stopAndCheck stops the applications, and checks that the group has read each record once and in order.
func stopAndCheck(t *testing.T, r *reader, writers ...*writer) (records int) {
	t.Helper()
	for _, w := range writers {
		w.stop()
		records += w.sent
	}
	r.await(t, records)
	r.stop()
	for _, w := range writers {
		next := []int{0, 1} // by partition
		for _, value := range r.seen {
			var name string
			var n int
			if _, err := fmt.Sscan(value, &name, &n); err != nil || name != w.name {
				continue
			}
			if n != next[n%2] {
				t.Fatalf("billing has read %q where record %d belongs", value, next[n%2])
			}
			next[n%2] += 2
		}
		if slices.Min(next) != w.sent {
			t.Errorf("%s has written %d records, and billing has read those before %v", w.name, w.sent, next)
		}
	}
	return records
}

// narrate prints a step in the demo.
func narrate(format string, args ...any) {
	if *demo {
		fmt.Printf("\n"+format+"\n", args...)
	}
}

// show is run or, with a refusal, fails. The demo prints the command and its output.
func (s *site) show(line, refusal string) {
	s.t.Helper()
	out, err := s.try(line)
	narrate("    $ barnabas %s\n    %s", line, strings.ReplaceAll(strings.TrimSpace(out), "\n", "\n    "))
	if (err != nil) != (refusal != "") || !strings.Contains(out, refusal) {
		s.t.Fatalf("%s: %v\n%s\nwant the refusal %q", line, err, out, refusal)
	}
}

// moveOneByOne follows the runbook for a source that has the topic orders, with two partitions.
func moveOneByOne(from, to *site, flags string) {
	t := from.t
	const attempt = "mirror promote old --topics orders --quiet-period 2s --timeout 1ms"
	narrate("Two producers and the group billing use the old cluster. barnabas begins to copy it, and to forward writes.")
	shop, legacy := (&writer{name: "shop", opts: idempotent}).startOn(from), (&writer{name: "legacy", opts: withoutRetry}).startOn(from)
	billing := &reader{}
	billing.startOn(from)
	to.show("mirror create old --from "+from.addr+flags, "")
	to.await("mirror describe old", `orders +0 +mirroring +[1-9].*\norders +1 +mirroring +[1-9]`)
	to.show("mirror alter old --forward", "")

	narrate("One producer restarts with barnabas's address, and a new one begins there. Their records still reach the old cluster.")
	shop.moveTo(to)
	metrics := (&writer{name: "metrics", opts: withoutAcks}).startOn(to)
	to.await("mirror describe old", `orders +\S+ ago +\S+ ago +billing +-`)
	to.show("mirror describe old", "")
	to.show(attempt, "written directly")

	narrate("The group moves, and goes back together with the producer.")
	billing.stop()
	to.show("mirror move-group old --group billing", "")
	billing.startOn(to)
	billing.stop()
	to.show("mirror move-group old --group billing --back", "")
	billing.startOn(from)
	shop.moveTo(from)

	narrate("All producers move. The group is still on the old cluster, although it has not committed there.")
	shop.moveTo(to)
	legacy.moveTo(to)
	to.show(attempt, "billing: still has members")

	narrate("The group moves too, and the topic is promoted while all applications run.")
	billing.stop()
	to.show("mirror move-group old --group billing", "")
	billing.startOn(to)
	to.show("mirror promote old --topics orders --quiet-period 2s", "")
	shop.awaitProgress()
	legacy.awaitProgress()
	narrate("billing has read all %d records once and in order, and no producer has seen an error.", stopAndCheck(t, billing, shop, legacy, metrics))

	narrate("A forgotten producer writes to the old cluster.")
	from.produce("orders", "late", 3)
	to.await("mirror describe old", "3 records written at the source after the promotion")
	to.show("mirror delete old", "--forget-late-writes")
}

func TestApplicationsMoveOneByOne(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := start(t, harness.Options{Properties: noRebalanceDelay}), start(t, harness.Options{Nodes: 3, Properties: noRebalanceDelay})
		from.run("topic create orders --partitions 2")
		moveOneByOne(from, to, "")
		to.await("cluster doctor", "written at the source after the promotion")
		controller := &site{t: t, Cluster: &harness.Cluster{Nodes: []*harness.Node{to.Node(harness.Controller(t, to.Brokers()))}}}
		if !strings.Contains(controller.get("/metrics"), `barnabas_mirror_late_records{mirror="old",topic="orders"} 3`) {
			t.Error("the metrics lack the late writes")
		}
		to.run("mirror alter old --forget-late-writes")
		to.run("mirror delete old")
	})
}

// forwarding returns two clusters, of which the second forwards the writes of orders to the first.
func forwarding(t *testing.T, sourceNodes, nodes int) (from, to *site) {
	from = start(t, harness.Options{Nodes: sourceNodes, Properties: noRebalanceDelay})
	to = start(t, harness.Options{Nodes: nodes, Properties: noRebalanceDelay})
	from.run("topic create orders --partitions 2")
	to.run("mirror create old --forward --topics orders.* --from " + from.addr)
	to.awaitEnd("old", "orders", 0, 0)
	to.awaitEnd("old", "orders", 1, 0)
	return from, to
}

// TestCutoverUnderFaults is `make chaos SCENARIO=cutover`.
func TestCutoverUnderFaults(t *testing.T) {
	for _, end := range []string{"promote old --quiet-period 1s", "failover old"} {
		t.Run(strings.Fields(end)[0], func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				from, to := forwarding(t, 3, 3)
				for _, n := range slices.Concat(from.Nodes, to.Nodes) {
					if n.Machine() != nil {
						n.Strike("sync=30ms") // so that each fault meets writes under way
					}
				}
				shop, store := (&writer{name: "shop", opts: idempotent}).startOn(to), (&writer{name: "store", opts: idempotent}).startOn(to)
				for _, fault := range []func(*harness.Node){(*harness.Node).Kill, (*harness.Node).Stop} {
					for _, s := range []*site{to, from} {
						leader := s.Node(int(harness.Leaders(t, s.Brokers(), "orders")[0]))
						fault(leader)
						shop.awaitProgress()
						leader.Start()
						harness.AwaitInSync(t, s.Brokers(), "orders")
						store.awaitProgress()
					}
				}
				if end == "failover old" {
					for _, n := range from.Nodes {
						n.Pause()
					}
				}
				to.run("mirror " + end)
				to.Node(int(harness.Leaders(t, to.Brokers(), "orders")[0])).Kill()
				shop.awaitProgress()
				billing := &reader{}
				billing.startOn(to)
				stopAndCheck(t, billing, shop, store)
			})
		})
	}
}
