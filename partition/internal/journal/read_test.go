package journal

import (
	"encoding/binary"
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func journalPath(i int) string { return filepath.Join(root, fileNames[i]) }

// The frames have valid checksums. Run 1 is that of partition 0, and ends at position 4.
func TestMalformedEntriesAreReportedAndNotApplied(t *testing.T) {
	const segment = "t-0/0.log"
	whole := appendEntry(nil, 1, segment, 4, true, []byte("more"))
	for name, entries := range map[string][]byte{
		"a number is cut off":            {0x80},
		"the data is cut off":            whole[:len(whole)-1],
		"the data is missing":            whole[:len(whole)-len("more")],
		"a newer run is cut off":         appendEntry(nil, 2, segment, 4, true, []byte("more"))[:len(whole)-1],
		"the path is longer than all":    {kindAppend, 1, 100, 4, 1, 'x'},
		"the position is negative":       appendEntry(nil, 1, segment, -1, true, []byte("more")),
		"the path leaves the directory":  appendEntry(nil, 2, "../data/"+segment, 4, true, []byte("more")),
		"an entry follows a corrupt one": append(appendEntry(nil, 1, segment, -1, true, nil), whole...),
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t)
			d.commit(d.create(0), "good")
			d.mu.Lock()
			d.open.bytes = append(d.open.bytes, entries...)
			err := d.commitLocked(d.open.number)
			d.mu.Unlock()
			must(t, err)
			d = d.cutPower().replay()
			wantContent(t, d, 0, "good")
			if !d.FoundCorruption() || d.count(setAsideSuffix) == 0 {
				t.Errorf("reported: %t, with %d files set aside", d.FoundCorruption(), d.count(setAsideSuffix))
			}
		})
	}
}

func TestFrameWithAnImpossibleLengthIsSkipped(t *testing.T) {
	for _, length := range []uint32{0, headerSize - 1, 1 << 31} {
		d := newDisk(t)
		d.commit(d.create(0), "lost")
		d.commit(d.create(1), "kept")
		d = d.cutPower()
		d.overwrite(journalPath(0), firstFrame+4, string(binary.BigEndian.AppendUint32(nil, length)))
		wantContent(t, d.replay(), 1, "kept")
		if !d.FoundCorruption() {
			t.Errorf("a length of %d was not reported", length)
		}
	}
}

// A frame without entries has the size and the checksum of a file header.
func TestMisplacedFrameIsNotTakenForAHeader(t *testing.T) {
	d := withOnlyCopy(t)
	empty := make([]byte, headerSize)
	header{word: headerSize, number: 99, salt: 7}.put(empty)
	d.overwrite(journalPath(0), 0, string(empty))
	wantContent(t, d.replay(), 0, "only copy")
}

func TestFileWithoutAHeaderIsCorruptOnlyIfItHadFrames(t *testing.T) {
	for _, c := range []struct {
		files []int // only file 0 has frames
		want  bool
	}{{[]int{0}, true}, {[]int{1}, false}, {[]int{0, 1}, true}} {
		d := withOnlyCopy(t)
		for _, i := range c.files {
			d.overwrite(journalPath(i), 0, string(make([]byte, firstFrame)))
		}
		if got := d.replay().FoundCorruption(); got != c.want {
			t.Errorf("files %v have no header: corrupt is %t", c.files, got)
		}
	}
}

func TestNewerRunReplacesOneWhoseRevocationsAreCorrupt(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "truncated") // block 2; its revocations are 3 and 4
	must(t, errors.Join(f.Truncate(0), f.Sync()))
	d.commit(f, "new")
	d = d.cutPower()
	d.overwrite(journalPath(0), 3*blockSize, string(make([]byte, 2*blockSize)))
	wantContent(t, d.replay(), 0, "new")
}

// The file has records that look like frame headers, an intact stale frame, and then a valid one. The search
// reaches the last only if it has not spent a checksum on the stale one.
func TestSearchSpendsBoundedWorkOnStaleFrames(t *testing.T) {
	const claimed, salt = 4 << 20, 1
	for _, c := range []struct {
		name        string
		lookalikes  int
		stale       header
		wantVisited bool
	}{
		{"one lookalike", 1, header{word: blockSize}, false},
		{"too many lookalikes", maxProbed / claimed, header{word: blockSize}, true},
		{"an implausible number", 0, header{word: blockSize, number: maxStaleNumber}, true},
		{"an implausible length", 0, header{word: maxStaleFrame + blockSize}, true},
	} {
		data := make([]byte, staleDistance+max(claimed, c.stale.word)+1<<20)
		at := firstFrame + staleDistance
		for range c.lookalikes {
			header{word: claimed}.put(data[at:][:headerSize])
			at += blockSize
		}
		c.stale.put(data[at:][:c.stale.word])
		header{word: headerSize, salt: salt}.put(data[at+int(c.stale.word):][:headerSize])
		mem := vfs.NewMem(nil)
		must(t, vfs.WriteTail(mem, "/file", 0, data))
		f, err := openFile("/file", mem.Open)
		must(t, err)
		f.salt = salt
		visited := false
		must(t, f.eachFrame(firstFrame, int64(len(data)), func(int64, []byte) { visited = true }))
		if visited != c.wantVisited {
			t.Errorf("%s: the search continued: %t", c.name, visited)
		}
	}
}

