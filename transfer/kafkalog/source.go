package kafkalog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Files in a Kafka log directory.
const (
	recoveryPointFile = "recovery-point-offset-checkpoint"
	highWatermarkFile = "replication-offset-checkpoint"
	logStartFile      = "log-start-offset-checkpoint"
	cleanerFile       = "cleaner-offset-checkpoint"
	cleanShutdownFile = ".kafka_cleanshutdown"
)

// errChanged reports that Kafka replaced a file while it was being read.
var errChanged = errors.New("the segments keep changing; run the command again")

// isInternal reports whether barnabas keeps a topic's content in its metadata instead of a log.
func isInternal(topic string) bool {
	return topic == "__consumer_offsets" || topic == "__transaction_state" || topic == "__cluster_metadata"
}

func replicaName(tp id.TopicPartition) string {
	return tp.Topic + "-" + strconv.Itoa(int(tp.Partition))
}

func parseReplicaName(name string) (id.TopicPartition, bool) {
	topic, number, _ := strings.CutLast(name, "-")
	partition, err := strconv.ParseInt(number, 10, 32)
	if topic == "" || err != nil {
		return id.TopicPartition{}, false
	}
	return id.TopicPartition{Topic: topic, Partition: int32(partition)}, true
}

func segmentName(base id.Offset, suffix string) string {
	return fmt.Sprintf("%020d%s", int64(base), suffix)
}

