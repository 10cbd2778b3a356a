package vfs

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func put(t *testing.T, f File, text string, at int) {
	t.Helper()
	_, err := f.WriteAt([]byte(text), int64(at))
	must(t, err)
}

func content(t *testing.T, fsys FS, name string) string {
	t.Helper()
	got, err := ReadFile(fsys, name)
	must(t, err)
	return string(got)
}

func TestBufferedWritesAreReadableAndFlushed(t *testing.T) {
	for how, end := range map[string]func(FS){
		"the volume is synced": func(fsys FS) {
			v, err := OpenVolume(fsys, ".")
			must(t, err)
			must(t, v.Sync())
		},
		"a lock is released": func(fsys FS) {
			lock, err := fsys.Lock("lock")
			must(t, err)
			must(t, lock.Close())
		},
	} {
		const want = "syncNOT yet"
		lost := 0
		for seed := range uint64(20) {
			disk := NewMem(nil)
			fsys := WithHeldWrites(disk, rand.New(rand.NewPCG(seed, 0)))
			f, err := fsys.Create("x")
			must(t, err)
			put(t, f, "synced", 0)
			must(t, f.Sync())
			put(t, f, "NOT", 4)
			put(t, f, " yet", 7)
			must(t, f.Close())
			must(t, fsys.Rename("x", "y"))
			if info, err := fsys.Stat("y"); err != nil || info.Size != int64(len(want)) || content(t, fsys, "y") != want {
				t.Errorf("the process reads %q, with a size of %d, %v", content(t, fsys, "y"), info.Size, err)
			}
			if content(t, disk, "y") == "synced" {
				lost++
			}
			if end(fsys); content(t, disk, "y") != want {
				t.Errorf("when %s, the disk has %q", how, content(t, disk, "y"))
			}
		}
		if lost == 0 {
			t.Error("the writes were never buffered, so a kill could not lose them")
		}
	}
}

// The underlying disk's content in the middle of a sync is what a kill would leave.
func TestKillInASyncTearsWrites(t *testing.T) {
	const synced, at, end = 3*pageSize + 100, 2*pageSize + 700, 5*pageSize + 9
	old, want := strings.Repeat("o", synced), strings.Repeat("o", at)+strings.Repeat("n", end-at)
	var short, holes, torn int
	for seed := range uint64(50) {
		disk, inSync := NewMem(nil), func() {}
		write(t, disk, "x", old, true)
		fsys := WithHeldWrites(WithFaults(disk, func(op Op) error {
			if op.Kind == OpSync {
				inSync()
			}
			return nil
		}), rand.New(rand.NewPCG(seed, 0)))
		f, err := fsys.OpenRW("x")
		must(t, err)
		put(t, f, want[at:], at)
		var left string
		inSync = func() {
			left = content(t, disk, "x")
			if content(t, fsys, "x") != want {
				t.Errorf("seed %d: the torn write is visible to the running process", seed)
			}
			put(t, f, "later", end)
		}
		if seed%2 == 0 {
			must(t, f.Sync())
		} else {
			v, err := OpenVolume(fsys, ".")
			must(t, err)
			must(t, v.Sync())
		}
		if content(t, disk, "x") != want {
			t.Errorf("seed %d: the sync did not persist exactly the preceding writes", seed)
		}
		if len(left) < synced || len(left) > end {
			t.Fatalf("seed %d: %d bytes are left", seed, len(left))
		}
		before, tears := old+strings.Repeat("\x00", end-synced), 0
		for i := range len(left) {
			switch {
			case left[i] != want[i] && left[i] != before[i]:
				t.Fatalf("seed %d: byte %d is neither old nor new", seed, i)
			case i <= at || left[i] == left[i-1] || i == synced && left[i-1] == 'o':
			case left[i] == 'n' && i%512 != 0:
				t.Fatalf("seed %d: new bytes begin at %d, within a unit", seed, i)
			case left[i] == 'n':
				holes++
			case i%512 != 0:
				tears++
			}
		}
		torn += tears
		if tears > 1 {
			t.Errorf("seed %d: %d units are torn", seed, tears)
		}
		if len(left) < end {
			short++
		}
	}
	if min(short, holes, torn) < 16 {
		t.Errorf("%d files are short, with %d holes and %d torn units", short, holes, torn)
	}
}

// A power loss can restore a file that was unlinked during a sync. It must have the synced data.
func TestVolumeSyncCoversUnlinkedFile(t *testing.T) {
	for how, lose := range map[string]func(FS) error{
		"removed":  func(fsys FS) error { return fsys.Remove("x") },
		"replaced": func(fsys FS) error { return fsys.Rename("y", "x") },
	} {
		want, disk := strings.Repeat("synced", pageSize), NewMem(nil)
		write(t, disk, "y", "", true)
		var fsys FS
		fsys = WithHeldWrites(WithFaults(disk, func(op Op) error {
			if op.Kind == OpSync {
				return lose(fsys)
			}
			return nil
		}), rand.New(rand.NewPCG(1, 0)))
		write(t, fsys, "x", want, false)
		f, err := disk.Open("x")
		must(t, err)
		v, err := OpenVolume(fsys, ".")
		must(t, err)
		must(t, v.Sync())
		got := make([]byte, len(want))
		if _, err := f.ReadAt(got, 0); err != nil || string(got) != want {
			t.Errorf("a file that was %s during the sync lacks bytes: %v", how, err)
		}
	}
}
