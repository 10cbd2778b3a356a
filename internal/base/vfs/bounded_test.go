package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// countingFS counts open files, and simulates a file descriptor limit.
type countingFS struct {
	FS
	open, most atomic.Int64
	limit      int64
}

func (c *countingFS) file(name string, open func(string) (File, error)) (File, error) {
	n := c.open.Add(1)
	if c.limit > 0 && n > c.limit {
		c.open.Add(-1)
		return nil, pathErr("open", name, syscall.EMFILE)
	}
	for old := c.most.Load(); n > old && !c.most.CompareAndSwap(old, n); old = c.most.Load() {
	}
	f, err := open(name)
	if err != nil {
		c.open.Add(-1)
		return nil, err
	}
	return &countedFile{f, c}, nil
}

func (c *countingFS) Create(name string) (File, error) { return c.file(name, c.FS.Create) }
func (c *countingFS) Open(name string) (File, error)   { return c.file(name, c.FS.Open) }
func (c *countingFS) OpenRW(name string) (File, error) { return c.file(name, c.FS.OpenRW) }

type countedFile struct {
	File
	c *countingFS
}

func (f *countedFile) Close() error {
	f.c.open.Add(-1)
	return f.File.Close()
}

// With more files than descriptors, concurrent callers read their own writes, the limit holds, and
// synced data survives a crash. This also holds if the process's real limit is below the configured
// one.
func TestBounded(t *testing.T) {
	for _, tc := range []struct {
		most  int
		limit int64
	}{{1, 0}, {2, 0}, {7, 0}, {50, 3}} {
		t.Run(fmt.Sprintf("%d of %d", tc.most, tc.limit), func(t *testing.T) {
			disk := NewMem(nil)
			c := &countingFS{FS: disk, limit: tc.limit}
			fsys := Bounded(c, tc.most)
			must(t, EnsureDir(fsys, "d"))
			const callers, each, steps = 8, 5, 600
			synced := make([][][]byte, callers)
			var wg sync.WaitGroup
			for n := range callers {
				files, content := make([]File, each), make([][]byte, each)
				synced[n] = make([][]byte, each)
				for i := range files {
					f, err := fsys.Create(fmt.Sprintf("d/%d-%d", n, i))
					must(t, err)
					files[i] = f
				}
				wg.Go(func() {
					rng := rand.New(rand.NewPCG(uint64(n), 1))
					for step := range steps {
						i := rng.IntN(each)
						f := files[i]
						switch rng.IntN(8) {
						case 0:
							if err := f.Sync(); err != nil {
								t.Error(err)
							}
							synced[n][i] = bytes.Clone(content[i])
						case 1, 2:
							p := fmt.Appendf(nil, "%d ", step)
							if _, err := f.WriteAt(p, int64(len(content[i]))); err != nil {
								t.Error(err)
							}
							content[i] = append(content[i], p...)
						case 3:
							if err := fsys.SyncDir("d"); err != nil {
								t.Error(err)
							}
						default:
							got := make([]byte, len(content[i])+1)
							if k, err := f.ReadAt(got, 0); err != io.EOF || !bytes.Equal(got[:k], content[i]) {
								t.Errorf("read %q, %v; wrote %q", got[:k], err, content[i])
							}
						}
					}
					for i, f := range files {
						if err := f.Close(); err != nil {
							t.Errorf("close %d: %v", i, err)
						}
						if _, err := f.ReadAt(make([]byte, 1), 0); err == nil {
							t.Error("reading a closed file succeeded")
						}
					}
				})
			}
			wg.Wait()
			if most := c.most.Load(); most > int64(tc.most) || c.open.Load() != 0 || fsys.(*bounded).used != 0 {
				t.Errorf("peak of %d open files, %d still open, %d slots in use", most, c.open.Load(), fsys.(*bounded).used)
			}
			must(t, disk.SyncDir("d"))
			after := disk.CrashClone(rand.New(rand.NewPCG(1, 1)), Crash{})
			for n := range synced {
				for i, want := range synced[n] {
					if got, err := ReadFile(after, fmt.Sprintf("d/%d-%d", n, i)); err != nil || !bytes.HasPrefix(got, want) {
						t.Errorf("synced %q, after a crash %q, %v", want, got, err)
					}
				}
			}
		})
	}
}

// A sync error during eviction is returned to the evicted file's user.
func TestBoundedReportsLostWrites(t *testing.T) {
	for name, notice := range map[string]func(File) error{
		"sync":     func(f File) error { return f.Sync() },
		"write":    func(f File) error { _, err := f.WriteAt([]byte("more"), 4); return err },
		"truncate": func(f File) error { return f.Truncate(0) },
		"close":    func(f File) error { return f.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			broken := true
			fsys := Bounded(WithFaults(NewMem(nil), func(op Op) error {
				if broken && op.Kind == OpSync {
					return unix.EIO
				}
				return nil
			}), 1)
			f, err := fsys.Create("f")
			must(t, err)
			_, err = f.WriteAt([]byte("text"), 0)
			must(t, err)
			write(t, fsys, "other", "", false)
			broken = false
			if err := notice(f); !errors.Is(err, unix.EIO) {
				t.Errorf("%v", err)
			}
		})
	}
}

func TestWrittenWithinKeepsEvictedFilesUntilTheyAreClosed(t *testing.T) {
	fsys := Bounded(NewMem(nil), 1)
	f, err := fsys.Create("f")
	must(t, err)
	_, err = f.WriteAt([]byte("text"), 0)
	must(t, err)
	write(t, fsys, "closed", "text", false) // evicts f
	if names := WrittenWithin(fsys, time.Hour); len(names) != 1 || names[0] != "f" {
		t.Errorf("got %q, want only f", names)
	}
	must(t, f.Close())
	if names := WrittenWithin(fsys, time.Hour); len(names) != 0 {
		t.Errorf("got %q after all files were closed", names)
	}
}
