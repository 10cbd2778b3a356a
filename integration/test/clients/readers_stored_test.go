package clients

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// cluster is one barnabas node.
type cluster struct {
	*harness.Cluster
	t     *testing.T
	store string
	seed  uint64 // of its logs
}

func startCluster(t *testing.T, seed uint64) *cluster {
	store := testtool.Folder(t)
	return &cluster{t: t, store: store, seed: seed, Cluster: harness.Start(t, harness.Options{Properties: map[string]string{
		"object.storage.url": objectstore.FileURL(store), "backup.interval.ms": "1000", "log.retention.check.interval.ms": "500",
		"log.cleaner.backoff.ms": "200", "group.initial.rebalance.delay.ms": "0",
	}})}
}

func (c *cluster) build(prefix string, all ...shape) []*testLog {
	return build(c.t, c.seed, c.Brokers(), prefix, all, plainTopics(c.t, c.Brokers()))
}

// await repeats a command until it succeeds with the text in its output.
func (c *cluster) await(text string, args ...string) string {
	c.t.Helper()
	return fixture.AwaitCLI(c.t, text, append(args, "-b", c.Bootstrap())...)
}

// buildAll returns a log of each of the given shapes as it was written, and tiered, repaired, mirrored and restored.
func (c *cluster) buildAll(all []shape) []*testLog {
	written := c.build("", all...)
	return slices.Concat(written, c.restored(written), c.tiered(all), c.repaired(all), c.mirrored(all), c.restoredWithGap())
}

func (c *cluster) restored(originals []*testLog) (logs []*testLog) {
	c.await("", "backup", "create")
	for _, original := range originals {
		l := *original
		l.topic, l.entries = "restored-"+original.topic, slices.Clone(original.entries)
		c.await("", "topic", "restore", original.topic, "--as", l.topic)
		if l.shape.name == "expired" { // the backup has its tombstones from before they expired
			l.expireDeletes()
		}
		logs = append(logs, &l)
	}
	return logs
}

// restoredWithGap returns a log that was restored without a corrupt block of its backup.
func (c *cluster) restoredWithGap() []*testLog {
	l := c.build("restored-", withGap)[0]
	c.await("", "backup", "create")
	l.send(l.anonymous(plain), l.records(10, 0)) // for a later block, wherever the periodic backups have ended theirs
	c.await("", "backup", "create")
	c.await("", "topic", "delete", l.topic, "--yes")
	lost := l.entries[len(l.entries)/2].Value
	must(c.t, filepath.WalkDir(c.store, func(path string, _ fs.DirEntry, _ error) error {
		data, _ := os.ReadFile(path) // directories and objects that were just deleted have no records
		at := bytes.Index(data, lost)
		if at < 0 {
			return nil
		}
		data[at] ^= 1
		return os.WriteFile(path, data, 0o600)
	}))
	const report = "skipped offsets "
	_, offsets, _ := strings.Cut(c.await(report, "topic", "restore", l.topic, "--skip-corrupt"), report)
	var first, last int64
	_, err := fmt.Sscanf(offsets, "%d to %d", &first, &last)
	must(c.t, err)
	if last == lastOf(l.entries).Offset {
		c.t.Fatalf("no record of %s follows the skipped offsets %d to %d", l.topic, first, last)
	}
	l.drop(first, last)
	return []*testLog{l}
}

// tiered returns logs whose records are only in object storage.
func (c *cluster) tiered(all []shape) []*testLog {
	logs := c.build("tiered-", all...)
	for _, l := range logs {
		l.configure(map[string]string{"cleanup.policy": "delete"})
		l.configure(map[string]string{"remote.storage.enable": "true", "local.retention.ms": "1"})
	}
	for _, l := range logs {
		end := l.end()
		fixture.Retry(c.t, func(ctx context.Context) error {
			starts, err := l.admin.ListLocalLogStartOffsets(ctx, l.topic)
			start := starts[l.topic][0].Offset
			if err == nil && start != end {
				return fmt.Errorf("%s is local from offset %d, and ends at %d", l.topic, start, end)
			}
			return err
		})
	}
	return logs
}

// mirrored returns copies of another cluster's logs. Records are still written to that cluster.
func (c *cluster) mirrored(all []shape) []*testLog {
	source := startCluster(c.t, c.seed)
	logs := source.build("mirrored-", all...)
	c.await("", "mirror", "create", "source", "--from", source.Bootstrap())
	admin := kadm.NewClient(harness.Client(c.t, c.Brokers()))
	for _, l := range logs {
		wantStart, wantEnd := l.start(), l.end()
		fixture.Retry(c.t, func(ctx context.Context) error {
			starts, _ := admin.ListStartOffsets(ctx, l.topic) // an error leaves the offset out
			ends, err := admin.ListEndOffsets(ctx, l.topic)
			start, end := starts[l.topic][0].Offset, ends[l.topic][0].Offset
			if err == nil && (start != wantStart || end != wantEnd) {
				return fmt.Errorf("the copy of %s has offsets %d to %d", l.topic, start, end)
			}
			return err
		})
	}
	return logs
}

