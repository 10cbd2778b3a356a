package vfs

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// JournalSuffix is appended to the path of the control file of internal/base/faultinject to name the journal
// directory.
const JournalSuffix = ".journal"

// WithNameJournal returns the OS file system with an undo journal of unsynced creates, removes and
// renames. After the process dies, LoseNames rolls them back. dir must be empty or missing, and on
// the same file system as the data.
//
// Each record (a .note file) is written before its operation, so the process may be killed at any
// time.
//
// To keep the recorded paths valid, some operations count as synced early. A move between
// directories makes itself and all earlier operations durable. Renaming or removing a directory
// does so for the operations inside it.
// CreateNew, Link, Mkdir and RemoveDir are not journaled.
func WithNameJournal(dir string) FS { return &journalFS{dir: dir} }

type journalFS struct {
	osFS
	dir string

	mu      sync.Mutex // held from writing a record until its operation completes
	next    int
	pending []change // oldest first
}

// change is a journal record. Made is the created path and Gone the removed one; a rename has both.
type change struct {
	Number     int
	Made, Gone string
	Dir        bool // Gone is a directory
	Saved      bool // the removed or replaced file has a hard link in the journal
}

const noteSuffix = ".note"

func (c change) note(dir string) string { return c.link(dir) + noteSuffix }
func (c change) link(dir string) string { return filepath.Join(dir, fmt.Sprintf("%012d", c.Number)) }

// name returns the path whose existing file the operation may unlink.
func (c change) name() string { return cmp.Or(c.Made, c.Gone) }

func (c change) String() string {
	switch {
	case c.Gone == "":
		return "create " + c.Made
	case c.Made == "":
		return "remove " + c.Gone
	}
	return "rename " + c.Gone + " " + c.Made
}

// absolute normalizes a path so that it can be compared.
func absolute(name string) string {
	if abs, err := filepath.Abs(name); err == nil {
		return abs
	}
	return name
}

func missing(name string) bool {
	_, err := os.Lstat(name)
	return errors.Is(err, ErrNotExist)
}

// doLocked journals c and then runs do.
func (j *journalFS) doLocked(c change, do func() error) error {
	c.Number = j.next
	j.next++
	if info, err := os.Lstat(c.Gone); err == nil && info.IsDir() {
		c.Dir = true
		if err := j.settleLocked(func(p change) bool { return strings.HasPrefix(p.name(), c.Gone+string(filepath.Separator)) }); err != nil {
			return err
		}
	}
	err := os.MkdirAll(j.dir, 0o750)
	if info, none := os.Lstat(c.name()); err == nil && none == nil && !info.IsDir() {
		c.Saved, err = true, os.Link(c.name(), c.link(j.dir))
	}
	if err == nil {
		text, _ := json.Marshal(c) // plain fields always marshal
		err = os.WriteFile(c.note(j.dir), text, 0o640)
	}
	if err == nil {
		err = do()
	}
	if err != nil {
		_ = j.forget(c) // a leftover record of a failed operation is harmless
		return err
	}
	j.pending = append(j.pending, c)
	return nil
}

func (j *journalFS) forget(c change) error {
	err := os.Remove(c.note(j.dir))
	if err == nil && c.Saved {
		err = os.Remove(c.link(j.dir))
	}
	return err
}

// settleLocked makes matching operations durable by deleting their records. It goes oldest first,
// since later ones may depend on earlier ones.
func (j *journalFS) settleLocked(which func(change) bool) (err error) {
	j.pending = slices.DeleteFunc(j.pending, func(c change) bool {
		if err != nil || !which(c) {
			return false
		}
		err = j.forget(c)
		return err == nil
	})
	return err
}

// sync runs do, then settles the matching operations that preceded it.
func (j *journalFS) sync(do func() error, which func(change) bool) error {
	j.mu.Lock()
	began := j.next
	j.mu.Unlock()
	if err := do(); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.settleLocked(func(c change) bool { return c.Number < began && which(c) })
}