func sortedPartitions[V any](m map[id.TopicPartition]V) []id.TopicPartition {
	return slices.SortedFunc(maps.Keys(m), func(a, b id.TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// ListReplicas returns the path of each replica in a log directory.
func ListReplicas(logDir string) (map[id.TopicPartition]string, error) {
	replicas, _, err := listLogDir(logDir)
	return replicas, err
}

// listLogDir also returns the names of directories that Kafka is deleting, is moving here or has set aside.
func listLogDir(logDir string) (replicas map[id.TopicPartition]string, ignored []string, err error) {
	entries, err := os.ReadDir(logDir)
	if err != nil {
		return nil, nil, fmt.Errorf("list log directory: %w", err)
	}
	replicas = map[id.TopicPartition]string{}
	for _, e := range entries {
		name := e.Name()
		if e.Type().IsRegular() { // a replica may be a symbolic link to another disk
			continue
		}
		if tp, ok := parseReplicaName(name); ok {
			replicas[tp] = filepath.Join(logDir, name)
		} else if strings.HasSuffix(name, "-delete") || strings.HasSuffix(name, "-future") || strings.HasSuffix(name, "-stray") {
			ignored = append(ignored, name)
		}
	}
	return replicas, ignored, nil
}

type offsets map[id.TopicPartition]id.Offset

// checkpoints holds the offset checkpoint files of a log directory.
type checkpoints struct {
	recoveryPoint, highWatermark, logStart, cleaner offsets
	writtenMs                                       int64 // modification time of the high watermarks
	cleanShutdown                                   bool
}

func readCheckpoints(logDir string) (c checkpoints, err error) {
	files := map[string]*offsets{recoveryPointFile: &c.recoveryPoint, highWatermarkFile: &c.highWatermark, logStartFile: &c.logStart, cleanerFile: &c.cleaner}
	for name, into := range files {
		if *into, err = readOffsets(filepath.Join(logDir, name)); err != nil {
			return c, err
		}
	}
	if info, err := os.Stat(filepath.Join(logDir, highWatermarkFile)); err == nil {
		c.writtenMs = info.ModTime().UnixMilli()
	}
	_, err = os.Stat(filepath.Join(logDir, cleanShutdownFile))
	c.cleanShutdown = err == nil
	return c, nil
}

// intactTo returns the offset below which records were flushed or committed. Invalid bytes there
// are not a torn write.
func (c checkpoints) intactTo(tp id.TopicPartition) id.Offset {
	return max(c.recoveryPoint[tp], c.highWatermark[tp])
}

// readOffsets parses a checkpoint file: version 0, the number of entries, and a line "topic
// partition offset" for each.
func readOffsets(path string) (offsets, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil || len(data) == 0 {
		return nil, err
	}
	malformed := fmt.Errorf("Kafka's file %s is malformed; remove it, then start Kafka and stop it cleanly to write it again", path)
	fields := strings.Fields(string(data))
	hasWholeEntries := len(fields)%3 == 2 // after the two fields of the header
	if !hasWholeEntries {
		return nil, malformed
	}
	version := fields[0]
	count := fields[1]
	if version != "0" || count != strconv.Itoa(len(fields)/3) {
		return nil, malformed
	}
	result := offsets{}
	for entry := range slices.Chunk(fields[2:], 3) {
		tp, ok := parseReplicaName(entry[0] + "-" + entry[1])
		offset, err := strconv.ParseInt(entry[2], 10, 64)
		if !ok || err != nil {
			return nil, malformed
		}
		result[tp] = id.Offset(offset)
	}
	return result, nil
}

func (o offsets) encode() []byte {
	data := fmt.Appendf(nil, "0\n%d\n", len(o))
	for _, tp := range sortedPartitions(o) {
		data = fmt.Appendf(data, "%s %d %d\n", tp.Topic, tp.Partition, o[tp])
	}
	return data
}

// sourceSegment is one of Kafka's segment files.
type sourceSegment struct {
	path    string
	info    fs.FileInfo
	base    id.Offset
	next    id.Offset // base of the following segment, or -1 for the active segment
	salvage bool      // skip invalid batches
	// floor is the lowest offset that the first entry may contribute. It can be below base, because a
	// follower names a segment after the offset that it fetches, which may be inside a compressed message.
	floor id.Offset
}

func (s sourceSegment) active() bool { return s.next < 0 }

// listSegments returns the segments that Kafka would load, oldest first, except those entirely
// below the log start offset.
func listSegments(dir string, logStart id.Offset, corrupt []string) (segments []sourceSegment, err error) {
	for range maxAttempts {
		if segments, err = listSegmentsOnce(dir); !errors.Is(err, errChanged) {
			break
		}
	}
	for len(segments) > 1 && segments[1].base <= logStart {
		segments = segments[1:]
	}
	for i := range segments {
		segments[i].salvage = slices.Contains(corrupt, SegmentKey(segments[i].path))
	}
	return segments, err
}

func listSegmentsOnce(dir string) ([]sourceSegment, error) {
	names, err := readNames(dir)
	if err != nil {
		return nil, err
	}
	segments, err := resolveSegments(dir, names)
	// A listing is not atomic: it can miss a segment that the cleaner renames meanwhile.
	if again, _ := readNames(dir); !slices.Equal(names, again) {
		return nil, fmt.Errorf("%s: %w", dir, errChanged)
	}
	return segments, err
}

// resolveSegments chooses the files that Kafka's recovery would keep, without renaming any. The log cleaner
// writes its output as .cleaned, renames that to .swap, deletes the old segments, and drops the suffix.
func resolveSegments(dir string, names []string) ([]sourceSegment, error) {
	files := filesByBase(dir, names, ".log")
	unfinished := slices.Collect(maps.Keys(filesByBase(dir, names, ".log.cleaned")))
	for base, path := range filesByBase(dir, names, ".log.swap") {
		// A .swap file replaces the segments that it covers, unless the cleaner has not renamed all of
		// its output yet.
		if len(unfinished) > 0 && base >= slices.Min(unfinished) {
			continue
		}
		last, err := lastOffset(sourceSegment{path: path, base: base, next: -1})
		if err != nil {
			return nil, err
		}
		maps.DeleteFunc(files, func(b id.Offset, _ string) bool { return b > base && b <= last })
		files[base] = path
	}
	var segments []sourceSegment
	for i, base := range slices.Sorted(maps.Keys(files)) {
		info, err := os.Stat(files[base])
		if err != nil {
			return nil, err
		}
		if i > 0 {
			segments[i-1].next = base
		}
		segments = append(segments, sourceSegment{path: files[base], info: info, base: base, next: -1})
	}
	return segments, nil
}

func lastOffset(s sourceSegment) (last id.Offset, err error) {
	err = newReader().each(s, 0, func(b record.Batch) error {
		last = b.LastOffset()
		return nil
	})
	return last, err
}

func filesByBase(dir string, names []string, suffix string) map[id.Offset]string {
	files := map[id.Offset]string{}
	for _, name := range names {
		if digits, ok := strings.CutSuffix(name, suffix); ok {
			if base, err := strconv.ParseUint(digits, 10, 63); err == nil {
				files[id.Offset(base)] = filepath.Join(dir, name)
			}
		}
	}
	return files
}

// readNames returns the sorted names in a directory.
func readNames(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, err
}
