package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func writeSnap(s *SnapshotStore, index, term uint64, body []byte) error {
	k, err := s.Create(1, index, term, servers("a", "b"), 1, nil)
	if err != nil {
		return err
	}
	for half := range 2 {
		if _, err := k.Write(body[half*len(body)/2 : (half+1)*len(body)/2]); err != nil {
			return errors.Join(err, k.Cancel())
		}
	}
	return k.Close()
}

func memSnaps(t *testing.T, fs vfs.FS) *SnapshotStore {
	t.Helper()
	s, err := bareSnapshots(fs, "/d")
	rafttest.Must(t, err)
	return s
}

func TestSnapshotRoundTrip(t *testing.T) {
	fs := vfs.NewMem(time.Now)
	s := memSnaps(t, fs)
	bodies := map[uint64][]byte{}
	for i := uint64(1); i <= 4; i++ {
		bodies[i] = bytes.Repeat([]byte{byte(i)}, int(10000*i))
		rafttest.Must(t, writeSnap(s, i*10, i, bodies[i]))
	}
	metas, err := s.List()
	rafttest.Must(t, err)
	if len(metas) != snapKeep || metas[0].Index != 40 || metas[1].Index != 30 {
		t.Fatalf("kept %v", metas)
	}
	meta, r, err := s.Open(metas[0].ID)
	rafttest.Must(t, err)
	got, err := io.ReadAll(r)
	rafttest.Must(t, errors.Join(err, r.Close()))
	if !bytes.Equal(got, bodies[4]) || meta.Size != int64(len(got)) || meta.Term != 4 || len(meta.Configuration.Servers) != 2 {
		t.Errorf("read %d bytes, meta %+v", len(got), meta)
	}
	// An unfinished snapshot is removed at the next open.
	k, err := s.Create(1, 50, 5, raft.Configuration{}, 1, nil)
	rafttest.Must(t, err)
	_, err = k.Write([]byte("half"))
	rafttest.Must(t, err)
	s = memSnaps(t, fs)
	names, err := fs.ReadDir(s.dir)
	rafttest.Must(t, err)
	if strings.Contains(strings.Join(names, " "), snapTmp) || len(names) != 2 {
		t.Errorf("files after reopening: %v", names)
	}
}

// Open detects a corrupt byte at any position, before it returns a reader.
func TestSnapshotCorruption(t *testing.T) {
	fs := vfs.NewMem(time.Now)
	s := memSnaps(t, fs)
	rafttest.Must(t, writeSnap(s, 10, 1, bytes.Repeat([]byte("body"), 500)))
	name := snapName(10, 1)
	whole, err := vfs.ReadFile(fs, filepath.Join(s.dir, name))
	rafttest.Must(t, err)
	for at := range whole {
		bad := bytes.Clone(whole)
		bad[at] ^= 0x40
		rafttest.Must(t, vfs.WriteFileAtomic(fs, filepath.Join(s.dir, name), bad))
		if _, _, err := s.Open(name); !errors.Is(err, ErrSnapshotCorrupt) {
			t.Fatalf("byte %d of %d: %v", at, len(whole), err)
		}
	}
	rafttest.Must(t, vfs.WriteFileAtomic(fs, filepath.Join(s.dir, name), whole[:len(snapMagic)]))
	if _, _, err := s.Open(name); !errors.Is(err, ErrSnapshotCorrupt) {
		t.Fatalf("zero header length and checksum: %v", err)
	}
	rafttest.Must(t, vfs.WriteFileAtomic(fs, filepath.Join(s.dir, name), whole[:len(whole)-1]))
	if _, _, err := s.Open(name); !errors.Is(err, ErrSnapshotCorrupt) {
		t.Fatalf("truncated snapshot: %v", err)
	}
	rafttest.Must(t, vfs.WriteFileAtomic(fs, filepath.Join(s.dir, name), whole[:len(whole)-1])) // Open has set it aside
	if metas, err := s.List(); err != nil || len(metas) != 0 {
		t.Fatalf("List returns a truncated snapshot: %v %v", metas, err)
	}
}

