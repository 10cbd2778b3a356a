package migrate

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

var messageFormat = flag.String("format", "", "log.message.format.version in BenchmarkRollback, such as 0.8.2")

// BenchmarkRollback compares the pause of a managed rollback with a restart of the same Kafka, beside a ZooKeeper
// that keeps running. Half of the data is from before the switch. It needs root.
func BenchmarkRollback(b *testing.B) {
	b.Run("1GB", func(b *testing.B) { measureRollback(b, 100, 100) })
	b.Run("10GB", func(b *testing.B) { measureRollback(b, 100, 1000) })
	b.Run("replicas", func(b *testing.B) { measureRollback(b, 2000, 4) })
}

func measureRollback(b *testing.B, partitionCount, records int) {
	defer func(given int) { *partitions = given }(*partitions)
	*partitions = partitionCount
	r := &run{b: b, binary: harness.Binary(b, false)}
	properties := []string{"log.segment.bytes=33554432", "zookeeper.session.timeout.ms=40000", "log.flush.start.offset.checkpoint.interval.ms=1000"}
	if *messageFormat != "" {
		properties = append(properties, "log.message.format.version="+*messageFormat)
	}
	r.Cluster = reference.NewCluster(b, reference.Layout{Release: reference.Release(*release), Brokers: 1,
		Properties: func(*reference.Host) []string { return properties }})
	b.Cleanup(r.killDetached)
	r.StartZooKeeper()
	r.StartKafka(r.Brokers...)
	r.awaitController()
	client := r.client()
	_, err := kadm.NewClient(client).CreateTopic(b.Context(), int32(partitionCount), 1, nil, topic)
	client.Close()
	r.must(err)
	r.awaitServing()
	r.produce(records/2, recordBytes)

	secret, h := filepath.Join(r.Dir, "secret"), r.Hosts[0]
	r.must(os.WriteFile(secret, []byte(rand.Text()), 0o600))
	r.migrate("prepare", "--secret-file", secret, "--rate=0", "--override", fmt.Sprint("cluster.port=", h.Ports.Cluster), "--override", fmt.Sprint("admin.port=", h.Ports.Admin))
	r.migrate("switch", "--yes", "--unit=", "--no-supervisor", "--skip-rehearsal", "--rate=0", "--state-dir", r.Dir, "--max-pause=1m")
	r.produce(records/2, recordBytes)

	syscall.Sync()
	var exporterBytes uint64
	pause := r.outage(func() { exporterBytes = max(exporterBytes, exporterPeak(h.Config)) }, func() { r.migrate("rollback", "--yes", "--rate=0", "--state-dir", r.Dir) })
	ours := r.ownPause()

	syscall.Sync()
	restart := r.outage(func() {}, func() {
		r.terminateDetachedKafka(h)
		r.StartKafka(h)
	})

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(partitionCount*records)*recordBytes/1e9, "GB")
	b.ReportMetric(float64(exporterBytes)/1e6, "export-MB")
	b.ReportMetric(ours, "own-pause-s")
	b.ReportMetric(pause.Seconds(), "pause-s")
	b.ReportMetric(restart.Seconds(), "kafka-restart-s")
	b.ReportMetric(pause.Seconds()/restart.Seconds(), "pause/restart")
}

// outage returns the longest time in which a client could not list all end offsets. It calls sample before each attempt.
func (r *run) outage(sample, action func()) (longest time.Duration) {
	acted, end := context.WithCancel(r.b.Context())
	var prober sync.WaitGroup
	prober.Go(func() {
		for last := time.Now(); r.b.Context().Err() == nil; time.Sleep(100 * time.Millisecond) {
			sample()
			isOver := acted.Err() != nil
			if r.serves() != nil {
				continue
			}
			longest = max(longest, time.Since(last))
			last = time.Now()
			if isOver {
				return
			}
		}
	})
	action()
	end()
	prober.Wait()
	return longest
}

// processesWith returns the processes whose command line has all these arguments.
func processesWith(wanted ...string) procfs.Procs {
	all, _ := procfs.AllProcs() // then none is found
	return slices.DeleteFunc(all, func(p procfs.Proc) bool {
		args, _ := p.CmdLine() // it may have ended
		return slices.ContainsFunc(wanted, func(arg string) bool { return !slices.Contains(args, arg) })
	})
}

func exporterPeak(config string) (bytes uint64) {
	for _, p := range processesWith("export", config) {
		status, _ := p.NewStatus() // it may have ended
		bytes = max(bytes, status.VmHWM)
	}
	return bytes
}

func (r *run) terminateDetachedKafka(h *reference.Host) {
	for _, p := range processesWith("kafka.Kafka", h.Config) {
		r.must(syscall.Kill(p.PID, syscall.SIGTERM))
	}
	for len(processesWith("kafka.Kafka", h.Config)) > 0 {
		time.Sleep(20 * time.Millisecond)
	}
}

// ownPause returns the seconds from the beginning of the pause until Kafka's files were in place.
func (r *run) ownPause() float64 {
	logs, err := filepath.Glob(filepath.Join(r.Dir, "*-rollback", "progress.log"))
	r.must(err)
	text, err := os.ReadFile(logs[0])
	r.must(err)
	match := regexp.MustCompile(`the files are in place, ([\d.]+) s`).FindSubmatch(text)
	if match == nil {
		r.must(errors.New(string(text)))
	}
	r.b.Log(string(text))
	seconds, err := strconv.ParseFloat(string(match[1]), 64)
	r.must(err)
	return seconds
}

// awaitController waits until Kafka names its controller, which it does a moment after it begins to serve.
func (r *run) awaitController() {
	testtool.Eventually(r.b, timeout, func() error {
		admin := kadm.NewClient(r.client())
		defer admin.Close()
		m, err := admin.BrokerMetadata(r.b.Context())
		if err == nil && m.Controller < 0 {
			return errors.New("there is no controller")
		}
		return err
	})
}