// A failed sync leaves a page in the cache that is not on the disk. The next process reads it, and the kernel
// may drop it before it is rewritten. Either way, what was loaded must be what the disk has.
func TestLoadedJournalIsTheOneOnDisk(t *testing.T) {
	for name, failingWrite := range map[string]func(*disk, vfs.File) bool{
		"frame":  func(d *disk, f vfs.File) bool { return appendTo(f, "b") == nil && !d.Commit() },
		"header": func(d *disk, _ vfs.File) bool { return d.Rotate() != nil },
	} {
		for _, dropped := range []bool{false, true} {
			d := newDisk(t)
			f := d.create(0)
			d.commit(f, "a")
			d.fail(fileNames[0], syscall.EIO, vfs.OpSync)
			if !failingWrite(d, f) {
				t.Fatalf("%s: the write did not fail", name)
			}
			d = attach(t, d.mem)
			cached, err := d.mem.Open(journalPath(0))
			must(t, err)
			d.setHook(func(op vfs.Op) error {
				rewriteBegins := op.Kind == vfs.OpReadAt && op.Name == journalPath(0) && op.Len == firstFrame
				if dropped && rewriteBegins {
					vfs.Evict(cached)
				}
				return nil
			})
			loaded, err := d.loadDurably()
			must(t, err)
			stored, err := load(root, fileNames[:], d.cutPower().mem.Open)
			must(t, err)
			if loaded.lastFrame != stored.lastFrame {
				t.Errorf("%s, dropped %t: loaded %d frames, but the disk has %d",
					name, dropped, loaded.lastFrame, stored.lastFrame)
			}
		}
	}
}

func TestJournalThatBecomesCorruptAfterItWasLoadedIsSetAside(t *testing.T) {
	d := withOnlyCopy(t)
	d.fail(pathOf(0), syscall.ENOSPC, vfs.OpWriteAt)
	d.replay().setHook(nil)
	d.overwrite(journalPath(0), firstFrame+9, "\xff")
	must(t, d.Stop())
	if d.count(setAsideSuffix) == 0 {
		t.Error("the journal was deleted")
	}
}

// A frame is missing at the end of the older file, where it leaves no hole.
func TestGapBetweenTheFilesIsCorruption(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	d.commit(d.create(1), "lost")
	_, err := d.switchFiles()
	must(t, err)
	d.commit(f, "b")
	d = d.cutPower()
	d.overwrite(journalPath(0), firstFrame+blockSize, string(make([]byte, blockSize)))
	wantContent(t, d.replay(), 0, "ab")
	if !d.FoundCorruption() {
		t.Error("the gap was not reported")
	}
}

func TestReplayFailsUnlessWhatItLoadedIsDurable(t *testing.T) {
	for name, fails := range map[string]func(vfs.Op) bool{
		"list the directory": func(op vfs.Op) bool { return op.Kind == vfs.OpReadDir },
		"rewrite the header": func(op vfs.Op) bool { return op.Kind == vfs.OpWriteAt && isJournal(op) && op.Off == 0 },
		"rewrite the frame":  func(op vfs.Op) bool { return op.Kind == vfs.OpWriteAt && op.Off == firstFrame },
		"sync":               func(op vfs.Op) bool { return op.Kind == vfs.OpSync && isJournal(op) },
	} {
		d := withOnlyCopy(t)
		d.setHook(func(op vfs.Op) error {
			if fails(op) {
				return syscall.EIO
			}
			return nil
		})
		err := d.Replay()
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("%s: Replay returned %v, want the disk's error", name, err)
		}
	}
}

func TestCorruptCopyOfTheHeaderIsIgnored(t *testing.T) {
	for _, at := range []int64{0, blockSize} {
		d := withOnlyCopy(t)
		d.overwrite(journalPath(0), at+8, "\xff"+string(make([]byte, 15))) // a higher generation, and another salt
		wantContent(t, d.replay(), 0, "only copy")
	}
}

// A rotation has written only one copy of the header. The first frame of the other file is not number 1.
func TestNewerCopyOfTheHeaderEmptiesTheFile(t *testing.T) {
	for _, at := range []int64{0, blockSize} {
		d := newDisk(t)
		d.commit(d.create(0), "flushed")
		old, err := vfs.ReadFile(d.mem, journalPath(0))
		must(t, errors.Join(err, d.Rotate()))
		d.commit(d.create(1), "journaled")
		d.overwrite(journalPath(0), at, string(old[:headerSize]))
		stored, err := load(root, fileNames[:], d.mem.Open)
		must(t, err)
		if len(stored.runs) != 1 || stored.corrupt {
			t.Errorf("the older copy is at %d: %d runs, corrupt: %t", at, len(stored.runs), stored.corrupt)
		}
	}
}

// A lost write leaves a frame of the previous generation among the present ones.
func TestFramesAfterALostWriteAreApplied(t *testing.T) {
	d := newDisk(t)
	d.commit(d.create(0), "lost")
	d.commit(d.create(1), "kept")
	stale := make([]byte, headerSize)
	header{word: headerSize, number: 1, salt: d.active.salt + 1}.put(stale)
	d = d.cutPower()
	d.overwrite(journalPath(0), firstFrame, string(stale))
	wantContent(t, d.replay(), 1, "kept")
	if !d.FoundCorruption() {
		t.Error("the lost write was not reported")
	}
}
