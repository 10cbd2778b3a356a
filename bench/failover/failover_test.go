// Package failover measures how long clients stall when one of three brokers is killed, frozen or
// restarted: `make bench-failover`. Runs alternate between Apache Kafka 4.4 and barnabas builds.
//
// "cluster" is the time until every partition acknowledges a record from a new client that
// bootstraps from the other two brokers. The producer figures are the highest record latency of an
// idempotent franz-go producer, with and without leader hints (KIP-951). "consumer" is the longest
// gap between two records of a partition. A frozen broker keeps its connections open, so client
// timeouts dominate those figures.
package failover

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

var (
	systems        = flag.String("systems", "kafka,barnabas", "kafka, barnabas, or paths of other builds; ratios are to the first")
	kinds          = flag.String("kinds", "freeze-leader,kill-leader", "faults to measure, from kill, freeze, restart, return and roll; the suffix -leader targets the Raft leader")
	runs           = flag.Int("runs", 5, "runs per fault")
	requestTimeout = flag.Duration("patience", time.Second, "producer request timeout; increase it on a busy machine")
)

const (
	topic         = "failover"
	partitions    = 12
	steadyRecords = 500                    // records per producer before and after a fault (one second)
	backoff       = 100 * time.Millisecond // retry.backoff.ms of Kafka's clients
)

type fault struct {
	begin, end func(*harness.Node)
	planned    bool // controlled shutdown, so new clients see no pause
	returns    bool // measure until the broker is the preferred leader again
	rolls      bool // restart the other brokers too, one at a time
}

var faults = map[string]fault{
	"kill":    {begin: (*harness.Node).Kill, end: (*harness.Node).Start},
	"freeze":  {begin: (*harness.Node).Pause, end: (*harness.Node).Resume},
	"restart": {begin: (*harness.Node).Stop, end: (*harness.Node).Start, planned: true},
	"return":  {begin: (*harness.Node).Stop, end: (*harness.Node).Start, planned: true, returns: true},
	"roll":    {begin: (*harness.Node).Stop, end: (*harness.Node).Start, planned: true, rolls: true},
}

// observers names the measurements of a run.
var observers = [...]string{"cluster", "producer with KIP-951", "producer without", "consumer"}

type figures [len(observers)]time.Duration

func BenchmarkFailover(b *testing.B) {
	if *runs < 1 {
		b.Fatal("-runs must be positive")
	}
	for kind := range strings.SplitSeq(*kinds, ",") {
		if _, ok := faults[strings.TrimSuffix(kind, "-leader")]; !ok {
			b.Fatalf("invalid -kinds value %q: use kill, freeze, restart, return or roll, optionally with -leader", kind)
		}
	}
	var all []*system
	for name := range strings.SplitSeq(*systems, ",") {
		all = append(all, start(b, name))
	}
	for kind := range strings.SplitSeq(*kinds, ",") {
		name, leader := strings.CutSuffix(kind, "-leader")
		f := faults[name]
		seen := make([][]figures, len(all))
		for run := range *runs {
			for step := range all {
				i := (run + step) % len(all) // rotate the order
				seen[i] = append(seen[i], all[i].once(f, leader))
				b.Logf("%s, %s, run %d: %v", kind, all[i].name, run+1, seen[i][run])
			}
		}
		fmt.Println("\n| fault | seen by | system | best | median | worst | ratio |\n|---|---|---|---:|---:|---:|---:|")
		for w, witness := range observers {
			if f.planned && witness == "cluster" {
				continue
			}
			for i, s := range all {
				times, middle := sorted(seen[i], w), *runs/2
				fmt.Printf("| %s | %s | %s | %v | %v | %v | %.3f |\n", kind, witness, s.name, times[0], times[middle], times[*runs-1],
					float64(times[middle])/float64(sorted(seen[0], w)[middle]))
			}
		}
	}
}

func sorted(runs []figures, witness int) (times []time.Duration) {
	for _, run := range runs {
		times = append(times, run[witness].Round(time.Millisecond))
	}
	slices.Sort(times)
	return times
}

type system struct {
	*harness.Cluster
	b      *testing.B
	name   string
	client *kgo.Client
}

func start(b *testing.B, name string) *system {
	c := harness.Prepare(b, harness.Options{Nodes: 3, Kafka44: name == "kafka", Properties: map[string]string{"min.insync.replicas": "2"}})
	for _, n := range c.Nodes {
		if name != "kafka" && name != "barnabas" {
			n.Use(name)
		}
		n.Start()
	}
	c.AwaitServing()
	harness.CreateTopic(b, c.Brokers(), topic, partitions, 3, nil)
	return &system{c, b, filepath.Base(name), harness.Client(b, c.Brokers())}
}

// settle waits until all replicas are in sync and the preferred leaders lead.
func (s *system) settle() {
	s.AwaitServing()
	testtool.Eventually(s.b, harness.StartLimit, func() error {
		for _, p := range harness.AwaitInSync(s.b, s.Brokers(), topic)[topic].Partitions {
			if p.Leader != p.Replicas[0] {
				_, err := kadm.NewClient(s.client).ElectLeaders(s.b.Context(), kadm.ElectPreferredReplica, nil)
				return fmt.Errorf("broker %d leads partition %d of %v; election: %v", p.Leader, p.Partition, p.Replicas, err)
			}
		}
		return nil
	})
}

