package log

import (
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func TestSearchByTimeReadsOneTimeIndex(t *testing.T) {
	reads := 0
	l, _ := open(t, vfs.WithFaults(vfs.NewMem(nil), func(op vfs.Op) error {
		if op.Kind == vfs.OpReadAt && filepath.Ext(op.Name) == timeIndexSuffix {
			reads++
		}
		return nil
	}), Config{SegmentBytes: 100})
	for i := range int64(20) {
		_, err := l.AppendAsLeader(batchAt(t, 1, 10, "v", now+i, nil), 0, now)
		must(t, err)
	}
	found, _, err := l.TimeIndex().OffsetForTime(now + 15)
	if err != nil || found.Offset != 15 || reads != 1 {
		t.Errorf("found offset %d with %d reads of time indexes: %v", found.Offset, reads, err)
	}
}
