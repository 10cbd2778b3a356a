//go:build !chaos

package vfs

// struck is for builds whose disk can be struck with faults.
func struck(fsys FS) FS { return fsys }
