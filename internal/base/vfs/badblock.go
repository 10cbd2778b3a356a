package vfs

import (
	"io/fs"
	"maps"
	"syscall"
)

// This file simulates a sector that a disk cannot read, as it appears through Linux's page cache.

// SetUnreadable makes the block at a position of a file unreadable, or readable again with its old content.
//
// A read returns the bytes before the block, and EIO. A write to a part of the block fails too, because the
// kernel must read the rest first. The fault ends when the whole block is overwritten or truncated. It follows the
// file through renames and links, and survives CrashClone.
func (m *Mem) SetUnreadable(name string, position int64, unreadable bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.find(split(name))
	switch {
	case n == nil:
		return pathErr("set unreadable", name, ErrNotExist)
	case !unreadable:
		delete(n.unreadable, position/BlockSize)
		return nil
	case position < 0 || position >= int64(len(n.data)):
		return pathErr("set unreadable", name, fs.ErrInvalid)
	}
	if n.unreadable == nil {
		n.unreadable = map[int64]bool{}
	}
	n.unreadable[position/BlockSize] = true
	return nil
}

// readableTo returns where a read of [from, to) ends.
func (n *node) readableTo(from, to int64) int64 {
	for block := range n.unreadable {
		if start := block * BlockSize; from < start+BlockSize {
			to = min(to, max(from, start))
		}
	}
	return to
}

// overwriteUnreadable prepares a write of [from, to). It fails if that covers only a part of an unreadable block.
func (n *node) overwriteUnreadable(from, to int64) error {
	beginsInside := from%BlockSize != 0 && n.unreadable[from/BlockSize]
	endsInside := to%BlockSize != 0 && n.unreadable[to/BlockSize]
	if beginsInside || endsInside {
		return syscall.EIO
	}
	n.forgetUnreadable(from, to)
	return nil
}

// forgetUnreadable ends the faults of the blocks that begin in [from, to).
func (n *node) forgetUnreadable(from, to int64) {
	maps.DeleteFunc(n.unreadable, func(block int64, _ bool) bool { return from <= block*BlockSize && block*BlockSize < to })
}