// A power cut at any operation of a sink leaves the older snapshot intact, and the newer one intact
// or absent.
func TestSnapshotPowerCut(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	old, body := []byte("the old state"), bytes.Repeat([]byte("the new state "), 3000)
	for _, keep := range []float64{0, 0.5, 1} {
		base := vfs.NewMem(time.Now)
		s := memSnaps(t, base)
		rafttest.Must(t, writeSnap(s, 10, 1, old))
		var clones []*vfs.Mem
		s.fs = vfs.WithFaults(base, func(vfs.Op) error {
			clones = append(clones, base.CrashClone(rng, vfs.Crash{Keep: keep, Torn: true}))
			return nil
		})
		rafttest.Must(t, writeSnap(s, 20, 2, body))
		clones = append(clones, base.CrashClone(rng, vfs.Crash{Keep: keep, Torn: true}))
		for i, m := range clones {
			ref, corrupt, err := memSnaps(t, m).newest()
			rafttest.Must(t, err)
			if len(corrupt) > 0 || ref.end != (EntryID{Index: 10, Term: 1}) && ref.end != (EntryID{Index: 20, Term: 2}) {
				t.Fatalf("keep %v, operation %d: %v, corrupt %v", keep, i, ref, corrupt)
			}
			if i == len(clones)-1 && ref.end != (EntryID{Index: 20, Term: 2}) {
				t.Fatalf("keep %v: the finished snapshot is lost", keep)
			}
		}
	}
}

// A fault of the disk at any operation is an error, and leaves the older snapshot the newest.
func TestSnapshotDiskFault(t *testing.T) {
	broken := errors.New("disk on fire")
	for fail := 0; ; fail++ {
		base := vfs.NewMem(time.Now)
		s := memSnaps(t, base)
		rafttest.Must(t, writeSnap(s, 10, 1, []byte("old")))
		n, finished := 0, false
		s.onStored = func(snapshotInfo, bool) error { finished = true; return nil }
		s.fs = vfs.WithFaults(base, func(op vfs.Op) error {
			if op.Kind == vfs.OpReadDir { // pruning may fail
				return nil
			}
			n++
			if n-1 == fail && !finished {
				return broken
			}
			return nil
		})
		err := writeSnap(s, 20, 2, []byte("new state"))
		if err == nil {
			if n <= fail || finished {
				return // every operation of the sink has failed once
			}
			t.Fatalf("operation %d failed without an error", fail)
		}
		if finished || !errors.Is(err, broken) {
			t.Fatalf("operation %d: finished %v, %v", fail, finished, err)
		}
		if _, _, err := memSnaps(t, base).newest(); err != nil {
			t.Fatal(err)
		}
	}
}

// A corrupt latest snapshot is set aside. That is a loss unless an older one and the log cover it.
func TestCorruptNewestSnapshot(t *testing.T) {
	damage := func(dir string, index, term uint64) {
		p := filepath.Join(dir, "snapshots", snapName(index, term))
		b, err := vfs.ReadFile(vfs.OS(), p)
		rafttest.Must(t, err)
		b[len(b)-1] ^= 1
		rafttest.Must(t, vfs.WriteFileAtomic(vfs.OS(), p, b))
	}
	conf := servers("F", "D", "L")
	for name, c := range map[string]struct {
		log  span
		lost bool
	}{"log reaches past it": {span{11, 40, 1}, false}, "log ends below it": {span{11, 15, 1}, true}, "log begins after the older one": {span{20, 40, 1}, true}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			seedSnapshot(t, dir, conf, 10, 1, body(span{2, 10, 1}))
			seedSnapshot(t, dir, conf, 20, 1, body(span{2, 20, 1}))
			seedWAL(t, dir, entries(conf, c.log)[1:])
			damage(dir, 20, 1)
			f := startFollower(t, followerOptions{kind: "ours", dir: dir, id: "F", lost: c.lost})
			if why := f.stores.State.Load().Lost; (why != "") != c.lost {
				t.Fatalf("lost: %q", why)
			}
			if ref, corrupt, err := f.stores.Snapshots.newest(); err != nil || len(corrupt) > 0 || ref.end.Index != 10 {
				t.Errorf("newest %v, corrupt %v, %v", ref, corrupt, err)
			}
		})
	}
}

