package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func batchOf(t *testing.T, value string) string {
	batch, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Value: []byte(value)}})
	must(t, err)
	return string(batch)
}

// The journal has one batch, and the replay finds something in its place.
func TestReplayOverwritesAnythingButAnIntactBatch(t *testing.T) {
	first, journaled, other := batchOf(t, "first"), batchOf(t, "journaled"), batchOf(t, "different")
	journaled = journaled[:12] + "\x00\x00\x00\x07" + journaled[16:] // the leader epoch
	corrupt := other[:len(other)-2] + "??"
	tooShort := make([]byte, record.HeaderSize-1)
	binary.BigEndian.PutUint32(tooShort[8:], uint32(len(tooShort)-record.PrefixSize))
	for _, c := range []struct {
		name            string
		before, found   string // the bytes below the journaled batch, and those in its place
		wantOverwritten bool
	}{
		{"an intact batch", "", other, false},
		{"an intact batch after another", first, other, false},
		{"the same batch", first, journaled, true},
		{"the same batch, torn outside its checksum", first, journaled[:12] + "\x00\x00\x00\x00" + journaled[16:], true},
		{"a batch with a wrong checksum", first, corrupt, true},
		{"a torn batch", first, other[:len(other)-1], true},
		{"garbage directly after an intact batch", first, "garbage", true},
		{"zeros", first, string(make([]byte, len(other))), true},
		{"bytes after a header with an impossible length", string(tooShort), other, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDisk(t)
			f := d.create(0)
			d.commit(f, c.before)
			must(t, d.Rotate())
			d.commit(f, journaled)
			d = d.cutPower()
			d.overwrite(pathOf(0), int64(len(c.before)), c.found)
			want, wantSaved := c.found, 1
			if c.wantOverwritten {
				want, wantSaved = journaled, 0
			}
			wantContent(t, d.replay(), 0, c.before+want)
			if saved := d.count(unappliedPrefix); saved != wantSaved {
				t.Errorf("%d runs were saved, want %d", saved, wantSaved)
			}
		})
	}
}

// A full copy-on-write file system refuses overwrites. The replay of a killed process finds the entry in the
// page cache, and may skip the write only if the disk has it too.
func TestReplaySkipsARefusedWriteOnlyIfTheDiskHasTheEntry(t *testing.T) {
	for _, c := range []struct {
		name         string
		data         string
		writeErr     error // if not ENOSPC
		lostPage     bool  // an earlier sync failed, and left the page clean
		failingSyncs int
		failingRead  int // counted from 1
		wantApplied  bool
	}{
		{name: "the page can be synced", data: "entry", wantApplied: true},
		{name: "the disk is not full, but broken", data: "entry", writeErr: syscall.EIO},
		{name: "an earlier sync lost the page", data: "entry", lostPage: true},
		{name: "the sync fails", data: "entry", failingSyncs: 1},
		{name: "the page cannot be read back", data: "\x00\x00", failingRead: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDisk(t)
			f := d.create(0)
			d.commit(f, c.data)
			if c.lostPage {
				d.failSegment(f)
			}
			d = attach(t, d.mem)
			syncs, reads := 0, 0
			d.setHook(func(op vfs.Op) error {
				if op.Name != pathOf(0) {
					return nil
				}
				switch op.Kind {
				case vfs.OpWriteAt:
					return cmp.Or(c.writeErr, error(syscall.ENOSPC))
				case vfs.OpSync:
					syncs++
					if syncs <= c.failingSyncs {
						return syscall.EIO
					}
				case vfs.OpReadAt:
					reads++
					if reads == c.failingRead {
						return syscall.ENXIO // after EIO, the read would be repeated
					}
				}
				return nil
			})
			if applied := d.replay().count("journal") == 0; applied != c.wantApplied {
				t.Errorf("the journal was removed: %t, want %t", applied, c.wantApplied)
			}
			wantContent(t, d.cutPower().replay(), 0, c.data)
		})
	}
}

func TestReplayKeepsTheJournalAfterAnyErrorOfASegment(t *testing.T) {
	for _, kind := range []vfs.OpKind{vfs.OpOpenRW, vfs.OpSize, vfs.OpReadAt, vfs.OpWriteAt, vfs.OpSync, vfs.OpClose} {
		d := withOnlyCopy(t)
		d.overwrite(pathOf(0), 0, "only")
		d.fail(pathOf(0), syscall.ENXIO, kind)
		_, statErr := d.replay().Stat(pathOf(0))
		_, openErr := d.Open(pathOf(0))
		if !errors.Is(statErr, syscall.ENXIO) || !errors.Is(openErr, syscall.ENXIO) {
			t.Errorf("%v: Stat returned %v and Open %v, want the disk's error", kind, statErr, openErr)
		}
		wantContent(t, d.cutPower().replay(), 0, "only copy")
	}
}

// The failed handle is still open, so its pages may not be evicted, and a read says nothing about the disk.
func TestRestoreOfAnOpenSegmentSkipsNoRefusedWrite(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "entry")
	d.failSegment(f)
	d.overwrite(pathOf(0), 0, "entry")
	d.fail(pathOf(0), syscall.ENOSPC, vfs.OpWriteAt)
	err := d.Stop()
	if !errors.Is(err, syscall.ENOSPC) || d.count("journal") != 2 {
		t.Errorf("Stop returned %v, and left %d journal files", err, d.count("journal"))
	}
}

func TestReplayLeavesNoHole(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "ab")
	must(t, d.Rotate())
	d.commit(f, "c")
	d = d.cutPower()
	must(t, vfs.WriteFileAtomic(d.mem, pathOf(0), []byte("a")))
	wantContent(t, d.replay(), 0, "a")
	if !d.Unapplied.Has(filepath.Dir(pathOf(0))) {
		t.Error("the entry was not saved")
	}
}
