//go:build !linux

package platform

import (
	"errors"
	"os"
	"syscall"
)

// Duplicate is unsupported outside Linux, so records are sent by read and write.
func Duplicate(*os.File) (int, error) { return -1, errors.ErrUnsupported }

// CloseDuplicate closes what Duplicate returned.
func CloseDuplicate(int) {}

// SendFile is unsupported outside Linux.
func SendFile(syscall.RawConn, int, int64, int) (int, error) { return 0, errors.ErrUnsupported }

// InMemory is always false outside Linux.
func InMemory(int, int64, int64) bool { return false }

// SyncsVolume says whether SyncVolume works.
func SyncsVolume(string) bool { return false }

// SyncVolume is unsupported outside Linux.
func SyncVolume(*os.File) error { return errors.ErrUnsupported }

// Evict does nothing outside Linux.
func Evict(int, int64) {}

// Fallbacks is empty outside Linux, where no optional system call is used.
func Fallbacks() []Fallback { return nil }