func anyChange(change) bool { return true }

func (j *journalFS) Create(name string) (f File, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !missing(name) {
		return j.osFS.Create(name)
	}
	err = j.doLocked(change{Made: absolute(name)}, func() error { f, err = j.osFS.Create(name); return err })
	return f, err
}

func (j *journalFS) MkdirAll(name string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	var levels []string
	for dir := absolute(name); missing(dir); dir = filepath.Dir(dir) {
		levels = append(levels, dir)
	}
	for _, dir := range slices.Backward(levels) {
		if err := j.doLocked(change{Made: dir}, func() error { return j.osFS.MkdirAll(dir) }); err != nil {
			return err
		}
	}
	return j.osFS.MkdirAll(name) // fails if a file is in the way
}

func (j *journalFS) Remove(name string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if missing(name) {
		return j.osFS.Remove(name)
	}
	return j.doLocked(change{Gone: absolute(name)}, func() error { return j.osFS.Remove(name) })
}

func (j *journalFS) Rename(oldname, newname string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	c := change{Made: absolute(newname), Gone: absolute(oldname)}
	if missing(oldname) {
		return j.osFS.Rename(oldname, newname)
	}
	if filepath.Dir(c.Made) == filepath.Dir(c.Gone) {
		return j.doLocked(c, func() error { return j.osFS.Rename(oldname, newname) })
	}
	if err := j.settleLocked(anyChange); err != nil {
		return err
	}
	return j.osFS.Rename(oldname, newname)
}

func (j *journalFS) SyncDir(name string) error {
	dir := absolute(name)
	return j.sync(func() error { return j.osFS.SyncDir(name) }, func(c change) bool { return filepath.Dir(c.name()) == dir })
}

func (j *journalFS) Volume(dir string) (Volume, error) {
	v, err := j.osFS.Volume(dir)
	if err != nil {
		return nil, err
	}
	return journalVolume{v, j}, nil
}

type journalVolume struct {
	Volume
	fs *journalFS
}

func (v journalVolume) Sync() error { return v.fs.sync(v.Volume.Sync, anyChange) }

// LoseNames simulates the effect of a power loss on directory entries, using a dead process's
// journal in dir. Each operation survives with probability keep, along with all earlier ones on its
// paths. It returns the undone operations, newest first, and removes the journal.
func LoseNames(dir string, rng *rand.Rand, keep float64) (undone []string, err error) {
	files, err := osFS{}.ReadDir(dir)
	if err != nil && !errors.Is(err, ErrNotExist) {
		return nil, err
	}
	// stays holds the paths of the later operations that survive. Records are visited newest first.
	stays := map[string]bool{}
	for _, file := range slices.Backward(files) {
		if !strings.HasSuffix(file, noteSuffix) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, file))
		if err != nil {
			return undone, err
		}
		var c change
		if json.Unmarshal(text, &c) != nil {
			continue // torn record
		}
		if stays[c.Made] || stays[c.Gone] || rng.Float64() < keep {
			stays[c.Made], stays[c.Gone] = true, true
			delete(stays, "")
			continue
		}
		if err := c.undo(dir); err != nil && !errors.Is(err, ErrNotExist) { // the path may have been removed outside this package
			return undone, fmt.Errorf("undo %v: %w", c, err)
		}
		undone = append(undone, c.String())
	}
	return undone, os.RemoveAll(dir)
}

// undo reverts c, which must be the latest remaining operation on its paths. It tolerates a record
// whose operation never ran.
func (c change) undo(dir string) (err error) {
	switch {
	case c.Gone == "":
		return os.RemoveAll(c.Made)
	case !missing(c.Gone):
		return nil
	case c.Made != "":
		err = os.Rename(c.Made, c.Gone)
	case c.Dir:
		err = os.Mkdir(c.Gone, 0o750)
	}
	if err == nil && c.Saved {
		err = os.Rename(c.link(dir), c.name())
	}
	return err
}
