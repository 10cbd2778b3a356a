package kafkameta

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

func commitRecord(keyVersion int16, group string, offset int64) record.Record {
	key, value := kmsg.OffsetCommitKey{Version: keyVersion, Group: group, Topic: "events"}, kmsg.OffsetCommitValue{Offset: offset}
	return record.Record{Key: key.AppendTo(nil), Value: value.AppendTo(nil)}
}

func offsetsOf(s *CoordinatorState) map[string]id.Offset {
	all := map[string]id.Offset{}
	for _, g := range s.Groups {
		for _, o := range g.Offsets {
			all[g.Name] = o.Offset
		}
		for _, pending := range g.Pending {
			all[g.Name+" pending"] = pending[0].Offset
		}
	}
	return all
}

// Replaying __consumer_offsets keeps each group's last commit. The groups are named after what
// happens to their commits.
func TestReplay(t *testing.T) {
	l := NewCoordinatorLog(id.TopicPartition{Topic: OffsetsTopic})
	put := func(producer int64, r record.Record) {
		r.Offset = l.end
		l.end++
		l.put(producer, &r)
	}
	put(noProducer, commitRecord(0, "deleted after an upgrade", 1))
	put(noProducer, record.Record{Key: commitRecord(1, "deleted after an upgrade", 0).Key})
	put(noProducer, record.Record{Key: []byte{0, 99}, Value: []byte("unknown type")})
	put(1, commitRecord(1, "committed", 2))
	put(1, commitRecord(1, "overtaken", 3))
	put(2, commitRecord(1, "aborted", 4))
	put(3, commitRecord(1, "open", 5))
	put(3, commitRecord(1, "overtaken", 6))
	put(noProducer, commitRecord(1, "overtaken", 7))
	l.endTransaction(1, true)
	l.endTransaction(2, false)
	s := &CoordinatorState{Ends: map[string]id.Offset{}}
	check(t, l.AddTo(s))
	equal(t, "offsets", offsetsOf(s), map[string]id.Offset{"committed": 2, "overtaken": 7, "open pending": 5})

	for _, value := range [][]byte{{}, {0, 1, 0}, append([]byte{0, 9}, make([]byte, 50)...)} {
		put(noProducer, record.Record{Key: commitRecord(1, "bad", 0).Key, Value: value})
		fails(t, l.AddTo(s), "malformed")
	}
}

// A cached checkpoint is used only while its last batch is still in the log. logOf writes one
// commit each for the groups a, b and c; that of b is in an open transaction.
func TestCoordinatorCache(t *testing.T) {
	c, cache := sourceInput(t, sourceTree(nil)).Cluster, CoordinatorCache(t.TempDir())
	logOf := func(offsets ...int64) []string {
		dir, l := t.TempDir(), kafkalog.GeneratedLog{Topic: OffsetsTopic, Format: kafkalog.Format{Magic: 2}}
		for i, offset := range offsets {
			l.Batches = append(l.Batches, kafkalog.GeneratedBatch{Records: []record.Record{commitRecord(1, string(rune('a'+i)), offset)}, Transactional: i == 1})
		}
		_, err := kafkalog.Export(t.Context(), dir, nil, []kafkalog.GeneratedLog{l}, kafkalog.ExportOptions{})
		check(t, err)
		return []string{dir}
	}
	read := func(dirs []string) map[string]id.Offset {
		s, err := cache.Read(t.Context(), c, 0, dirs)
		check(t, err)
		return offsetsOf(s)
	}
	check(t, cache.Prepare(t.Context(), logOf(1, 2), 0))
	equal(t, "the first record is not read again", read(logOf(9, 2, 3)), map[string]id.Offset{"a": 1, "b pending": 2, "c": 3})
	equal(t, "truncated", read(logOf(1)), map[string]id.Offset{"a": 1})
	equal(t, "truncated and refilled", read(logOf(1, 5, 6)), map[string]id.Offset{"a": 1, "b pending": 5, "c": 6})
	check(t, os.Truncate(filepath.Join(string(cache), OffsetsTopic+"-0.v1"), 100))
	equal(t, "torn checkpoint", read(logOf(9, 2)), map[string]id.Offset{"a": 9, "b pending": 2})
}
