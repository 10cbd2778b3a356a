package kafkalog

import (
	"bytes"
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// readHook calls a function after each read of Survey or PreviewRetention, which check their context then.
type readHook struct {
	context.Context
	afterRead func()
}

func (h readHook) Err() error {
	h.afterRead()
	return h.Context.Err()
}

func (k *fakeBroker) writeSibling(s *fakeSegment, suffix string, content []byte) {
	check(k.t, os.WriteFile(filepath.Join(k.dir(), segmentName(s.base, suffix)), content, 0o640))
}

// previewOneHour previews a retention of one hour for two partitions. The records of a fakeBroker are from 1970.
func (k *fakeBroker) previewOneHour(afterRead func()) Expired {
	k.t.Helper()
	limit := Retention{Ms: time.Hour.Milliseconds(), Bytes: -1}
	limits := map[id.TopicPartition]Retention{events: limit, {Topic: events.Topic, Partition: 1}: limit}
	expired := map[string]Expired{}
	check(k.t, PreviewRetention(readHook{k.t.Context(), afterRead}, k.Dir, limits, time.Now(), expired))
	return expired[events.Topic]
}

func TestRetentionPreviewToleratesTheDeletionOfATopic(t *testing.T) {
	k := twoSegments(t, 2, "a")
	other := k.addReplica("events-1")
	got := k.previewOneHour(func() {
		check(t, os.RemoveAll(k.dir()))
		check(t, os.RemoveAll(other))
	})
	if got.Segments != 1 {
		t.Errorf("got %+v, want the segment that was read before the deletion", got)
	}
}

func TestRetentionPreviewDoesNotReadASegmentWithARecentTimeIndex(t *testing.T) {
	k := twoSegments(t, 2, "a")
	timestamp := binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixMilli()))
	k.writeSibling(k.segments[0], ".timeindex", binary.BigEndian.AppendUint32(timestamp, 3))
	reads := 0
	got := k.previewOneHour(func() { reads++ })
	if got != (Expired{}) || reads != 0 {
		t.Errorf("got %+v after %d reads", got, reads)
	}
}

// Kafka has the active segment's largest timestamp in memory, and indexes it when the segment is sealed.
func TestEmptyTimeIndexOfTheActiveSegmentIsNoEarlyDeletion(t *testing.T) {
	k := twoSegments(t, 2, "a")
	for _, s := range k.segments {
		k.writeSibling(s, ".timeindex", nil)
	}
	if got := k.previewOneHour(func() {}); got.Segments != 2 || got.Early != 1 {
		t.Errorf("got %+v, want 2 segments, of which 1 is early", got)
	}
}

func TestSurveyToleratesTheDeletionOfASegment(t *testing.T) {
	k := twoSegments(t, 2, "a")
	k.roll()
	hook := readHook{t.Context(), func() { check(t, os.RemoveAll(k.path(k.segments[1]))) }}
	survey, err := Survey(hook, k.Dir, nil)
	if err != nil || len(survey.Replicas) != 1 {
		t.Errorf("got %+v, %v", survey, err)
	}
}

func TestSurveyCountsTheSpaceOfASealedSegmentOnlyIfItIsCopied(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fakeBroker)
		copied bool
	}{
		"ordinary":      {func(*fakeBroker) {}, false},
		"symbolic link": {func(k *fakeBroker) { moveBehindSymlink(t, k.path(k.segments[0])) }, true},
		"salvaged":      {func(k *fakeBroker) { k.Corrupt = []string{SegmentKey(k.path(k.segments[0]))} }, true},
	} {
		k := newBroker(t, 2)
		k.produce(100)
		k.roll()
		c.change(k)
		survey, err := Survey(t.Context(), k.Dir, nil)
		check(t, err)
		written := k.prepare().WrittenBytes
		if (survey.NeededBytes > survey.Bytes) != c.copied || (written > 0) != c.copied {
			t.Errorf("%s: %d bytes need %d, and Prepare has written %d", name, survey.Bytes, survey.NeededBytes, written)
		}
	}
}

func TestSurveyCountsACompactedSegmentAsPendingAgain(t *testing.T) {
	k := twoSegments(t, 2, "a")
	k.prepare()
	k.compact(1, func(e entry) bool { return e.base == 0 })
	survey, err := Survey(t.Context(), k.Dir, nil)
	if want := int64(len(k.segments[0].bytes())); err != nil || survey.PendingBytes != want {
		t.Errorf("%d bytes are pending, want %d: %v", survey.PendingBytes, want, err)
	}
}

func TestTimeIndexDensityIsTakenOnlyFromCompleteIndexes(t *testing.T) {
	k := twoSegments(t, 2, "a")
	segments, err := listSegments(k.dir(), 0, nil)
	check(t, err)
	for name, c := range map[string]struct {
		segment, offsets, times int
		want                    float64
	}{
		"sealed":             {0, 8, 2, 0.25},
		"active":             {1, 8, 2, 1}, // the files are preallocated
		"empty time index":   {0, 8, 0, 1}, // as after an upgrade from before 0.10.1
		"empty offset index": {0, 0, 1, 1},
	} {
		k.writeSibling(k.segments[c.segment], ".index", make([]byte, 8*c.offsets))
		k.writeSibling(k.segments[c.segment], ".timeindex", make([]byte, 12*c.times))
		if got := timeIndexDensity(segments[c.segment]); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestIndexedPositionIgnoresPreallocatedEntries(t *testing.T) {
	var index []byte
	for i, position := range []uint32{4200, 8400, 12600} {
		index = binary.BigEndian.AppendUint32(index, uint32(10*(i+1))) // the relative offset
		index = binary.BigEndian.AppendUint32(index, position)
	}
	for _, zeros := range []int{0, 800} {
		file := bytes.NewReader(append(index, make([]byte, zeros)...))
		for limit, want := range map[int64]int64{4199: 0, 4200: 4200, 12599: 8400, 99999: 12600} {
			if got := indexedPosition(file, file.Size(), limit); got != want {
				t.Errorf("%d zeros, limit %d: got %d, want %d", zeros, limit, got, want)
			}
		}
	}
}

func TestUnknownFreeSpaceRefusesNoWrite(t *testing.T) {
	unknown := filepath.Join(t.TempDir(), "missing")
	check(t, Reserve(WhileServing).Require(unknown, 1))
}
