package migrate

import (
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

var idle = flag.Int("idle", 0, "additional idle partitions in BenchmarkSwitch, each with three replicas and four sealed segments")

// settleTime lets the last sends of an interruption complete.
const settleTime = 10 * time.Second

// BenchmarkSwitch measures at Java producers what a rolling restart of three Kafka brokers costs, and then
// what `migrate switch` does. Kafka's timeouts and retries are the defaults. It needs root.
func BenchmarkSwitch(b *testing.B) {
	r := &run{b: b, binary: harness.Binary(b, false)}
	r.Cluster = reference.NewCluster(b, reference.Layout{Release: reference.Release(*release), Brokers: 3, ZooKeepers: 3})
	b.Cleanup(r.killDetached)
	r.StartZooKeeper()
	r.StartKafka(r.Brokers...)
	r.createReplicated("events", 12, 1<<30)
	if *idle > 0 {
		r.createReplicated(topic, *idle, idleSegmentBytes)
		r.sealSegments()
	}
	producers := r.Start(r.Dir, "producers", testtool.JavaCommand(b.Context(), b, "kafka-3.9.1", "testdata/Producers.java", strings.Join(r.Bootstrap(), ","), "events"))
	testtool.Eventually(b, timeout, func() error {
		if out := producers.Tail(100); !strings.Contains(out, "\ndefault ") {
			return errors.New(out)
		}
		return nil
	})
	time.Sleep(settleTime)

	began := time.Now()
	for _, h := range r.Brokers {
		r.StopKafka(syscall.SIGTERM, h)
		r.StartKafka(h)
		r.awaitInSync()
	}
	time.Sleep(settleTime)
	restarted := time.Now()

	secret, ports := filepath.Join(r.Dir, "secret"), r.Hosts[0].Ports
	r.must(os.WriteFile(secret, []byte(rand.Text()), 0o600))
	r.migrate("prepare", "--secret-file", secret, "--override", fmt.Sprint("cluster.port=", ports.Cluster), "--override", fmt.Sprint("admin.port=", ports.Admin))
	r.migrate("switch", "--yes", "--unit=", "--no-supervisor", "--state-dir", r.Dir, "--max-pause=1m") // a long pause is a result too
	switched := time.Now()
	time.Sleep(settleTime)

	b.ReportMetric(0, "ns/op")
	r.reportSends("restart", producers, began, restarted)
	r.reportSends("switch", producers, restarted, switched)
}

func (r *run) createReplicated(name string, partitions, segmentBytes int) {
	r.awaitInSync()
	admin := kadm.NewClient(r.client())
	defer admin.Close()
	admin.SetTimeoutMillis(int32(timeout.Milliseconds()))
	settings := map[string]*string{"min.insync.replicas": new("2"), "segment.bytes": new(fmt.Sprint(segmentBytes))}
	_, err := admin.CreateTopic(r.b.Context(), int32(partitions), 3, settings, name)
	r.must(err)
	r.awaitInSync()
}

// idleSegmentBytes has space for one record of sealSegments.
const idleSegmentBytes = 1000

// sealSegments gives each idle partition four sealed segments, which only the pause can link.
func (r *run) sealSegments() {
	client := r.client()
	defer client.Close()
	for range 5 { // each round is one batch in each partition
		var records []*kgo.Record
		for p := range int32(*idle) {
			records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: make([]byte, idleSegmentBytes*6/10)})
		}
		r.must(client.ProduceSync(r.b.Context(), records...).FirstErr())
	}
}

func (r *run) awaitInSync() {
	testtool.Eventually(r.b, timeout, func() error {
		time.Sleep(time.Second)
		admin := kadm.NewClient(r.client())
		defer admin.Close()
		m, err := admin.Metadata(r.b.Context())
		if err == nil && len(m.Brokers) < len(r.Brokers) {
			err = errors.New("a broker is not registered")
		}
		m.Topics.EachPartition(func(p kadm.PartitionDetail) {
			if len(p.ISR) < len(r.Brokers) {
				err = fmt.Errorf("%s-%d is not in sync", p.Topic, p.Partition)
			}
		})
		return err
	})
}

// reportSends reports the default producer's longest wait and the other's failures, for the sends that began in an interval.
func (r *run) reportSends(label string, producers *testtool.Process, from, to time.Time) {
	log, err := os.ReadFile(producers.Log)
	r.must(err)
	var longestMs, failures, lastMs int64
	for line := range strings.Lines(string(log)) {
		var name string
		var beganMs, tookMs int64
		var failed bool
		if _, err := fmt.Sscan(line, &name, &beganMs, &tookMs, &failed); err != nil {
			continue
		}
		lastMs = max(lastMs, beganMs)
		switch {
		case beganMs < from.UnixMilli() || beganMs > to.UnixMilli():
		case name == "default" && failed:
			r.b.Errorf("%s: a send with retries has failed", label)
		case name == "default":
			longestMs = max(longestMs, tookMs)
		case failed:
			failures++
		}
	}
	if lastMs < to.UnixMilli() {
		r.b.Errorf("%s: the producers have not resumed", label)
	}
	r.b.ReportMetric(float64(longestMs)/1000, label+"-wait-s")
	r.b.ReportMetric(float64(failures), label+"-failed")
}

// killDetached ends the processes that a switch or a rollback has started in this run's directory.
func (r *run) killDetached() {
	all, err := procfs.AllProcs()
	r.must(err)
	for _, p := range all {
		if args, _ := p.CmdLine(); len(args) > 1 && strings.HasPrefix(args[len(args)-1], r.Dir+"/") && !strings.HasSuffix(args[len(args)-1], ".log") {
			_ = syscall.Kill(p.PID, syscall.SIGKILL) // it may have ended
		}
	}
}
