//go:build !chaos

package vfs

// withInjectedFaults injects disk faults in chaos builds, and does nothing in this one.
func withInjectedFaults(fsys FS) FS { return fsys }
