//go:build linux || darwin

package platform

import (
	"io/fs"
	"syscall"
)

// HardLinked reports whether a regular file has more than one name.
func HardLinked(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && info.Mode().IsRegular() && stat.Nlink > 1
}