// repaired returns logs that have lost the batches on both sides of a segment boundary, and one inside a segment.
// One more log has lost its last batch.
func (c *cluster) repaired(all []shape) []*testLog {
	logs := c.build("repaired-", all...)
	short := c.build("repaired-", withEmptyEnd)[0]
	node := c.Node(1)
	node.Stop()
	c.wantCompactedShapes()
	for _, l := range logs {
		segments := c.dataBatches(l)
		before, after := segments[0], segments[1]
		c.corrupt(l, lastOf(before))
		c.corrupt(l, after[0])
		c.corrupt(l, after[len(after)/2])
	}
	c.corrupt(short, lastOf(lastOf(c.dataBatches(short))))
	logs = append(logs, short)
	node.Start()
	c.AwaitServing()
	for _, l := range logs {
		c.await("the corrupt bytes are in", "topic", "repair", l.topic+":0", "--yes")
	}
	return logs
}

func lastOf[T any](all []T) T { return all[len(all)-1] }

// storedBatch is a batch, its segment file and the position after it.
type storedBatch struct {
	record.Batch
	file string
	end  int
}

// readSegments returns the batches of each segment in a directory.
func readSegments(t *testing.T, fsys vfs.FS, dir string) (segments [][]storedBatch) {
	names, err := fsys.ReadDir(dir)
	must(t, err)
	for _, name := range names {
		file := filepath.Join(dir, name)
		if filepath.Ext(file) != ".log" {
			continue
		}
		data, err := vfs.ReadFile(fsys, file)
		must(t, err)
		var batches []storedBatch
		for rest := data; len(rest) > 0; {
			b, after, err := record.Next(rest)
			must(t, err)
			rest = after
			batches = append(batches, storedBatch{b, file, len(data) - len(rest)})
		}
		segments = append(segments, batches)
	}
	return segments
}

func (c *cluster) segments(topic string) [][]storedBatch {
	node := c.Node(1)
	return readSegments(c.t, node.FS(), filepath.Join(node.LogDirs()[0], "partitions", topic+"-0"))
}

// dataBatches returns the batches that hold entries, for each segment that has some.
func (c *cluster) dataBatches(l *testLog) (segments [][]storedBatch) {
	for _, batches := range c.segments(l.topic) {
		batches = slices.DeleteFunc(batches, func(b storedBatch) bool {
			return b.IsControl() || b.Count() == 0 || int64(b.LastOffset()) < l.entries[0].Offset
		})
		if len(batches) > 0 {
			segments = append(segments, batches)
		}
	}
	return segments
}

func (c *cluster) corrupt(l *testLog, b storedBatch) {
	fsys := c.Node(1).FS()
	data, err := vfs.ReadFile(fsys, b.file)
	must(c.t, err)
	data[b.end-1] = ^lastOf(b.Batch)
	must(c.t, vfs.WriteTail(fsys, b.file, 0, data))
	l.drop(int64(b.BaseOffset()), int64(b.LastOffset()))
}

// wantCompactedShapes checks that the logs have each kind of batch that compaction leaves here, but not in Kafka 1.1.1.
func (c *cluster) wantCompactedShapes() {
	hasHorizon := func(b record.Batch) bool {
		_, ok := b.DeleteHorizon()
		return ok
	}
	for _, want := range []struct {
		topic, what string
		is          func(record.Batch) bool
	}{
		{"compacted", "an empty batch without a producer", func(b record.Batch) bool { return b.Count() == 0 && b.ProducerID() < 0 }},
		{"expiring", "a tombstone with a delete horizon", func(b record.Batch) bool { return hasHorizon(b) && !b.IsControl() }},
		{"expiring", "a marker with a delete horizon", func(b record.Batch) bool { return hasHorizon(b) && b.IsControl() }},
		{"expired", "an emptied marker", record.Batch.IsEmptiedMarker},
		{"expired", "an empty batch with a delete horizon", func(b record.Batch) bool {
			return hasHorizon(b) && b.Count() == 0 && !b.IsControl()
		}},
	} {
		endsWithIt := func(batches []storedBatch) bool { return len(batches) > 1 && want.is(lastOf(batches).Batch) }
		if !slices.ContainsFunc(c.segments(want.topic), endsWithIt) {
			c.t.Fatalf("no segment of %s ends with %s", want.topic, want.what)
		}
	}
}