// Feature level and cluster ID come from the header of the state.
func TestDescribeState(t *testing.T) {
	st := state.New()
	entry, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{{Version: 1, Body: &statepb.Command_Bootstrap{
		Bootstrap: &statepb.Bootstrap{ClusterId: "AAAAAAAAAAAAAAAAAAAAAA", Level: 1}}}}})
	rafttest.Must(t, err)
	st.Apply(7, 3, entry)
	var b bytes.Buffer
	_, err = st.Snapshot().WriteTo(&b)
	rafttest.Must(t, err)
	level, cluster, err := DescribeState(bytes.NewReader(b.Bytes()))
	if err != nil || level != 1 || cluster != "AAAAAAAAAAAAAAAAAAAAAA" {
		t.Errorf("level %d, cluster %q, %v", level, cluster, err)
	}
	for n := range 20 {
		if _, _, err := DescribeState(bytes.NewReader(b.Bytes()[:n])); err == nil {
			t.Errorf("a header truncated to %d bytes was accepted", n)
		}
	}
}

func TestDescribeStateRejectsMalformedHeaders(t *testing.T) {
	const levelAsBytes, clusterAsNumber, otherField = 2<<3 | 2, 3 << 3, 9 << 3
	for name, c := range map[string]struct {
		header []byte
		fails  bool
	}{
		"a level of another type is ignored":      {[]byte{levelAsBytes, 1, 0}, false},
		"a cluster ID of another type is ignored": {[]byte{clusterAsNumber, 1, otherField, 0}, false},
		"truncated field":                         {[]byte{levelAsBytes, 5}, true},
		"oversized":                               {bytes.Repeat([]byte{otherField, 0}, snapBlock), true},
	} {
		body := append(binary.AppendUvarint([]byte("magic\n"), uint64(len(c.header))), c.header...)
		level, cluster, err := DescribeState(bytes.NewReader(body))
		if (err != nil) != c.fails || level != 0 || cluster != "" {
			t.Errorf("%s: level %d, cluster %q, %v", name, level, cluster, err)
		}
	}
}

// Setting such a snapshot aside would lose state that a newer build can read.
func TestSnapshotOfANewerFormatIsNotCorrupt(t *testing.T) {
	for _, header := range []string{`{"format":2}`, `{"format":1,"compression":"zstd"}`} {
		fs := vfs.NewMem(nil)
		s := memSnaps(t, fs)
		rafttest.Must(t, writeSnap(s, 10, 1, nil))
		rafttest.Must(t, vfs.WriteFileAtomic(fs, s.Path(EntryID{Index: 20, Term: 1}), frameSnapHeader([]byte(header))))
		_, corrupt, err := s.newest()
		if err == nil || errors.Is(err, ErrSnapshotCorrupt) {
			t.Errorf("%s: corrupt %v, %v", header, corrupt, err)
		}
	}
}

func TestListSkipsASnapshotThatWasJustPruned(t *testing.T) {
	fs := vfs.NewMem(nil)
	s := memSnaps(t, fs)
	rafttest.Must(t, errors.Join(writeSnap(s, 10, 1, nil), writeSnap(s, 20, 1, nil)))
	s.fs = vfs.WithFaults(fs, func(op vfs.Op) error {
		if op.Kind == vfs.OpOpen && filepath.Base(op.Name) == snapName(10, 1) {
			return fs.Remove(op.Name)
		}
		return nil
	})
	metas, err := s.List()
	if err != nil || len(metas) != 1 {
		t.Errorf("List returned %v, %v", metas, err)
	}
}

