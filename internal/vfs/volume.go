package vfs

import (
	"errors"
	"os"

	"github.com/barnabas-mq/barnabas/internal/platform"
)

// Volume is the mounted file system that contains a directory.
type Volume interface {
	// Sync makes all earlier writes and directory operations durable. An error does not identify
	// the affected files, so the caller must then sync each.
	Sync() error
	Close() error
}

// ErrNoVolume says that a file system cannot be synced as a whole.
var ErrNoVolume = errors.New("syncfs is not supported on this file system")

// OpenVolume opens the volume that contains dir. Its Sync does not report errors of earlier writes.
func OpenVolume(fsys FS, dir string) (Volume, error) {
	if v, ok := fsys.(interface{ Volume(string) (Volume, error) }); ok {
		return v.Volume(dir)
	}
	return nil, ErrNoVolume
}

func (osFS) Volume(dir string) (Volume, error) {
	if !platform.SyncsVolume(dir) {
		return nil, ErrNoVolume
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	return osVolume{f}, nil
}

type osVolume struct{ *os.File }

func (v osVolume) Sync() error { return platform.SyncVolume(v.File) }

func (b *bounded) Volume(dir string) (Volume, error) { return OpenVolume(b.FS, dir) }

// Volume returns the whole Mem as one volume.
func (m *Mem) Volume(string) (Volume, error) { return memVolume{m}, nil }

type memVolume struct{ m *Mem }

func (v memVolume) Close() error { return nil }

func (v memVolume) Sync() error {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	v.m.root.syncAll()
	return nil
}

func (n *node) syncAll() {
	if n.isDir {
		n.syncNames()
	} else {
		n.syncData()
	}
	for _, child := range n.names {
		child.syncAll()
	}
}
