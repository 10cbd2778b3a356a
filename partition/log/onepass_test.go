package log

import (
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// countReads adds up the bytes that are read from files with a suffix.
func countReads(fsys vfs.FS, suffix string, bytes *int64) vfs.FS {
	return vfs.WithFaults(fsys, func(op vfs.Op) error {
		if op.Kind == vfs.OpReadAt && filepath.Ext(op.Name) == suffix {
			*bytes += int64(op.Len)
		}
		return nil
	})
}

// appendTransactions appends and syncs transactions of one batch each, and aborts some.
func appendTransactions(t *testing.T, l *Log, n, batchBytes int, epoch id.LeaderEpoch) {
	t.Helper()
	for i := range n {
		producer := int64(l.LogEnd() % 3)
		producerEpoch := int16(l.LogEnd())
		_, err := l.AppendAsLeader(batchAt(t, 1, batchBytes, "v", now+int64(l.LogEnd()), func(h *record.BatchHeader) {
			h.ProducerID, h.ProducerEpoch, h.BaseSequence = producer, producerEpoch, 0
			h.Transactional = true
		}), epoch, now)
		must(t, err)
		_, err = l.AppendMarker(marker(producer, producerEpoch, i%7 > 0), epoch, now)
		must(t, err)
	}
	_, err := l.Sync()
	must(t, err)
}

func TestRecoveryReadsTheLogOnce(t *testing.T) {
	for name, c := range map[string]struct {
		batches, batchBytes int
		segmentBytes        int64
		synced, holes       bool
	}{
		"synced":           {batches: 200, batchBytes: 4000, synced: true},
		"unsynced":         {batches: 200, batchBytes: 4000},
		"large batches":    {batches: 5, batchBytes: 600_000},
		"compacted":        {batches: 200, batchBytes: 4000, synced: true, holes: true},
		"unfinished rolls": {batches: 200, batchBytes: 4000, synced: true, segmentBytes: 300_000},
	} {
		disk := vfs.NewMem(nil)
		cfg := Config{TopicID: id.TopicID{1}, SegmentBytes: c.segmentBytes, BackgroundRolls: true}
		l, _ := open(t, disk, cfg)
		l.rolls.manual = true
		if c.holes {
			must(t, l.compaction.noteCompacted(0, 0))
		}
		appendTransactions(t, l, c.batches, c.batchBytes, 1)
		if c.synced {
			cfg.DurableTo = l.LogEnd()
		}
		appendTransactions(t, l, 1, 10, 2)
		want := derivedState(t, l)
		for range 2 { // the second start relies on what the first has written
			var read int64
			after, _ := open(t, countReads(disk, logSuffix, &read), cfg)
			if read > l.Size()*11/10 {
				t.Errorf("%s: read %d bytes of a log of %d", name, read, l.Size())
			}
			if got := derivedState(t, after); got != want {
				t.Errorf("%s: recovered %s, want %s", name, got, want)
			}
		}
	}
}
