package vfs

import (
	"errors"
	"os"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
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
	if v, ok := fsys.(VolumeOpener); ok {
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

// Mount moves an existing directory to a volume of its own, like a mount point or a symbolic link
// to another disk.
func (m *Mem) Mount(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	top, err := m.dir("mount", dir)
	if err == nil {
		top.walk(top.id.Device, func(n *node) { n.id.Device = top.id.Inode })
	}
	return err
}

// Volume returns the volume of dir, which is the whole Mem unless Mount was called.
func (m *Mem) Volume(dir string) (Volume, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	v := &memVolume{m: m, dir: dir, errorCursor: m.errors.reported}
	if n := m.find(split(dir)); n != nil {
		v.device = n.id.Device
	}
	return v, nil
}

type memVolume struct {
	m           *Mem
	dir         string
	device      uint64
	errorCursor int // into m.errors; guarded by m.mu
}

func (v *memVolume) Close() error { return nil }

func (v *memVolume) Sync() error {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	v.m.root.walk(v.device, func(n *node) {
		if n.isDir {
			n.syncNames()
		} else {
			n.syncData()
		}
	})
	return v.m.errors.report(&v.errorCursor, v.dir)
}

// walk visits the nodes of a device at or below n.
func (n *node) walk(device uint64, visit func(*node)) {
	if n.id.Device == device {
		visit(n)
	}
	for _, child := range n.names {
		child.walk(device, visit)
	}
}
