package journal_test

import (
	"errors"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestSendfileRefusesRecordsInTheWriteCache(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	root := t.TempDir()
	dir := filepath.Join(root, "t-0")
	j := journal.New(vfs.OS(), root, slog.New(slog.DiscardHandler), func() bool { return false })
	defer j.Close()
	must(errors.Join(j.Replay(), j.Start(4<<20)))
	l, _, err := log.Open(j, dir, log.Config{SegmentBytes: 4 << 20}, 1)
	must(err)
	defer func() { must(l.Close()) }()
	produce := func() {
		batch, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Value: make([]byte, 70<<10)}})
		must(err)
		_, err = l.AppendAsLeader(batch, 0, 1)
		must(err)
	}
	usesSendfile := func(upTo id.Offset) bool {
		s := l.Stretch(log.Fetch{MaxBytes: 1 << 20, UpTo: upTo})
		if s != nil {
			s.Close()
		}
		return s != nil
	}
	for range 8 { // so that the first record is no longer among the recent ones in memory
		produce()
	}
	j.UseCache()
	produce()
	if !usesSendfile(8) {
		t.Error("sendfile is not used for the records in the file")
	}
	if usesSendfile(9) {
		t.Error("sendfile would read past the end of the file")
	}
}
