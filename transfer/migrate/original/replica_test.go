package original

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/transfer/compare"
)

// batch encodes records from an offset on. They belong to a transaction unless producer is 0.
func batch(t *testing.T, offset id.Offset, producer int64, records ...record.Record) []byte {
	h := record.PlainHeader()
	if producer != 0 {
		h.Transactional = true
		h.ProducerID = producer
		h.ProducerEpoch = 0
		h.BaseSequence = 0
	}
	for i := range records {
		records[i].Offset = offset + id.Offset(i)
	}
	b, err := record.NewCodecs(0).Build(nil, h, records)
	check(t, err)
	return b
}

// pair encodes two records with the timestamp 1000 + offset.
func pair(t *testing.T, offset id.Offset) []byte {
	r := record.Record{Timestamp: 1000 + int64(offset)}
	return batch(t, offset, 0, r, r)
}

func abortMarker(t *testing.T, offset id.Offset, producer int64) []byte {
	b, err := record.AppendMarker(nil, record.Marker{ProducerID: producer})
	check(t, err)
	record.Batch(b).Assign(offset, 0)
	return b
}

// logDirWith writes the replica a-0, whose files are named as in 2.log, with its high watermark.
func logDirWith(t *testing.T, watermark int, files map[string][]byte) string {
	dir := t.TempDir()
	all := fstest.MapFS{"replication-offset-checkpoint": {Data: fmt.Appendf(nil, "0\n1\na 0 %d\n", watermark)}}
	for name, data := range files {
		base, suffix, _ := strings.Cut(name, ".")
		all[fmt.Sprintf("a-0/%020s.%s", base, suffix)] = &fstest.MapFile{Data: data}
	}
	check(t, os.CopyFS(dir, all))
	return dir
}

func openLog(t *testing.T, dir string) *Log {
	dirs, err := OpenDirs([]string{dir})
	check(t, err)
	l, err := dirs.Log("a-0", nil)
	check(t, err)
	return l
}

func offsetsIn(ctx context.Context, l *Log, from, to int64) (offsets []int64, err error) {
	for r, err := range l.Read(ctx, from, to) {
		if err != nil {
			return offsets, err
		}
		offsets = append(offsets, r.Offset)
	}
	return offsets, nil
}

func TestReadTouchesOnlyTheSegmentsOfItsRange(t *testing.T) {
	corrupt := []byte("these bytes are no batch")
	l := openLog(t, logDirWith(t, 0, map[string][]byte{
		"0.log": corrupt, "2.log": slices.Concat(pair(t, 2), pair(t, 4)), "8.log": corrupt, "copy.log": corrupt, "2.index": corrupt,
	}))
	for to, want := range map[int64][]int64{3: {2}, 5: {2, 3, 4}, 8: {2, 3, 4, 5}} {
		got, err := offsetsIn(t.Context(), l, 2, to)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("up to %d: got %v, %v", to, got, err)
		}
	}
	for r := range l.Read(t.Context(), 2, 9) {
		if r.Offset == 2 {
			break // Read must not yield again
		}
	}
	ended, end := context.WithCancel(t.Context())
	end()
	got, err := offsetsIn(ended, l, 2, 8)
	if got != nil || !errors.Is(err, context.Canceled) {
		t.Errorf("after the end of the context: got %v, %v", got, err)
	}
}

func TestCleanersOutputReplacesTheSegmentsThatItCovers(t *testing.T) {
	l := openLog(t, logDirWith(t, 0, map[string][]byte{
		"0.log": pair(t, 0), "0.log.swap": pair(t, 4), "2.log": slices.Concat(pair(t, 2), pair(t, 4)), "6.log": pair(t, 6),
	}))
	for _, from := range []int64{0, 2} {
		got, err := offsetsIn(t.Context(), l, from, 8)
		if err != nil || !slices.Equal(got, []int64{4, 5, 6, 7}) {
			t.Errorf("from %d: got %v, %v", from, got, err)
		}
	}
}