func TestCancelAfterCloseKeepsTheSnapshot(t *testing.T) {
	s := memSnaps(t, vfs.NewMem(nil))
	k, err := s.Create(1, 10, 1, servers("a"), 1, nil)
	rafttest.Must(t, err)
	rafttest.Must(t, errors.Join(k.Close(), k.Cancel(), k.Close()))
	_, err = OpenSnapshotFile(s.fs, s.Path(EntryID{Index: 10, Term: 1}))
	rafttest.Must(t, err)
}

func TestSnapshotHeaderDoesNotOverwriteTheBody(t *testing.T) {
	s := memSnaps(t, vfs.NewMem(nil))
	s.opts.Describe = func(io.Reader) (uint32, string, error) { return 1, strings.Repeat("c", snapBlock), nil }
	err := writeSnap(s, 10, 1, []byte("state"))
	if err == nil {
		t.Error("a header larger than its space was written")
	}
}

func TestSnapshotWithUnsyncedNameStopsTheNode(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	d.failing(vfs.OpSyncDir, "snapshots", func() error { return writeSnap(s.Snapshots, 9, 1, nil) })
	if d.fatal == nil || s.Log.Snapshot().Index != 0 {
		t.Errorf("fatal error %v, latest snapshot %v", d.fatal, s.Log.Snapshot())
	}
}

func TestReceivedSnapshotMustEndBeyondTheAppliedIndex(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	d.applied = 9
	err := d.receive(s, 9, 1)
	if !errors.Is(err, errSnapshotStale) {
		t.Errorf("a snapshot at the applied index: %v", err)
	}
	rafttest.Must(t, d.receive(s, 10, 1))
}

func TestCorruptSnapshotIsSetAsideAndReplaced(t *testing.T) {
	fs := vfs.NewMem(nil)
	s := memSnaps(t, fs)
	replaced := false
	s.opts.OnCorruptSnapshot = func() { replaced = true }
	path := s.Path(EntryID{Index: 10, Term: 1})
	rafttest.Must(t, vfs.WriteFileAtomic(fs, path, []byte("corrupt")))
	_, _, err := s.Open(filepath.Base(path))
	if !errors.Is(err, ErrSnapshotCorrupt) || !replaced {
		t.Errorf("Open returned %v; a new snapshot was requested: %t", err, replaced)
	}
	_, err = afterPowerCut(fs).Stat(path + setAsideSuffix)
	rafttest.Must(t, err)
}

func TestNewestSnapshotHasTheHighestIndexAndThenTerm(t *testing.T) {
	s := memSnaps(t, vfs.NewMem(nil))
	rafttest.Must(t, errors.Join(writeSnap(s, 20, 10, nil), writeSnap(s, 19, 11, nil), writeSnap(s, 20, 9, nil)))
	names, err := s.names()
	if want := []string{snapName(20, 10), snapName(20, 9)}; err != nil || !slices.Equal(names, want) {
		t.Errorf("kept %v, %v; want %v", names, err, want)
	}
}

