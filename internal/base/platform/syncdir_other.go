//go:build !linux

package platform

import "os"

// SyncDir makes the names in an open directory durable.
func SyncDir(dir *os.File) error { return dir.Sync() }
