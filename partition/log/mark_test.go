package log

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// A file system sync makes a log durable up to its Mark, unless the log was truncated since.
func TestMark(t *testing.T) {
	fs := vfs.NewMem(nil)
	volume, err := vfs.OpenVolume(vfs.Bounded(fs, 4), "/")
	must(t, err)
	var logs []*Log
	var marks []Mark
	for i := range 6 {
		l, _, err := Open(fs, fmt.Sprintf("/log%d", i), Config{SegmentBytes: 1000}, now)
		must(t, err)
		for range i {
			appendN(t, l, 3, 0)
		}
		logs, marks = append(logs, l), append(marks, l.Mark())
	}
	must(t, volume.Sync())
	appendN(t, logs[3], 1, 0) // after the mark: not synced
	_, err = logs[5].TruncateTo(6)
	must(t, err)
	for i, l := range logs {
		if ok := l.SyncedTo(marks[i]); ok != (i != 5) {
			t.Errorf("log %d: %v", i, ok)
		}
	}
	if end := logs[3].SyncedEnd(); end != 9 {
		t.Errorf("log 3 is synced to %d, not 9", end)
	}
	after := fs.CrashClone(rand.New(rand.NewPCG(1, 2)), vfs.Crash{})
	for i, l := range logs {
		again, _, err := Open(after, fmt.Sprintf("/log%d", i), Config{}, now)
		must(t, err)
		if want := id.Offset([]int{0, 3, 6, 9, 12, 6}[i]); l.SyncedEnd() != want || again.LogEnd() != want {
			t.Errorf("log %d was synced to %d and ends at %d after a crash, not %d", i, l.SyncedEnd(), again.LogEnd(), want)
		}
	}
}

func TestVolumeSyncDoesNotCountForAFailedOrBusyLog(t *testing.T) {
	f := newFixture(t, 1)
	f.durability.mu.Lock()
	wantEqual(t, "during another sync", f.SyncedTo(f.Mark()), false)
	f.durability.mu.Unlock()
	f.failSync()
	wantEqual(t, "after a failed sync", f.SyncedTo(f.Mark()), false)
	wantEqual(t, "synced end", f.SyncedEnd(), 1)
}

func TestLogWithoutAJournalNeedsItsOwnSync(t *testing.T) {
	wantEqual(t, "journaled", newFixture(t, 1).Journaled(), false)
}

func TestVolumeSyncDoesNotCountForASegmentOnAnotherFileSystem(t *testing.T) {
	disk := newTestDisk()
	j := startJournal(t, segmentsElsewhere{disk})
	defer j.Close()
	l, _ := open(t, j, Config{})
	appendN(t, l, 1, 0)
	wantEqual(t, "synced by the volume", l.SyncedTo(l.Mark()), false)
	must(t, errors.Join(l.Close(), disk.Remove(checkpointPath)))

	synced := false
	disk.once(vfs.OpSync, logSuffix, func() { synced = true })
	open(t, j, Config{Synced: true, DurableTo: 1})
	wantEqual(t, "Open syncs the segment itself", synced, true)
}

// segmentsElsewhere reports another device for segments, as a symbolic link to a log's directory would.
type segmentsElsewhere struct{ vfs.FS }

func (s segmentsElsewhere) Create(name string) (vfs.File, error) { return elsewhere(s.FS.Create(name)) }

func (s segmentsElsewhere) OpenRW(name string) (vfs.File, error) { return elsewhere(s.FS.OpenRW(name)) }

func (s segmentsElsewhere) Stat(name string) (vfs.Info, error) {
	info, err := s.FS.Stat(name)
	if strings.HasSuffix(name, logSuffix) {
		info.ID.Device++
	}
	return info, err
}

func (s segmentsElsewhere) Lookup(name string) (vfs.Entry, error) { return vfs.EntryOf(s.Stat(name)) }

func elsewhere(f vfs.File, err error) (vfs.File, error) {
	if err != nil || !strings.HasSuffix(f.Name(), logSuffix) {
		return f, err
	}
	return fileElsewhere{f}, nil
}

type fileElsewhere struct{ vfs.File }

func (f fileElsewhere) Identify() (vfs.FileID, error) {
	file, err := vfs.Identify(f.File)
	file.Device++
	return file, err
}
