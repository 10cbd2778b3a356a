package kafkalog

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

// moveBehindSymlink renames a file, and leaves a relative symbolic link in its place.
func moveBehindSymlink(t *testing.T, path string) {
	t.Helper()
	moved := "moved-" + filepath.Base(path) + ".bin"
	check(t, os.Rename(path, filepath.Join(filepath.Dir(path), moved)))
	check(t, os.Symlink(moved, path))
}

// A hard link to a relative symbolic link would point nowhere in the exported directory.
func TestExportCopiesAnOldSegmentThatIsASymbolicLink(t *testing.T) {
	for name, c := range map[string]struct {
		linkOld bool
		dir     func(*fakeBroker) string
		format  Format
	}{
		"in Kafka's directory": {false, (*fakeBroker).dir, Format{Magic: 1}},
		"in the log":           {true, (*fakeBroker).imported, Format{Magic: 2}},
	} {
		t.Run(name, func(t *testing.T) {
			k := twoSegments(t, 1, "a")
			k.LinkOld = c.linkOld
			k.finish()
			moveBehindSymlink(t, filepath.Join(c.dir(k), segmentName(0, ".log")))
			sameRecords(t, readKafka(t, k.exportBack(c.format)), k.records())
		})
	}
}

func TestCorruptLengthInKafkasOriginalCostsNeitherRecordsNorMemory(t *testing.T) {
	k := twoSegments(t, 1, "a")
	k.finish()
	data := k.segments[0].bytes()
	binary.BigEndian.PutUint32(data[8:], 2*maxEntrySize)
	k.replace(k.segments[0], data)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	dir := k.exportBack(Format{Magic: 1})
	runtime.ReadMemStats(&after)
	sameRecords(t, readKafka(t, dir), k.records())
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > maxEntrySize {
		t.Errorf("the export allocated %d bytes", allocated)
	}
}

// exportFromLeader exports a replica that has no log of its own.
func exportFromLeader(t *testing.T, leader *StoppedLog, fetch func(Place) (Chunk, error)) (string, []Exported, error) {
	dir := t.TempDir()
	replica := ExportReplica{Topic: "events", Format: Format{Magic: 2}, Leader: &leader.Position,
		Fetch: func(_ context.Context, from Place) (Chunk, error) { return fetch(from) }}
	results, err := Export(t.Context(), dir, []ExportReplica{replica}, nil, ExportOptions{})
	return filepath.Join(dir, "events-0"), results, err
}

func TestExportCompletesAFollowerOfALogThatEndsWithAGap(t *testing.T) {
	k := twoSegments(t, 2, "a")
	k.roll()
	k.compact(2, func(e entry) bool { return e.base == 6 })
	leader, err := ReadStoppedLog(k.dir()) // an import would fill the gap
	check(t, err)
	fetched := map[Place]bool{}
	dir, results, err := exportFromLeader(t, leader, func(from Place) (Chunk, error) {
		if fetched[from] {
			return Chunk{}, errors.New("the same chunk was requested twice")
		}
		fetched[from] = true
		return leader.Chunk(from)
	})
	if err != nil || results[0].End != k.end {
		t.Fatalf("got %+v, %v; want end offset %d", results, err, k.end)
	}
	sameRecords(t, readKafka(t, dir), k.records())
}

func TestExportFailsAtAChunkThatEndsInsideABatch(t *testing.T) {
	k := twoSegments(t, 2, "a")
	k.finish()
	leader, err := ReadStoppedLog(k.imported())
	check(t, err)
	_, _, err = exportFromLeader(t, leader, func(from Place) (Chunk, error) {
		c, err := leader.Chunk(from)
		c.Batches = c.Batches[:len(c.Batches)-1]
		return c, err
	})
	if !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v", err)
	}
}
