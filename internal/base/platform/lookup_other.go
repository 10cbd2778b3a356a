//go:build !linux

package platform

import "errors"

// Lookup is not available outside Linux, where a stat has no effect on later writes.
func Lookup(string) (device, inode uint64, size int64, err error) {
	return 0, 0, 0, errors.ErrUnsupported
}
