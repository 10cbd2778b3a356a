//go:build !linux

package platform

import (
	"errors"
	"os"
	"syscall"
)

// Duplicate is of Linux only: records are read and written elsewhere.
func Duplicate(*os.File) (int, error) { return -1, errors.ErrUnsupported }

// CloseDuplicate closes what Duplicate returned.
func CloseDuplicate(int) {}

// SendFile is of Linux only.
func SendFile(syscall.RawConn, int, int64, int) (int, error) { return 0, errors.ErrUnsupported }

// InMemory is of Linux only.
func InMemory(int, int64, int64) bool { return false }

// SyncsVolume says whether SyncVolume works.
func SyncsVolume(string) bool { return false }

// SyncVolume is of Linux only.
func SyncVolume(*os.File) error { return errors.ErrUnsupported }

// Evict does nothing outside Linux.
func Evict(int, int64) {}
