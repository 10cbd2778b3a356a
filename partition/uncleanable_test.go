package partition

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
)

const cleanerInterval = time.Second

// compactingStored starts a broker whose compacted log has the records a=1, b=2 and a=3 in one sealed batch, which
// change has altered as no producer could. The record c=4 follows in the same segment.
func compactingStored(t *testing.T, change func(records []byte)) (*cluster, *broker) {
	cfg := shortTimeouts
	cfg.Cleaner.Every = cleanerInterval
	c := newCluster(t, 1, cfg)
	c.createTopic("t", 1, []int32{1})
	b := c.leader("t", 0)
	now := time.Now().UnixMilli()
	var records []record.Record
	for i, key := range []byte("aba") {
		records = append(records, record.Record{Offset: id.Offset(i), Timestamp: now, Key: []byte{key}, Value: []byte{'1' + byte(i)}})
	}
	batch, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), records)
	must(t, err)
	change(batch[record.HeaderSize:])
	const atCRC = 17
	binary.BigEndian.PutUint32(batch[atCRC:], crc32.Checksum(batch[atCRC+4:], crc32.MakeTable(crc32.Castagnoli)))
	l := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log
	_, err = l.AppendAsLeader(batch, c.partitionState("t", 0).LeaderEpoch, now)
	must(t, err)
	must(t, b.produce("t", 0, -1, time.Minute, keyValue(t, "c", "4")).Err)
	must(t, l.Roll(now))
	c.setConfig("t", "cleanup.policy", "compact,delete", "retention.ms", "-1")
	return c, b
}

// The size of each record of compactingStored, and the positions of two of its fields.
const storedRecordSize, atOffsetDelta, atKeyLength = 9, 3, 4

func TestStoredBatchWithoutOffsetDeltasIsCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, b := compactingStored(t, func(records []byte) {
			for at := atOffsetDelta; at < len(records); at += storedRecordSize {
				records[at] = 0
			}
		})
		time.Sleep(5 * cleanerInterval)
		got, err := b.read("t", 0, 0)
		must(t, err)
		if want := map[id.Offset]string{1: "2", 2: "3", 3: "4"}; !maps.Equal(got, want) || len(b.m.Uncleanable()) > 0 {
			t.Errorf("got %v and the failures %v, want %v", got, b.m.Uncleanable(), want)
		}
	})
}

func TestFailingCompactionIsReportedUntilItsCauseIsGone(t *testing.T) {
	trimTo := func(offset id.Offset) func(*cluster, *broker) {
		return func(c *cluster, b *broker) {
			must(c.t, b.m.DeleteRecords(c.t.Context(), []DeleteItem{{Topic: "t", Offset: offset}}, time.Minute)[0].Err)
		}
	}
	for name, remedy := range map[string]func(*cluster, *broker){
		"the batch is deleted":     trimTo(3),
		"its segment is deleted":   trimTo(4),
		"its topic is deleted":     func(c *cluster, _ *broker) { c.deleteTopic("t") },
		"compaction is turned off": func(c *cluster, _ *broker) { c.setConfig("t", "cleanup.policy", "delete") },
	} {
		synctest.Test(t, func(t *testing.T) {
			c, b := compactingStored(t, func(records []byte) { records[atKeyLength] = 100 })
			time.Sleep(2*cleanerInterval + cleanerInterval/2)
			if early := b.m.Uncleanable(); len(early) > 0 {
				t.Errorf("%v is reported after two failures", early)
			}
			time.Sleep(5 * cleanerInterval)
			if got := b.m.Uncleanable(); len(got) != 1 || got[0].Topic != "t" || !errors.Is(got[0].Err, record.ErrInvalidRecord) {
				t.Fatalf("got %v", got)
			}
			remedy(c, b)
			time.Sleep(5 * cleanerInterval)
			if got := b.m.Uncleanable(); len(got) > 0 {
				t.Errorf("%s, but %v is still reported", name, got)
			}
		})
	}
}
