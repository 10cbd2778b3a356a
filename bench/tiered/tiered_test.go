// Package tiered measures tiered topics and restores: `make bench-tiered`. Linux only.
//
// Every cluster has one node, and records are 1,000 uncompressed bytes. A cold read covers only
// offsets that have left the broker's log; the store's files may be in the page cache.
package tiered

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/internal/testtool/s3test"
)

var (
	size        = flag.Int("mb", 1200, "megabytes per topic")
	rounds      = flag.Int("rounds", 3, "measured rounds; the median is reported")
	warmups     = flag.Int("warmups", 1, "warm-up rounds for Kafka; barnabas gets one")
	latency     = flag.Duration("latency", 50*time.Millisecond, "delay added to each S3 request")
	restoreSize = flag.Int("restore-mb", 10_000, "megabytes to restore, in partitions of 10 MB")
)

const mebibyte = 1 << 20

// setup places a directory store. On tmpfs it costs producers only the uploads. On the log's disk,
// they also compete with its writes and with the deletion of evicted segments.
type setup struct {
	name, parent string
	evicts       bool // while the producer runs
}

func BenchmarkTiered(b *testing.B) {
	if *size < 400 || *restoreSize < 10 || *rounds < 1 || *warmups < 1 || *latency < 0 {
		b.Fatal("-mb must be at least 400, -restore-mb at least 10, -rounds and -warmups positive, and -latency not negative")
	}
	ours, kafka := &results{}, &results{}
	for _, store := range []setup{{"tmpfs", "/dev/shm", false}, {"log disk", os.TempDir(), true}} {
		b.Run(store.name+"/barnabas", func(b *testing.B) {
			// With a store, every topic is uploaded, so the baseline is a node without one.
			compare(b, ours, store, 1, start(b, nil).Brokers(), start(b, directoryStore(tempDir(b, store.parent))).Brokers())
		})
		b.Run(store.name+"/kafka", func(b *testing.B) {
			brokers := startKafka(b, tempDir(b, store.parent))
			compare(b, kafka, store, *warmups, brokers, brokers)
		})
	}
	b.Run("s3", func(b *testing.B) { readFromS3(b, ours) })
	b.Run("restore", func(b *testing.B) { restore(b, ours) })
	if b.Failed() {
		return
	}
	fmt.Println("\n| Measurement | barnabas | Kafka 4.4 |\n|---|---:|---:|")
	for _, name := range ours.names {
		fmt.Printf("| %s | %s | %s |\n", name, ours.summary(name), kafka.summary(name))
	}
}

// compare alternates between a plain and a tiered topic, and then reads the tiered one. The share
// uploaded shows whether a broker was fast only because it postponed its uploads.
func compare(b *testing.B, measured *results, store setup, warmups int, plainBrokers, tieredBrokers []string) {
	const partitions, segmentBytes = 6, 16 * mebibyte
	label := "Store on " + store.name + ", "
	r := &results{} // of the warm-up
	for round := range warmups + *rounds {
		if round == warmups {
			r = measured
		}
		plain := newTopic(b, plainBrokers, partitions, segmentBytes, false)
		baseline := plain.produce(*size)
		tiered := newTopic(b, tieredBrokers, partitions, segmentBytes, true)
		if !store.evicts {
			tiered.configure("local.retention.bytes", "-2")
		}
		uploading := tiered.produce(*size)
		r.add(label+"produce without uploads, MB/s", baseline)
		r.add(label+"produce while uploading, MB/s", uploading)
		r.add(label+"produce throughput retained, %", 100*uploading/baseline)
		r.add(label+"uploaded when the producer ends, %", 100*tiered.uploadedShare())
		plain.delete()
		tiered.configure("local.retention.bytes", "1")
		_, throughput := tiered.read(tiered.awaitEviction())
		r.add(label+"cold read, MB/s", throughput)
	}
}

