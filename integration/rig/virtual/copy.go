package virtual

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Copy returns a new machine with a snapshot of this one's disks, which may be in use.
func (m *Machine) Copy() *Machine {
	c := m.world.NewMachine()
	m.mu.Lock()
	defer m.mu.Unlock()
	c.disks, c.dirs = m.disks.CrashClone(c.random, vfs.Crash{Keep: 1}), slices.Clone(m.dirs)
	return c
}
