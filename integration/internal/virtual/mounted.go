package virtual

import (
	"cmp"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// mounted is the real file system with in-memory disks mounted at some directories.
type mounted struct {
	disks *vfs.Mem
	dirs  []string
}

// mountPoint returns the one of dirs that holds the path, or "".
func mountPoint(dirs []string, path string) string {
	for _, dir := range dirs {
		if rest, ok := strings.CutPrefix(path, dir); ok && (rest == "" || rest[0] == filepath.Separator) {
			return dir
		}
	}
	return ""
}

func (m mounted) mountPoint(path string) string { return cmp.Or(mountPoint(m.dirs, path), "/") }

func (m mounted) IsReal(path string) bool { return mountPoint(m.dirs, path) == "" }

func (m mounted) at(path string) vfs.FS {
	if m.IsReal(path) {
		return vfs.OS()
	}
	return m.disks
}

func (m mounted) Create(name string) (vfs.File, error)      { return m.at(name).Create(name) }
func (m mounted) Open(name string) (vfs.File, error)        { return m.at(name).Open(name) }
func (m mounted) OpenRW(name string) (vfs.File, error)      { return m.at(name).OpenRW(name) }
func (m mounted) Remove(name string) error                  { return m.at(name).Remove(name) }
func (m mounted) MkdirAll(name string) error                { return m.at(name).MkdirAll(name) }
func (m mounted) ReadDir(name string) ([]string, error)     { return m.at(name).ReadDir(name) }
func (m mounted) Stat(name string) (vfs.Info, error)        { return m.at(name).Stat(name) }
func (m mounted) SetModTime(name string, t time.Time) error { return m.at(name).SetModTime(name, t) }
func (m mounted) SyncDir(name string) error                 { return m.at(name).SyncDir(name) }
func (m mounted) Lock(name string) (io.Closer, error)       { return m.at(name).Lock(name) }
func (m mounted) Volume(dir string) (vfs.Volume, error)     { return vfs.OpenVolume(m.at(dir), dir) }

func (m mounted) CreateNew(name string, perm fs.FileMode) (vfs.File, error) {
	return m.at(name).CreateNew(name, perm)
}

func (m mounted) Rename(from, to string) error {
	if m.mountPoint(from) != m.mountPoint(to) {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: syscall.EXDEV}
	}
	return m.at(from).Rename(from, to)
}
