// Package mirror compares built-in mirroring with MirrorMaker 2: `make bench-mirror`. Linux only.
//
// Each copies one topic between two new three-node barnabas clusters, so only the copier differs. Throughput is the rate at which a backlog
// is committed at the target. CPU is that of all six brokers and MirrorMaker. Lag is the time from sending a record to the source until a
// consumer of the target receives it.
package mirror

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

var (
	backlog   = flag.Int("backlog", 400_000, "records in each round of the throughput measurement")
	warmups   = flag.Int("warmups", 4, "warm-up rounds for MirrorMaker; the built-in mirror gets one")
	rounds    = flag.Int("rounds", 3, "measured rounds; the median is reported")
	size      = flag.Int("size", 1000, "bytes per record")
	rate      = flag.Int("rate", 5000, "records per second in the lag measurement")
	duration  = flag.Duration("duration", 10*time.Second, "length of the lag measurement, and of its warm-up")
	roundTrip = flag.Duration("rtt", 80*time.Millisecond, "round-trip time to the source in the lag measurement")
)

const (
	topic      = "events"
	partitions = 12
	megabyte   = 1e6
)

type results struct {
	throughput, cpu           float64
	jitShare                  float64 // of the copier's own CPU time, while throughput is measured
	nodeMemory, processMemory float64
	lagMedian, lag99, lagMax  float64
}

