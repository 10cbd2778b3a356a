//go:build !linux

package platform

import "os"

// WriteBack does nothing outside Linux, where the next sync writes all dirty pages.
func WriteBack(*os.File, int64, int64) error { return nil }
