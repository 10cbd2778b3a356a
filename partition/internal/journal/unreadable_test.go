package journal

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// withThreeFrames returns a crashed disk whose journal has partition p in block 2 and 3, 4 and 5, or 6 and 7.
func withThreeFrames(t *testing.T) (d *disk, content string) {
	d = newDisk(t)
	content = strings.Repeat("x", blockSize)
	for p := range 3 {
		d.commit(d.create(p), content)
	}
	return d.cutPower(), content
}

func TestUnreadableBlockOfTheJournalIsCorruptionIfReplicated(t *testing.T) {
	crashed, content := withThreeFrames(t)
	for block := range 8 {
		d := crashed.cutPower()
		d.Replicated = func(string) bool { return true }
		must(t, d.mem.SetUnreadable(journalPath(0), int64(block)*blockSize, true))
		d.replay()
		for p := range 3 {
			if p != block/2-1 {
				wantContent(t, d, p, content)
			}
		}
		hidesFrame := block >= 2
		if kept := d.count("damaged") > 0; kept != hidesFrame || d.FoundCorruption() != hidesFrame {
			t.Errorf("block %d: kept %t, corrupt %t", block, kept, d.FoundCorruption())
		}
	}
}

func TestOnlyCopyWaitsForABlockThatMayHideItsEntries(t *testing.T) {
	crashed, content := withThreeFrames(t)
	crashed.overwrite(journalPath(0), 10*blockSize, "stale")
	only := filepath.Dir(pathOf(2))
	for _, c := range []struct {
		blocks []int64
		waits  bool
	}{{[]int64{0}, false}, {[]int64{1}, false}, {[]int64{0, 1}, true}, {[]int64{2}, true}, {[]int64{6}, true}, {[]int64{7}, true}, {[]int64{9}, false}} {
		d := crashed.cutPower()
		d.Replicated = func(name string) bool { return name != "t-2" }
		for _, block := range c.blocks {
			must(t, d.mem.SetUnreadable(journalPath(0), block*blockSize, true))
		}
		d = d.replay().cutPower().replay()
		err := d.Held.Apply(only)
		if c.waits {
			held := vfs.AsUnreadable(err)
			if held == nil || !strings.Contains(err.Error(), fmt.Sprintf("seek=%d ", c.blocks[0])) {
				t.Fatalf("blocks %v: %v", c.blocks, err)
			}
			for _, block := range c.blocks {
				must(t, d.mem.SetUnreadable(held.Path, block*blockSize, false))
			}
			err = d.Held.Apply(only)
		}
		must(t, err)
		d = d.cutPower().replay()
		wantContent(t, d, 2, content)
		if names, err := d.ReadDir(only); len(names) != 1 {
			t.Errorf("blocks %v: the directory has %v, %v", c.blocks, names, err)
		}
	}
}

func TestHoldSurvivesAPowerCutAtAnyMoment(t *testing.T) {
	d, content := withThreeFrames(t)
	only := filepath.Dir(pathOf(1))
	replicated := func(name string) bool { return name != "t-1" }
	d.Replicated = replicated
	must(t, d.mem.SetUnreadable(journalPath(0), 4*blockSize, true))
	d.cutPowerAtEachOperation(func(after *disk) {
		after.Replicated = replicated
		held := vfs.AsUnreadable(after.replay().Held.Apply(only))
		if held == nil {
			t.Fatal("the partition does not wait")
		}
		must(t, errors.Join(after.mem.SetUnreadable(held.Path, held.Position, false), after.Held.Apply(only)))
		wantContent(t, after, 1, content)
		wantContent(t, after, 2, content)
	})
	d.replay()
}