func BenchmarkMirror(b *testing.B) {
	if min(*backlog, *rounds, *size, *rate) < 1 || *warmups < 0 || *roundTrip < 0 || *duration < time.Second {
		b.Fatal("-backlog, -rounds, -size and -rate must be positive, -warmups and -rtt not negative, and -duration at least 1s")
	}
	var ours, theirs results
	b.Run("throughput/built-in", func(b *testing.B) { start(b, startBuiltIn, 0).measureThroughput(&ours, 1) })
	b.Run("throughput/mirrormaker", func(b *testing.B) { start(b, startMirrorMaker, 0).measureThroughput(&theirs, *warmups) })
	b.Run("lag/built-in", func(b *testing.B) { start(b, startBuiltIn, *roundTrip).measureLag(&ours) })
	b.Run("lag/mirrormaker", func(b *testing.B) { start(b, startMirrorMaker, *roundTrip).measureLag(&theirs) })
	if b.Failed() {
		return
	}
	fmt.Println("\n| Measurement | Built-in | MirrorMaker 2 | Ratio |\n|---|---:|---:|---:|")
	isWarm := measure.IsJITWarm(theirs.jitShare)
	row := func(name string, ours, theirs float64) {
		if ours == 0 && theirs == 0 {
			return // -bench did not select this measurement
		}
		ratio := measure.NotWarm
		if isWarm {
			ratio = fmt.Sprintf("%.2f", ours/theirs)
		}
		fmt.Printf("| %s | %.1f | %.1f | %s |\n", name, ours, theirs, ratio)
	}
	row("Throughput, MB/s", ours.throughput, theirs.throughput)
	row("Total CPU, s/GB", ours.cpu, theirs.cpu)
	row("Peak memory of a target node above idle, MB", ours.nodeMemory, theirs.nodeMemory)
	row("Peak memory of additional processes, MB", ours.processMemory, theirs.processMemory)
	row("Lag, median, ms", ours.lagMedian, theirs.lagMedian)
	row("Lag, 99th percentile, ms", ours.lag99, theirs.lag99)
	row("Lag, maximum, ms", ours.lagMax, theirs.lagMax)
	if theirs.throughput > 0 {
		fmt.Printf("\nJIT compilers used %.0f%% of MirrorMaker's CPU time while throughput was measured.\n", 100*theirs.jitShare)
	}
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// pair is two clusters and a copier between them.
type pair struct {
	b              *testing.B
	source, target *harness.Cluster
	copier         copier
	producer       *kgo.Client
	admin          *kadm.Client  // of the target
	idle           map[int]int64 // resident bytes of the target's nodes before mirroring, by process ID
	value          []byte
	sent           int
}

func start(b *testing.B, copier startCopier, roundTrip time.Duration) *pair {
	p := &pair{b: b, idle: map[int]int64{}, value: make([]byte, *size),
		source: harness.Start(b, harness.Options{Nodes: 3, Proxied: roundTrip > 0}), target: harness.Start(b, harness.Options{Nodes: 3})}
	rand.Read(p.value)
	harness.CreateTopic(b, p.source.Brokers(), topic, partitions, 3, nil)
	p.producer = harness.Client(b, p.source.Brokers(), p.source.Direct(), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(256<<10), kgo.RecordDeliveryTimeout(harness.StartLimit))
	p.admin = kadm.NewClient(harness.Client(b, p.target.Brokers()))
	for _, n := range p.target.Nodes {
		resident, err := measure.Resident([]int{n.Pid()})
		must(b, err)
		p.idle[n.Pid()] = resident
	}
	p.copier = copier(b, p.source, p.target)
	must(b, p.produce(partitions, 0))
	p.awaitCopied(p.sent)
	harness.AwaitInSync(b, p.target.Brokers(), topic).EachPartition(func(d kadm.PartitionDetail) {
		if len(d.Replicas) != 3 {
			b.Fatalf("the copy has %d replicas, want 3", len(d.Replicas))
		}
	})
	if roundTrip > 0 {
		for _, n := range p.source.Nodes {
			p.source.Net.Delay("client", n.Name, roundTrip/2)
			p.source.Net.Delay(n.Name, "client", roundTrip/2)
		}
	}
	return p
}

// produce stamps each record with the time at which it was due, so that a stalled producer does not hide lag.
func (p *pair) produce(n int, interval time.Duration) error {
	var results kgo.FirstErrPromise
	due := time.Now()
	for range n {
		due = due.Add(interval)
		time.Sleep(time.Until(due))
		p.producer.Produce(p.b.Context(), &kgo.Record{Topic: topic, Value: p.value, Timestamp: due}, results.Promise())
	}
	p.sent += n
	return results.Err()
}

// progress is a sample of the target's committed records, and of the CPU time of all processes.
type progress struct {
	records int
	at      time.Time
	cpu     time.Duration
}

func (p *pair) awaitCopied(records int) (now progress) {
	for deadline := time.Now().Add(harness.StartLimit); ; time.Sleep(20 * time.Millisecond) {
		ends, err := p.admin.ListEndOffsets(p.b.Context(), topic)
		now = progress{at: time.Now()}
		ends.Each(func(o kadm.ListedOffset) { now.records += int(o.Offset) })
		if err = errors.Join(err, ends.Error()); err == nil && now.records >= records {
			break
		}
		if now.at.After(deadline) {
			p.b.Fatalf("%d of %d records copied: %v", now.records, records, err)
		}
	}
	pids := slices.Clone(p.copier.pids)
	for _, n := range slices.Concat(p.source.Nodes, p.target.Nodes) {
		pids = append(pids, n.Pid())
	}
	var err error
	now.cpu, err = measure.CPU(pids)
	must(p.b, err)
	return now
}

func (p *pair) measureThroughput(r *results, warmups int) {
	var throughput, cpu, compiling []float64
	for round := range warmups + *rounds {
		p.copier.pause()
		must(p.b, p.produce(*backlog, 0))
		syscall.Sync() // writing back the source's log is not part of the copy
		var first, last progress
		share, err := measure.JITShare(p.copier.pids, func() error {
			p.copier.resume()
			first = p.awaitCopied(p.sent - *backlog*19/20) // leaves out the time to resume
			last = p.awaitCopied(p.sent)
			return nil
		})
		must(p.b, err)
		compiling = append(compiling, share)
		if last.records != p.sent {
			p.b.Fatalf("the copy has %d records, the source %d", last.records, p.sent)
		}
		if last.records-first.records < *backlog/2 {
			p.b.Fatal("most of the backlog was copied before the first sample: increase -backlog")
		}
		megabytes := float64(last.records-first.records) * float64(*size) / megabyte
		throughput = append(throughput, megabytes/last.at.Sub(first.at).Seconds())
		cpu = append(cpu, (last.cpu-first.cpu).Seconds()/megabytes*1000)
		fmt.Printf("round %d: %.0f MB/s, %.1f CPU s/GB\n", round+1, throughput[round], cpu[round])
	}
	r.throughput, r.cpu = percentile(throughput[warmups:], 50), percentile(cpu[warmups:], 50)
	r.jitShare = percentile(compiling[warmups:], 50)
	for pid, idle := range p.idle {
		peak, err := measure.Peak([]int{pid})
		must(p.b, err)
		r.nodeMemory = max(r.nodeMemory, float64(peak-idle)/megabyte)
	}
	peak, err := measure.Peak(p.copier.pids)
	must(p.b, err)
	r.processMemory = float64(peak) / megabyte
}

func (p *pair) measureLag(r *results) {
	ctx, cancel := context.WithTimeout(p.b.Context(), 2**duration+harness.StartLimit)
	defer cancel()
	consumer := harness.Client(p.b, p.target.Brokers(), kgo.ConsumeTopics(topic))
	measured := int(duration.Seconds() * float64(*rate))
	total := p.sent + 2*measured
	var producing sync.WaitGroup
	defer producing.Wait()
	producing.Go(func() {
		if err := p.produce(2*measured, time.Second/time.Duration(*rate)); err != nil {
			p.b.Error(err)
			cancel()
		}
	})
	var lags []float64
	for len(lags) < total {
		fetches := consumer.PollFetches(ctx)
		must(p.b, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { lags = append(lags, time.Since(r.Timestamp).Seconds()*1000) })
	}
	lags = lags[total-measured:]
	r.lagMedian, r.lag99, r.lagMax = percentile(lags, 50), percentile(lags, 99), percentile(lags, 100)
}

func percentile(values []float64, p int) float64 {
	return slices.Sorted(slices.Values(values))[(len(values)-1)*p/100]
}