func TestSnapshotWithAnotherMagicOrLengthIsCorrupt(t *testing.T) {
	for name, change := range map[string]func([]byte) []byte{
		"another magic":      func(b []byte) []byte { return append([]byte("X"), b[1:]...) },
		"an empty header":    func(b []byte) []byte { return b[:len(snapMagic)] },
		"a byte after it":    func(b []byte) []byte { return append(b, 0) },
		"a byte in the body": func(b []byte) []byte { return append(b[:len(b)-1], 'X') },
	} {
		s := memSnaps(t, vfs.NewMem(nil))
		rafttest.Must(t, writeSnap(s, 10, 1, []byte("state")))
		path := s.Path(EntryID{Index: 10, Term: 1})
		intact, err := vfs.ReadFile(s.fs, path)
		rafttest.Must(t, errors.Join(err, vfs.WriteFileAtomic(s.fs, path, change(intact))))
		_, err = OpenSnapshotFile(s.fs, path)
		if !errors.Is(err, ErrSnapshotCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Otherwise Raft would continue from the older snapshot, or the newer one would be set aside.
func TestUnreadableSnapshotIsNeitherSkippedNorCorrupt(t *testing.T) {
	mem := vfs.NewMem(nil)
	s := memSnaps(t, mem)
	rafttest.Must(t, errors.Join(writeSnap(s, 10, 1, nil), writeSnap(s, 20, 1, []byte("state"))))
	for name, read := range map[string]func() error{
		"List":   func() error { _, err := s.List(); return err },
		"Open":   func() error { _, _, err := s.Open(snapName(20, 1)); return err },
		"newest": func() error { _, _, err := s.newest(); return err },
	} {
		for step, injected := 1, true; injected; step++ {
			operations := 0
			s.fs = vfs.WithFaults(mem, func(vfs.Op) error {
				operations++
				if operations == step {
					return syscall.ENOMEM
				}
				return nil
			})
			err := read()
			injected = operations >= step
			if injected != errors.Is(err, syscall.ENOMEM) || errors.Is(err, ErrSnapshotCorrupt) {
				t.Errorf("%s, step %d: %v", name, step, err)
			}
		}
	}
}

func TestSnapshotThatCannotBeDescribedIsNotStored(t *testing.T) {
	s := memSnaps(t, vfs.NewMem(nil))
	s.opts.Describe = DescribeState
	err := writeSnap(s, 10, 1, []byte("no header"))
	names, readErr := s.fs.ReadDir(s.dir)
	if err == nil || readErr != nil || len(names) > 0 {
		t.Errorf("Close returned %v, and left %v, %v", err, names, readErr)
	}
}

// The kernel reports a failed sync only once, so the one in Close would succeed.
func TestFailedSyncWithinASnapshotFailsIt(t *testing.T) {
	fs, broken := failingSyncs(vfs.NewMem(nil), snapTmp)
	s := memSnaps(t, fs)
	stopped := make(chan struct{})
	close(stopped)
	s.opts.Stopped = stopped
	k, err := s.Create(1, 10, 1, servers("a"), 1, nil)
	rafttest.Must(t, err)
	broken.Store(true)
	_, err = k.Write(make([]byte, snapSyncEvery))
	if !errors.Is(err, syscall.EIO) {
		t.Errorf("Write returned %v, want the disk's error", err)
	}
}

func TestExportedSnapshotIsValid(t *testing.T) {
	s := memSnaps(t, vfs.NewMem(nil))
	rafttest.Must(t, writeSnap(s, 10, 1, []byte("state")))
	f, err := OpenSnapshotFile(s.fs, s.Path(EntryID{Index: 10, Term: 1}))
	rafttest.Must(t, err)
	for want, export := range map[string]func(io.Writer) error{
		"state":        f.Export,
		"another body": func(w io.Writer) error { return f.ExportWithBody(w, fixedBody("another body")) },
	} {
		var exported bytes.Buffer
		rafttest.Must(t, export(&exported))
		rafttest.Must(t, vfs.WriteFileAtomic(s.fs, "/backup", exported.Bytes()))
		backup, err := OpenSnapshotFile(s.fs, "/backup")
		rafttest.Must(t, err)
		got, err := io.ReadAll(backup)
		if err != nil || string(got) != want || len(backup.Servers()) != 2 {
			t.Errorf("read %q, %v, and the servers %v; want %q", got, err, backup.Servers(), want)
		}
		_, closed := io.Pipe()
		rafttest.Must(t, closed.Close())
		err = export(closed)
		if !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("the export of %q to a closed pipe returned %v", want, err)
		}
	}
}

// fixedBody writes the same bytes at each call.
type fixedBody string

func (b fixedBody) WriteTo(w io.Writer) (int64, error) {
	return strings.NewReader(string(b)).WriteTo(w)
}