func TestHoldEndsOnceTheBlockIsGivenUp(t *testing.T) {
	for name, giveUp := range map[string]func(*disk, *vfs.UnreadableError){
		"by the operator": func(d *disk, b *vfs.UnreadableError) {
			d.overwrite(b.Path, b.Position, string(make([]byte, blockSize)))
		},
		"for another replica": func(d *disk, _ *vfs.UnreadableError) { d.Replicated = func(string) bool { return true } },
	} {
		t.Run(name, func(t *testing.T) {
			d, content := withThreeFrames(t)
			only := filepath.Dir(pathOf(2))
			d.Replicated = func(name string) bool { return name != "t-2" }
			must(t, d.mem.SetUnreadable(journalPath(0), 4*blockSize, true))
			giveUp(d, vfs.AsUnreadable(d.replay().Held.Apply(only)))
			must(t, d.Held.ApplyAll())
			wantContent(t, d, 2, content)
		})
	}
}

func TestReplayWithoutMetadataSkipsNoFrame(t *testing.T) {
	d, _ := withThreeFrames(t)
	must(t, d.mem.SetUnreadable(journalPath(0), 6*blockSize, true))
	_, overlayErr := Overlay(d.mem).Open(pathOf(0))
	if err := d.Replay(); vfs.AsUnreadable(err) == nil || vfs.AsUnreadable(overlayErr) == nil {
		t.Errorf("Replay: %v; Overlay: %v", err, overlayErr)
	}
}

func TestBlockThatFailsAfterTheFirstPassIsNotSkipped(t *testing.T) {
	d, content := withThreeFrames(t)
	d.once(vfs.OpSync, journalPath(0), func() { must(t, d.mem.SetUnreadable(journalPath(0), 2*blockSize, true)) })
	err := d.Replay()
	if vfs.AsUnreadable(err) == nil {
		t.Fatal(err)
	}
	must(t, d.mem.SetUnreadable(journalPath(0), 2*blockSize, false))
	wantContent(t, d.replay(), 0, content)
}

func TestReplayOverwritesAnUnreadableBlockOfASegment(t *testing.T) {
	for name, c := range map[string]struct {
		synced     string // before the journal's entry
		replicated bool
		want       string // empty: the segment stays offline
		lacksEntry bool   // the segment ends before it
	}{
		"the journal has all of it":      {want: "entry"},
		"another replica has it":         {synced: "old", replicated: true, want: "\x00\x00\x00entry"},
		"it is the only copy":            {synced: "old"},
		"an append with another replica": {synced: "old", lacksEntry: true, replicated: true, want: "\x00\x00\x00entry"},
		"an append to the only copy":     {synced: "old", lacksEntry: true},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t)
			f := d.create(0)
			d.commit(f, c.synced)
			must(t, d.Rotate())
			d.commit(f, "entry")
			d = d.cutPower()
			if !c.lacksEntry {
				d.overwrite(pathOf(0), int64(len(c.synced)), "en")
			}
			d.Replicated = func(name string) bool { return c.replicated && name == "t-0" }
			must(t, d.mem.SetUnreadable(pathOf(0), 0, true))
			_, err := d.replay().Stat(pathOf(0))
			if c.want != "" {
				wantContent(t, d, 0, c.want)
				return
			}
			if !strings.Contains(fmt.Sprint(err), "seek=0 ") {
				t.Fatal(err)
			}
			must(t, d.mem.SetUnreadable(pathOf(0), 0, false))
			wantContent(t, d, 0, "oldentry")
		})
	}
}

func TestFailedAppendBlamesOnlyTheBlockInWhichItBegins(t *testing.T) {
	d := newDisk(t)
	d.commit(d.create(0), strings.Repeat("x", blockSize))
	must(t, d.Rotate())
	must(t, d.mem.SetUnreadable(pathOf(0), 0, true))
	f, err := d.mem.OpenRW(pathOf(0))
	must(t, err)
	for _, c := range []struct {
		position int64
		cause    error
		blames   bool
	}{{blockSize - 1, syscall.EIO, true}, {blockSize, syscall.EIO, false}, {blockSize - 1, syscall.EROFS, false}} {
		err := overwrite(unwritable{f, c.cause}, c.position, nil, []byte("entry"), true)
		if !errors.Is(err, c.cause) || (vfs.AsUnreadable(err) != nil) != c.blames {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

type unwritable struct {
	vfs.File
	cause error
}

func (f unwritable) WriteAt([]byte, int64) (int, error) { return 0, f.cause }
