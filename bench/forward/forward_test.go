// Package forward measures what a producer pays for writing through a mirror that forwards: `make bench-forward`. Linux only.
//
// The same producers write to three Kafka 4.4 brokers directly, and through three barnabas nodes, in alternating rounds. The mirror
// copies only the topic that it forwards, so the direct writes have the machine to themselves.
package forward

import (
	"crypto/rand"
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

var (
	warmups  = flag.Int("warmups", 5, "warm-up rounds of each load")
	rounds   = flag.Int("rounds", 5, "measured rounds; the median is reported")
	duration = flag.Duration("duration", 2*time.Second, "length of a round")
)

const (
	partitions  = 12
	recordBytes = 1000
)

// load is a number of idempotent producers, each of which writes some records and waits for them.
type load struct {
	name               string
	producers, records int
}

var loads = []load{
	{"1 producer, 1 record at a time", 1, 1},
	{"32 producers, 1 record at a time", 32, 1},
	{"4 producers, 1,000 records at a time", 4, 1000},
}

// route is one way to Kafka, with its measurements of the current load.
type route struct {
	cluster *harness.Cluster
	topic   string

	clients                  []*kgo.Client
	rates, medians, tailEnds []float64
}

func BenchmarkForwarding(b *testing.B) {
	if *warmups < 0 || *rounds < 1 || *duration <= 0 {
		b.Fatal("-rounds and -duration must be positive, and -warmups not negative")
	}
	kafka, copied := harness.Start(b, harness.Options{Nodes: 3, Kafka44: true}), harness.Start(b, harness.Options{Nodes: 3})
	direct, forwarded := &route{cluster: kafka, topic: "direct"}, &route{cluster: copied, topic: "forwarded"}
	for _, r := range []*route{direct, forwarded} {
		harness.CreateTopic(b, kafka.Brokers(), r.topic, partitions, 3, map[string]*string{"min.insync.replicas": new("2")})
	}
	create := exec.Command(harness.Binary(b, false), "mirror", "create", "bench", "--forward", "--from", kafka.Bootstrap(),
		"--topics", forwarded.topic, "-b", copied.Bootstrap())
	if out, err := create.CombinedOutput(); err != nil {
		b.Fatalf("%v\n%s", err, out)
	}
	testtool.Eventually(b, harness.StartLimit, func() error {
		client := harness.Client(b, copied.Brokers())
		defer client.Close()
		return client.ProduceSync(b.Context(), &kgo.Record{Topic: forwarded.topic}).FirstErr()
	})
	var jvms []int
	for _, n := range kafka.Nodes {
		jvms = append(jvms, n.Pid())
	}
	table := "| Load | Direct, records/s | Forwarded, records/s | Ratio | Direct, median and p99, ms | Forwarded, median and p99, ms | Kafka's CPU in JIT |\n" +
		"|---|---:|---:|---:|---:|---:|---:|\n"
	for _, l := range loads {
		jitShare := l.compare(b, jvms, direct, forwarded)
		table += fmt.Sprintf("| %s | %.0f | %.0f | %.2f | %s | %s | %.0f%% |\n", l.name, percentile(direct.rates, 50), percentile(forwarded.rates, 50),
			percentile(forwarded.rates, 50)/percentile(direct.rates, 50), direct.latency(), forwarded.latency(), 100*jitShare)
	}
	fmt.Print("\n", table)
}

// compare measures the routes in turn. It returns the share of the JVMs' CPU time that compilation took meanwhile.
func (l load) compare(b *testing.B, jvms []int, routes ...*route) float64 {
	for _, r := range routes {
		r.clients = nil
		for range l.producers {
			client := harness.Client(b, r.cluster.Brokers(), kgo.DefaultProduceTopic(r.topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
				kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordDeliveryTimeout(harness.StartLimit))
			defer client.Close()
			r.clients = append(r.clients, client)
		}
	}
	run := func(rounds int) {
		for _, r := range routes {
			r.rates, r.medians, r.tailEnds = nil, nil, nil
		}
		for range rounds {
			for _, r := range routes {
				r.measure(b, l)
			}
		}
	}
	run(*warmups)
	share, err := measure.JITShare(jvms, func() error {
		run(*rounds)
		return nil
	})
	if err != nil {
		b.Fatal(err)
	}
	return share
}

func (r *route) measure(b *testing.B, l load) {
	value := make([]byte, recordBytes)
	rand.Read(value)
	began := time.Now()
	took, err := measure.ClosedLoop(l.producers, *duration, func(client int) error {
		records := make([]*kgo.Record, l.records)
		for i := range records {
			records[i] = &kgo.Record{Value: value}
		}
		return r.clients[client].ProduceSync(b.Context(), records...).FirstErr()
	})
	if err != nil || len(took) == 0 {
		b.Fatalf("%s, %s: %d writes, %v", l.name, r.topic, len(took), err)
	}
	r.rates = append(r.rates, float64(len(took)*l.records)/time.Since(began).Seconds())
	r.medians = append(r.medians, percentile(took, 50).Seconds()*1000)
	r.tailEnds = append(r.tailEnds, percentile(took, 99).Seconds()*1000)
}

func (r *route) latency() string {
	return fmt.Sprintf("%.1f, %.1f", percentile(r.medians, 50), percentile(r.tailEnds, 50))
}

func percentile[T time.Duration | float64](values []T, p int) T {
	return slices.Sorted(slices.Values(values))[(len(values)-1)*p/100]
}
