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

// JournalSuffix makes the name of a struck process's journal from that of its orders (internal/strike).
const JournalSuffix = ".journal"

// WithNameJournal is the machine's file system, with a note in dir of each change of a name until it is synced. When the process is dead,
// LoseNames undoes them. dir must be empty or missing, and on the same file system as the names.
//
// A note is written before its change, so a kill may come at any moment.
//
// The paths in the notes must stay true, so some changes count as synced though they are not. A move to another directory is synced at once,
// with all changes before it. When a directory is renamed or removed, the changes in it are synced.
func WithNameJournal(dir string) FS { return &journalFS{dir: dir} }

type journalFS struct {
	osFS
	dir string

	mu      sync.Mutex // held from a note until its change is made
	next    int
	pending []change // oldest first
}

// change is a note. A rename has both names.
type change struct {
	Number     int
	Made, Gone string
	Dir        bool // what is gone is a directory
	Saved      bool // a file was removed or replaced, and has a link beside the note
}

const noteSuffix = ".note"

func (c change) note(dir string) string { return c.link(dir) + noteSuffix }
func (c change) link(dir string) string { return filepath.Join(dir, fmt.Sprintf("%012d", c.Number)) }

// name is the one under which a file may be lost.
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

// absolute gives all spellings of a path one name.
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

// doLocked makes a change with a note before it.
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
		text, _ := json.Marshal(c) // of plain fields
		err = os.WriteFile(c.note(j.dir), text, 0o640)
	}
	if err == nil {
		err = do()
	}
	if err != nil {
		_ = j.forget(c) // a note of what has not happened undoes nothing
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

// settleLocked makes changes durable. The oldest is first, since a later one may build on it.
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

// sync makes those changes durable that were made before it began.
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
	return j.osFS.MkdirAll(name) // which says if a file is in the way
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

// LoseNames does to names what a power cut does, by the journal that a dead process has left in dir. Each change stays with the chance keep,
// and with it the earlier ones of its names. It returns those that it has undone, newest first, and removes the journal.
func LoseNames(dir string, rng *rand.Rand, keep float64) (undone []string, err error) {
	files, err := osFS{}.ReadDir(dir)
	if err != nil && !errors.Is(err, ErrNotExist) {
		return nil, err
	}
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
			continue // the kill came while it was written
		}
		if stays[c.Made] || stays[c.Gone] || rng.Float64() < keep {
			stays[c.Made], stays[c.Gone] = true, true
			delete(stays, "")
			continue
		}
		if err := c.undo(dir); err != nil && !errors.Is(err, ErrNotExist) { // what was removed without this package stays so
			return undone, fmt.Errorf("undo %v: %w", c, err)
		}
		undone = append(undone, c.String())
	}
	return undone, os.RemoveAll(dir)
}

// undo takes back a change whose names no later one has touched. The kill may have come between the note and the change.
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
