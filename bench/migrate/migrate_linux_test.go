package migrate

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

var (
	release    = flag.String("release", "1.1.1", "Kafka release: 1.1.1, 2.8.2 or 3.9.1")
	brokers    = flag.Int("brokers", 1, "number of brokers")
	partitions = flag.Int("partitions", 1000, "number of partitions, each with one replica")
)

const (
	topic       = "data"
	recordBytes = 100_000 // ten fill a segment of 1 MiB
	memoryLimit = 256e6
	timeout     = 10 * time.Minute
)

// BenchmarkAdoption uses 1.5 or 10.5 MB per partition. The first two cases differ only in the amount of sealed data.
// The last has Kafka's default segment size, so all its data is in active segments.
func BenchmarkAdoption(b *testing.B) {
	b.Run("small", func(b *testing.B) { measure(b, 15, 1<<20) })
	b.Run("sealed", func(b *testing.B) { measure(b, 105, 1<<20) })
	b.Run("active", func(b *testing.B) { measure(b, 105, 1<<30) })
}

type run struct {
	*reference.Cluster
	b       *testing.B
	binary  string
	records int64 // in each partition
	peak    int64 // resident bytes of the largest command
}

func measure(b *testing.B, records, segmentBytes int) {
	r := &run{b: b, binary: harness.Binary(b, false)}
	r.Cluster = reference.NewCluster(b, reference.Layout{Release: reference.Release(*release), Brokers: *brokers,
		Properties: func(*reference.Host) []string {
			return []string{fmt.Sprint("log.segment.bytes=", segmentBytes), "zookeeper.session.timeout.ms=40000"}
		}})
	r.StartZooKeeper()
	r.StartKafka(r.Brokers...)
	client := r.client()
	_, err := kadm.NewClient(client).CreateTopic(b.Context(), int32(*partitions), 1, nil, topic)
	client.Close()
	r.must(err)
	r.awaitServing()
	r.produce(records, recordBytes)

	restart := r.downtime(func() { r.StartKafka(r.Brokers...) })

	secret, ports := filepath.Join(r.Dir, "secret"), r.Hosts[0].Ports
	r.must(os.WriteFile(secret, []byte(rand.Text()), 0o600))
	overrides := []string{"--override", fmt.Sprint("cluster.port=", ports.Cluster), "--override", fmt.Sprint("admin.port=", ports.Admin)}
	r.migrate("check", overrides...)
	prepare := r.migrate("prepare", append(overrides, "--secret-file", secret, "--rate", "0")...)
	r.produce(1, 1000) // every partition changes after prepare
	var adopt time.Duration
	var nodes []*testtool.Process
	adoption := r.downtime(func() {
		adopt = r.migrate("adopt")
		r.StopZooKeeper()
		for _, h := range r.Brokers {
			nodes = append(nodes, r.Start(h.Dir, "barnabas", exec.Command(r.binary, "server", "--config", h.Config)))
		}
	})
	r.produce(1, 1000)
	for _, node := range nodes {
		r.must(node.Stop(timeout))
	}
	r.StartZooKeeper()
	rollback := r.migrate("rollback")
	r.migrate("finish", "--yes")

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(*partitions*records)*recordBytes/1e9, "GB")
	b.ReportMetric(float64(r.peak)/1e6, "peak-MB")
	for name, took := range map[string]time.Duration{"kafka-restart": restart, "downtime": adoption, "prepare": prepare, "adopt": adopt, "rollback": rollback} {
		b.ReportMetric(took.Seconds(), name+"-s")
	}
	if adoption > restart || r.peak > memoryLimit {
		b.Log("target missed: the downtime should not exceed Kafka's restart, nor any command 256 MB")
	}
}

func (r *run) must(err error) {
	r.b.Helper()
	if err != nil {
		r.b.Fatal(err)
	}
}

func (r *run) client() *kgo.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(r.Bootstrap()...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableClientMetrics(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(recordBytes+1000), kgo.MaxBufferedRecords(50),
		kgo.RequestRetries(0), kgo.RequestTimeoutOverhead(time.Minute))
	r.must(err)
	return client
}

func (r *run) produce(records, size int) {
	client, value := r.client(), make([]byte, size)
	defer client.Close()
	rand.Read(value)
	first := kgo.AbortingFirstErrPromise(client)
	for i := range records * *partitions {
		client.Produce(r.b.Context(), &kgo.Record{Topic: topic, Partition: int32(i % *partitions), Value: value}, first.Promise())
	}
	r.must(first.Err())
	r.records += int64(records)
}

// downtime stops Kafka and returns the time from its exit until all partitions serve again.
func (r *run) downtime(start func()) time.Duration {
	syscall.Sync()
	r.StopKafka(syscall.SIGTERM, r.Brokers...)
	exited := time.Now()
	start()
	r.awaitServing()
	return time.Since(exited)
}

func (r *run) awaitServing() { testtool.Eventually(r.b, timeout, r.serves) }

// serves requires that the leader of every partition reports all its records.
func (r *run) serves() error {
	client := r.client()
	defer client.Close()
	ctx, cancel := context.WithTimeout(r.b.Context(), time.Minute)
	defer cancel()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, topic)
	if err = errors.Join(err, ends.Error()); err != nil {
		return err
	}
	for p := range int32(*partitions) {
		if end, ok := ends.Lookup(topic, p); !ok || end.Offset != r.records {
			return fmt.Errorf("partition %d ends at %d, want %d", p, end.Offset, r.records)
		}
	}
	return nil
}

// migrate runs a step on all brokers at once.
func (r *run) migrate(step string, args ...string) time.Duration {
	began, running := time.Now(), map[*exec.Cmd]*testtool.Process{}
	for _, h := range r.Brokers {
		cmd := exec.Command(r.binary, append([]string{"migrate", step, "--config", h.Config}, args...)...)
		running[cmd] = r.Start(h.Dir, step, cmd)
	}
	for cmd, p := range running {
		if err := p.WaitFor(timeout); err != nil {
			r.b.Fatalf("%s: %v\n%s", step, err, p.Tail(20))
		}
		// An upper bound: Linux starts a child's maximum at its parent's.
		r.peak = max(r.peak, int64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)<<10)
	}
	return time.Since(began)
}
