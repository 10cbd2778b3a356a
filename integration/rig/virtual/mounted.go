package virtual

import (
	"cmp"
	"path/filepath"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// mounted is the real file system with in-memory disks mounted at some directories.
type mounted struct {
	vfs.FS
	dirs []string
}

func mount(disks *vfs.Mem, dirs []string) mounted {
	all := vfs.OS()
	for _, dir := range dirs {
		all = vfs.WithMount(all, dir, disks)
	}
	return mounted{all, dirs}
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
