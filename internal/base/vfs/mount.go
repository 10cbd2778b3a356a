package vfs

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// WithMount returns base with another file system at dir, such as a network share that several
// machines mount. Paths are passed on unchanged, so dir must exist in mounted.
func WithMount(base FS, dir string, mounted FS) FS {
	return &mountFS{base: base, mounted: mounted, dir: filepath.Clean(dir)}
}

type mountFS struct {
	base, mounted FS
	dir           string
}

func (m *mountFS) isMounted(name string) bool {
	rest, ok := strings.CutPrefix(filepath.Clean(name), m.dir)
	return ok && (rest == "" || rest[0] == filepath.Separator)
}

func (m *mountFS) at(name string) FS {
	if m.isMounted(name) {
		return m.mounted
	}
	return m.base
}

func (m *mountFS) Create(name string) (File, error)          { return m.at(name).Create(name) }
func (m *mountFS) Open(name string) (File, error)            { return m.at(name).Open(name) }
func (m *mountFS) OpenRW(name string) (File, error)          { return m.at(name).OpenRW(name) }
func (m *mountFS) Remove(name string) error                  { return m.at(name).Remove(name) }
func (m *mountFS) RemoveDir(name string) error               { return m.at(name).RemoveDir(name) }
func (m *mountFS) Mkdir(name string, perm fs.FileMode) error { return m.at(name).Mkdir(name, perm) }
func (m *mountFS) MkdirAll(name string) error                { return m.at(name).MkdirAll(name) }
func (m *mountFS) ReadDir(name string) ([]string, error)     { return m.at(name).ReadDir(name) }
func (m *mountFS) Stat(name string) (Info, error)            { return m.at(name).Stat(name) }
func (m *mountFS) Lookup(name string) (Entry, error)         { return m.at(name).Lookup(name) }
func (m *mountFS) SetModTime(name string, t time.Time) error { return m.at(name).SetModTime(name, t) }
func (m *mountFS) SyncDir(name string) error                 { return m.at(name).SyncDir(name) }
func (m *mountFS) Lock(name string) (io.Closer, error)       { return m.at(name).Lock(name) }
func (m *mountFS) Volume(dir string) (Volume, error)         { return OpenVolume(m.at(dir), dir) }

func (m *mountFS) CreateNew(name string, perm fs.FileMode) (File, error) {
	return m.at(name).CreateNew(name, perm)
}

func (m *mountFS) Rename(oldname, newname string) error {
	if m.isMounted(oldname) != m.isMounted(newname) {
		return &os.LinkError{Op: "rename", Old: oldname, New: newname, Err: syscall.EXDEV}
	}
	return m.at(oldname).Rename(oldname, newname)
}

func (m *mountFS) Link(oldname, newname string) error {
	if m.isMounted(oldname) != m.isMounted(newname) {
		return &os.LinkError{Op: "link", Old: oldname, New: newname, Err: syscall.EXDEV}
	}
	return m.at(oldname).Link(oldname, newname)
}