// readFromS3 restarts the node before each read, which empties its caches and resets its peak memory.
func readFromS3(b *testing.B, r *results) {
	proxy := s3test.Start(b).Proxy(b)
	properties := proxy.Settings("bench")
	properties["barnabas.memory.limit.bytes"] = fmt.Sprint(512 * mebibyte)
	c := start(b, properties)
	restart := func(t *topic) {
		c.Node(1).Stop()
		c.Node(1).Start()
		c.AwaitServing()
		t.offsets(t.admin.ListEndOffsets)
	}
	single, wide := newTopic(b, c.Brokers(), 1, 16*mebibyte, true), newTopic(b, c.Brokers(), 200, mebibyte, true)
	single.produce(*size / 3)
	wide.produce(*size)
	singleEnds, wideEnds := single.awaitEviction(), wide.awaitEviction()
	proxy.Set(s3test.Faults{Latency: *latency})
	name := fmt.Sprintf("S3 with %d ms latency, ", latency.Milliseconds())
	for range *rounds {
		restart(single)
		first, throughput := single.read(singleEnds)
		r.add(name+"first record, ms", 1000*first.Seconds())
		r.add(name+"1 partition, MB/s", throughput)
	}
	restart(wide)
	_, throughput := wide.read(wideEnds)
	peak, err := measure.Peak([]int{c.Node(1).Pid()})
	must(b, err)
	r.add(name+"200 partitions, MB/s", throughput)
	r.add(name+"200 partitions, peak memory with a 512 MiB limit, MiB", float64(peak)/mebibyte)
}

// restore measures from the restore command until every partition serves its original end offset.
func restore(b *testing.B, r *results) {
	store := directoryStore(b.TempDir())
	original := start(b, store)
	t := newTopic(b, original.Brokers(), *restoreSize/10, mebibyte, true)
	t.produce(*restoreSize)
	t.awaitEviction()
	want := t.offsets(t.admin.ListEndOffsets)
	command(b, original, "backup", "create")
	original.Node(1).Kill()

	replacement := start(b, store)
	t.connect(replacement.Brokers())
	began := time.Now()
	command(b, replacement, "cluster", "restore", "--take-over")
	if got := t.offsets(t.admin.ListEndOffsets); !slices.Equal(got, want) {
		b.Fatalf("restored end offsets %v, want %v", got, want)
	}
	r.add(fmt.Sprintf("Restore %d MB in %d tiered partitions with 1 MiB segments, s", *restoreSize, t.partitions), time.Since(began).Seconds())
	t.read(slices.Repeat([]int64{1}, t.partitions))
}

func directoryStore(dir string) map[string]string {
	return map[string]string{"object.storage.url": objectstore.FileURL(dir)}
}

func tempDir(b *testing.B, parent string) string {
	dir, err := os.MkdirTemp(parent, "barnabas-bench-")
	must(b, err)
	b.Cleanup(func() { must(b, os.RemoveAll(dir)) })
	return dir
}

// start runs a node that uploads and evicts as often as startKafka's.
func start(b *testing.B, store map[string]string) *harness.Cluster {
	properties := map[string]string{"backup.interval.ms": "500", "log.retention.check.interval.ms": "1000"}
	maps.Copy(properties, store)
	return harness.Start(b, harness.Options{Properties: properties})
}

func command(b *testing.B, c *harness.Cluster, args ...string) {
	if out, err := exec.CommandContext(b.Context(), harness.Binary(b, false), append(args, "-b", c.Bootstrap())...).CombinedOutput(); err != nil {
		b.Fatalf("%v: %v\n%s", args, err, out)
	}
}

// results holds the samples of one system.
type results struct {
	names   []string
	samples map[string][]float64
}

func (r *results) add(name string, value float64) {
	if r.samples == nil {
		r.samples = map[string][]float64{}
	}
	if r.samples[name] == nil {
		r.names = append(r.names, name)
	}
	r.samples[name] = append(r.samples[name], value)
	fmt.Printf("%s: %.1f\n", name, value)
}

// summary returns the median and the range.
func (r *results) summary(name string) string {
	switch s := slices.Sorted(slices.Values(r.samples[name])); len(s) {
	case 0:
		return "not measured"
	case 1:
		return fmt.Sprintf("%.1f", s[0])
	default:
		return fmt.Sprintf("%.0f (%.0f to %.0f)", s[(len(s)-1)/2], s[0], s[len(s)-1])
	}
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
