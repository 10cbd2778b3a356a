package vfs

import (
	"errors"
	"io"
	"math"
	"os"
)

// Loan lends a file to a library that needs a file of the operating system, for example to map it.
// The real file system lends the file itself. Any other lends a scratch copy, and takes the changes
// back in Sync. The copy has no name, so it disappears when the library closes it.
//
// A Loan is not safe for concurrent use.
type Loan struct {
	fs      FS
	name    string
	header  int
	scratch *os.File // nil if the library has the file itself
}

// Lend prepares a loan of the named file. The library commits a change by writing to the first
// header bytes, after it has synced the rest.
func Lend(fsys FS, name string, header int) *Loan {
	return &Loan{fs: fsys, name: name, header: header}
}

// IsReal reports whether the operating system knows a file under the same name.
func IsReal(fsys FS, name string) bool {
	r, ok := fsys.(realPaths)
	return ok && r.IsReal(name)
}

func (osFS) IsReal(string) bool             { return true }
func (t trackedFS) IsReal(name string) bool { return IsReal(t.inner, name) }
func (h *heldFS) IsReal(name string) bool   { return IsReal(h.FS, name) }
func (f *faultFS) IsReal(name string) bool  { return IsReal(f.FS, name) }

// OpenFile replaces os.OpenFile in the library, which must close the result. Call it once.
func (l *Loan) OpenFile(_ string, flag int, mode os.FileMode) (*os.File, error) {
	if IsReal(l.fs, l.name) {
		return os.OpenFile(l.name, flag, mode)
	}
	content, err := ReadFile(l.fs, l.name)
	if errors.Is(err, ErrNotExist) && flag&os.O_CREATE != 0 {
		var f File
		if f, err = l.fs.CreateNew(l.name, mode); err == nil {
			err = f.Close()
		}
	}
	if err != nil {
		return nil, err
	}
	scratch, err := os.CreateTemp("", "barnabas-loan-")
	if err != nil {
		return nil, err
	}
	_, err = scratch.WriteAt(content, 0)
	if err = errors.Join(err, os.Remove(scratch.Name())); err != nil {
		return nil, errors.Join(err, scratch.Close())
	}
	l.scratch = scratch
	return scratch, nil
}

// Sync runs a synced write by the library, which must leave the file open. The change is durable
// when Sync returns nil. Stall detection and injected faults treat it as a sync.
func (l *Loan) Sync(write func() error) error {
	if IsReal(l.fs, l.name) {
		return SyncExternal(l.fs, l.name, write)
	}
	if err := write(); err != nil {
		return err
	}
	content, err := io.ReadAll(io.NewSectionReader(l.scratch, 0, math.MaxInt64))
	if err != nil {
		return err
	}
	f, err := l.fs.OpenRW(l.name)
	if err != nil {
		return err
	}
	header := min(l.header, len(content))
	if err = writeSynced(f, content[header:], int64(header)); err == nil {
		err = writeSynced(f, content[:header], 0)
	}
	return errors.Join(err, f.Close())
}

func writeSynced(f File, data []byte, off int64) error {
	if _, err := f.WriteAt(data, off); err != nil {
		return err
	}
	return f.Sync()
}