func (s *system) raftLeader() (leader int) {
	testtool.Eventually(s.b, harness.StartLimit, func() (err error) {
		leader, err = harness.QuorumLeader(s.b.Context(), s.client)
		return err
	})
	return leader
}

// shortTimeouts returns the options for clients that run during a fault.
func shortTimeouts() []kgo.Opt {
	return []kgo.Opt{kgo.ProduceRequestTimeout(*requestTimeout / 2), kgo.RequestTimeoutOverhead(*requestTimeout / 2),
		kgo.RetryBackoffFn(func(int) time.Duration { return backoff }), kgo.MetadataMinAge(backoff)}
}

func (s *system) produce(versions *kversion.Versions) *harness.Producer {
	return harness.Produce(s.b, s.Brokers(), topic, new(check.History), harness.ProducerOptions{Interval: time.Second / steadyRecords,
		Opts: append(shortTimeouts(), kgo.MaxVersions(versions), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))})
}

// once injects a fault into one broker under load and measures until it is in sync again.
func (s *system) once(f fault, leader bool) (seen figures) {
	s.settle()
	producers := []*harness.Producer{s.produce(kversion.Stable()), s.produce(kversion.V3_6_0())}
	for _, p := range producers {
		p.AwaitAcks(s.b, steadyRecords)
	}
	victim := s.Node(s.raftLeader())
	if !leader {
		victim = s.Node(victim.ID%len(s.Nodes) + 1)
	}
	for _, p := range producers {
		p.ResetStall()
	}
	endReading := s.read()
	seen[0] = s.inject(f, victim, producers)
	for _, n := range s.Nodes {
		if f.rolls && n != victim {
			s.inject(f, n, producers)
		}
	}
	if f.returns {
		s.settle()
	}
	for i, p := range producers {
		p.AwaitAcks(s.b, steadyRecords)
		if failed := p.Stop(s.b); len(failed) > 0 {
			s.b.Errorf("%s: %d records failed, the first one with %v", s.name, len(failed), failed[0])
		}
		seen[1+i] = p.Stall()
	}
	seen[3] = endReading()
	return seen
}

// inject applies the fault, waits until the victim is in sync again, and returns how long new
// clients could not write.
func (s *system) inject(f fault, victim *harness.Node, producers []*harness.Producer) time.Duration {
	began := time.Now()
	f.begin(victim)
	took := s.awaitWrites(victim).Sub(began)
	for _, p := range producers {
		p.AwaitAcks(s.b, steadyRecords)
	}
	f.end(victim)
	s.AwaitServing()
	harness.AwaitInSync(s.b, s.Brokers(), topic)
	return took
}

// read starts a consumer and waits for records from all partitions. end stops it and returns its
// longest pause.
func (s *system) read() (end func() time.Duration) {
	client := harness.Client(s.b, s.Brokers(), append(shortTimeouts(), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()),
		kgo.FetchMaxWait(*requestTimeout/2))...)
	var longest time.Duration
	last := map[int32]time.Time{}
	poll := func() bool {
		fetches := client.PollFetches(s.b.Context())
		fetches.EachRecord(func(r *kgo.Record) {
			if at, ok := last[r.Partition]; ok {
				longest = max(longest, time.Since(at))
			}
			last[r.Partition] = time.Now()
		})
		return !fetches.IsClientClosed()
	}
	for len(last) < partitions {
		poll()
	}
	longest = 0
	var reading sync.WaitGroup
	reading.Go(func() {
		for poll() {
		}
	})
	return func() time.Duration {
		client.Close()
		reading.Wait()
		return longest
	}
}

// awaitWrites returns when every partition first accepted a record from a new client. Clients start
// at a fixed rate and overlap, so that their timeouts do not affect the result.
func (s *system) awaitWrites(victim *harness.Node) (at time.Time) {
	others := slices.DeleteFunc(s.Brokers(), func(addr string) bool { return addr == victim.Kafka })
	ctx, cancel := context.WithTimeout(s.b.Context(), harness.StartLimit)
	through := sync.OnceFunc(func() { at = time.Now(); cancel() })
	var clients sync.WaitGroup
	for tick := time.Tick(*requestTimeout / 50); ctx.Err() == nil; <-tick {
		clients.Go(func() {
			if writeToAll(ctx, others) == nil {
				through()
			}
		})
	}
	if clients.Wait(); at.IsZero() {
		s.b.Fatalf("%s: no new client could write without broker %d", s.name, victim.ID)
	}
	return at
}

// writeToAll sends a record to every partition from a new client with a short timeout.
func writeToAll(ctx context.Context, brokers []string) error {
	ctx, cancel := context.WithTimeout(ctx, *requestTimeout*2/5)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.DisableClientMetrics(),
		kgo.DisableIdempotentWrite(), kgo.ProduceRequestTimeout(*requestTimeout/5), kgo.RequestTimeoutOverhead(*requestTimeout/5))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, client.Close)
	var records []*kgo.Record
	for p := range int32(partitions) {
		records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: []byte("try")})
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}