func TestInvalidBytesEndTheLogOnlyAboveTheHighWatermark(t *testing.T) {
	tooShort := append(make([]byte, 11), 1, 0)
	for name, c := range map[string]struct {
		rest      []byte
		watermark int
		corrupt   bool
	}{
		"preallocated":        {make([]byte, 100), 3, false},
		"torn":                {pair(t, 2)[:40], 2, false},
		"committed":           {pair(t, 2)[:40], 3, true},
		"only a prefix":       {pair(t, 2)[:compare.EntryPrefix], 3, true},
		"too short for magic": {tooShort, 3, true},
	} {
		l := openLog(t, logDirWith(t, c.watermark, map[string][]byte{"0.log": append(pair(t, 0), c.rest...)}))
		bounds, err := l.Bounds(t.Context())
		if bounds.End != 2 || errors.Is(err, errCorrupt) != c.corrupt {
			t.Errorf("%s: got %+v, %v", name, bounds, err)
		}
	}
}

func TestFollowersUncommittedRecordsCountOnlyIfTheLeaderHadThem(t *testing.T) {
	for leaderEnd, want := range map[int64]int64{4: 4, 6: 2} {
		l := openLog(t, logDirWith(t, 2, map[string][]byte{"0.log": slices.Concat(pair(t, 0), pair(t, 2))}))
		l.CommittedOnly = true
		l.LeaderEnd = leaderEnd
		bounds, err := l.Bounds(t.Context())
		if err != nil || bounds.End != want {
			t.Errorf("with a leader that ends at %d: got %+v, %v", leaderEnd, bounds, err)
		}
	}
}

func TestRetentionCountsFromTheNewestTimestampOrTheFilesTime(t *testing.T) {
	inFormat := func(magic int8, offset id.Offset) []byte {
		if magic == 2 {
			return pair(t, offset)
		}
		down, err := record.NewCodecs(0).DownConvert(nil, pair(t, offset), record.DownRules{Magic: magic, MaxBytes: math.MaxInt32})
		check(t, err)
		return down.Set
	}
	const modified = 500
	for magic, want := range map[int8]int64{0: modified, 1: 1002, 2: 1002} {
		dir := logDirWith(t, 0, map[string][]byte{"0.log": slices.Concat(inFormat(magic, 0), inFormat(magic, 2), []byte("a torn write of some length")), "4.log": pair(t, 4)})
		check(t, os.Chtimes(filepath.Join(dir, "a-0", "00000000000000000000.log"), time.Time{}, time.UnixMilli(modified)))
		for useTimestamps, want := range map[bool]int64{true: want, false: modified} {
			got, err := openLog(t, dir).NewestBelow(t.Context(), 4, useTimestamps)
			if err != nil || got.UnixMilli() != want {
				t.Errorf("format %d, with timestamps %v: got %d, %v", magic, useTimestamps, got.UnixMilli(), err)
			}
		}
	}
}

func commit(keyVersion int16, group string, offset int64) record.Record {
	key := kmsg.OffsetCommitKey{Version: keyVersion, Group: group, Topic: "a"}
	value := kmsg.OffsetCommitValue{Offset: offset}
	return record.Record{Key: key.AppendTo(nil), Value: value.AppendTo(nil)}
}

func TestCommitsAreReplayedAsKafkaWould(t *testing.T) {
	deletion := record.Record{Key: commit(1, "deleted", 0).Key}
	noKey := record.Record{Key: []byte{0, 1}, Value: commit(1, "", 1).Value}
	data := slices.Concat(
		batch(t, 0, 0, commit(1, "g", 1), commit(1, "deleted", 2), deletion, commit(2, "metadata", 3), noKey),
		batch(t, 5, 7, commit(1, "g", 4)), abortMarker(t, 6, 7), batch(t, 7, 8, commit(1, "g", 5)))
	committed, pending, err := openLog(t, logDirWith(t, 0, map[string][]byte{"0.log": data})).Commits(t.Context())
	check(t, err)
	at := func(offset int64) map[compare.Position]Commit {
		return map[compare.Position]Commit{{Group: "g", Topic: "a"}: {Commit: compare.Commit{Offset: offset}}}
	}
	if !reflect.DeepEqual(committed, at(1)) || !reflect.DeepEqual(pending, at(5)) {
		t.Errorf("got %v and the pending %v", committed, pending)
	}

	malformed := record.Record{Key: deletion.Key, Value: []byte{0}}
	_, _, err = openLog(t, logDirWith(t, 0, map[string][]byte{"0.log": batch(t, 0, 0, malformed)})).Commits(t.Context())
	if !strings.Contains(fmt.Sprint(err), "malformed") {
		t.Errorf("got %v", err)
	}
}

func TestGroupWithTheLowestHashIsInPartitionZero(t *testing.T) {
	if got := OffsetsPartition("polygenelubricants", 50); got != 0 {
		t.Errorf("got %d", got)
	}
}
