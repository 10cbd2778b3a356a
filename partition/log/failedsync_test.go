package log

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// failingSyncs fails the syncs of files with a suffix while *broken is set.
func failingSyncs(mem *vfs.Mem, suffix string, broken *bool) vfs.FS {
	return vfs.WithFaults(mem, func(op vfs.Op) error {
		if *broken && op.Kind == vfs.OpSync && strings.HasSuffix(op.Name, suffix) {
			return syscall.EIO
		}
		return nil
	})
}

// Whichever way a log is reopened after a failed sync, what it then reports as synced is on disk.
func TestReopenedLogIsDurableAfterFailedSync(t *testing.T) {
	for i := range 8 {
		described, volumeSynced, full := i&1 > 0, i&2 > 0, i&4 > 0
		t.Run(fmt.Sprintf("described=%t,volumeSynced=%t,full=%t", described, volumeSynced, full), func(t *testing.T) {
			mem, broken := vfs.NewMem(nil), false
			fsys := failingSyncs(mem, logSuffix, &broken)
			l, _ := open(t, fsys, Config{})
			commitBatches(t, l, 3, "before")
			var err error
			if described {
				closing := CloseAll(fsys, "data")
				must(t, errors.Join(closing.Close(l), closing.End()))
				l, _, err = openAgain(fsys, "data/t-0", Config{})
				must(t, err)
			}
			appendN(t, l, 500, 0)
			broken = true
			if _, err := l.Sync(); err == nil {
				t.Fatal("the sync succeeded")
			}
			broken = false
			if full {
				fsys = vfs.WithFaults(mem, func(op vfs.Op) error {
					return map[vfs.OpKind]error{vfs.OpWriteAt: syscall.ENOSPC}[op.Kind]
				})
			}
			l, _, err = openAgain(fsys, "data/t-0", Config{DurableTo: 3, Synced: volumeSynced})
			must(t, err)
			end, err := l.Sync()
			must(t, err)
			after, _ := open(t, mem.CrashClone(newRand(1), vfs.Crash{}), Config{})
			if end < 3 || after.LogEnd() != end {
				t.Errorf("synced up to %d, but the disk has %d records", end, after.LogEnd())
			}
		})
	}
}

func TestRollFilesAreDurableAfterFailedSync(t *testing.T) {
	for _, suffix := range []string{indexSuffix, timeIndexSuffix, txnIndexSuffix} {
		mem, broken := vfs.NewMem(nil), false
		cfg := Config{SegmentBytes: 1000, IndexIntervalBytes: 100, BackgroundRolls: true}
		l, _ := open(t, failingSyncs(mem, suffix, &broken), cfg)
		l.rolls.manual = true
		_, err := l.AppendAsLeader(txnBatch(t, 1, 0, 0, 1), 0, now)
		must(t, err)
		_, err = l.AppendMarker(marker(1, 0, false), 0, now)
		must(t, err)
		commitBatches(t, l, 15, "rolls")
		broken = true
		if l.Close() == nil {
			t.Fatalf("%s: the roll succeeded", suffix)
		}
		open(t, mem, cfg)
		cached, err := vfs.ReadFile(mem, segmentPath(l.files.dir, 0, suffix))
		must(t, err)
		durable, err := vfs.ReadFile(mem.CrashClone(newRand(1), vfs.Crash{}), segmentPath(l.files.dir, 0, suffix))
		if err != nil || len(cached) == 0 || !bytes.Equal(cached, durable) {
			t.Errorf("%s: the disk has %x, %v; want %x", suffix, durable, err, cached)
		}
	}
}

func TestFailedPatchDoesNotHideCorruption(t *testing.T) {
	mem, broken := vfs.NewMem(nil), false
	l, _ := open(t, failingSyncs(mem, logSuffix, &broken), Config{})
	commitBatches(t, l, 3, "x")
	must(t, l.Roll(now))
	intact := bytes.Join(asBytes(readAll(t, l)), nil)
	flip(t, mem, segmentPath(l.files.dir, 0, logSuffix), record.HeaderSize+5)
	broken = true
	if _, err := l.Repairer().Patch(0, intact); !errors.Is(err, ErrFailed) {
		t.Fatal(err)
	}
	l, _ = open(t, mem, Config{})
	if n, err := l.Repairer().Patch(0, intact); n == 0 || err != nil {
		t.Errorf("the second repair wrote %d bytes, %v", n, err)
	}
}
