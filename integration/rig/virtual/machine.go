package virtual

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/faultinject"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/server/node"
)

// Machine is the host of one node, with its disks. Set its fields while no process runs.
type Machine struct {
	Host *memnet.Host
	Addr netip.Addr
	// SyncTime is how long a sync of a healthy disk takes.
	SyncTime time.Duration
	// Device, unless nil, replaces SyncTime: each disk then has a queue, and a cost for each seek.
	Device *disktime.Device
	// LosesAllUnsynced makes every power loss take all unsynced data, instead of a random part.
	LosesAllUnsynced bool
	// InitialLevel is the feature level of a cluster that this node creates; 0 is the highest.
	InitialLevel uint32
	// ImitatedLevel, unless 0, makes the node stand in for an earlier release that has this highest feature level.
	ImitatedLevel uint32
	// Observe, unless nil, is called when a disk operation begins. Its result, unless nil, is
	// called when the operation takes effect.
	Observe func(vfs.Op) (applied func())
	// ObserveLog, unless nil, is called for each line that a live process logs.
	ObserveLog func(line []byte)
	// Trace, unless nil, returns the hooks for a new process.
	Trace func(*Process) *node.Trace
	// Drift is the fraction by which the boot clock runs fast. Timers keep the bubble's rate, so it
	// must not be negative: they would fire early.
	Drift float64

	world  *World
	clock  clock.Clock
	faults atomic.Pointer[faultinject.Faults]

	mu      sync.Mutex
	random  *rand.Rand
	disks   *vfs.Mem
	dirs    []string // the mount points of disks
	process *Process
	dns     DNS
	timed   map[string]*disktime.Files // by mount point
}

// NewMachine adds a machine with the next free address.
func (w *World) NewMachine() *Machine {
	m := &Machine{SyncTime: 2 * time.Millisecond, world: w, clock: synctest.NewClock(), random: w.newRandom(), disks: vfs.NewMem(nil)}
	m.Inject(faultinject.Faults{})
	w.mu.Lock()
	defer w.mu.Unlock()
	m.Addr = addresses.Addr().Next()
	if len(w.machines) > 0 {
		m.Addr = w.machines[len(w.machines)-1].Addr.Next()
	}
	m.Host = w.Net.AddHost(m.Addr)
	w.machines = append(w.machines, m)
	return m
}

// Inject replaces the machine's disk, clock and firewall faults. They outlast restarts.
func (m *Machine) Inject(f faultinject.Faults) { m.faults.Store(&f) }

func (m *Machine) injected() faultinject.Faults { return *m.faults.Load() }

// Mount gives each directory a disk of its own, unless it has one. All other paths are real files,
// which the machines share.
func (m *Machine) Mount(dirs []string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, dir := range dirs {
		if err := vfs.EnsureDir(m.disks, dir); err != nil {
			return fmt.Errorf("mount %s: %w", dir, err)
		}
		if info, _ := m.disks.Stat(dir); info.ID.Device == 0 { // it exists now
			if err := m.disks.Mount(dir); err != nil {
				return err
			}
		}
		if mountPoint(m.dirs, dir) == "" {
			m.dirs = append(m.dirs, dir)
		}
	}
	return nil
}

// FS returns the machine's files, without faults or delays. It is valid until the next kill.
func (m *Machine) FS() vfs.FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	return mount(m.disks, m.dirs).FS
}

// SetUnreadable makes the block at a position of a file unreadable until it is overwritten.
func (m *Machine) SetUnreadable(name string, position int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.disks.SetUnreadable(name, position, true)
}

// Process returns the latest process, or nil.
func (m *Machine) Process() *Process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.process
}

// awaitDisk sleeps for as long as an operation takes on the healthy disk at a mount point.
func (m *Machine) awaitDisk(mountPoint string, op vfs.Op) {
	if m.Device != nil {
		m.timing(mountPoint).Await(op)
	} else if op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir {
		time.Sleep(m.SyncTime)
	}
}

func (m *Machine) timing(mountPoint string) *disktime.Files {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.timed == nil {
		m.timed = map[string]*disktime.Files{}
	}
	if m.timed[mountPoint] == nil {
		m.timed[mountPoint] = disktime.NewFiles(*m.Device)
	}
	return m.timed[mountPoint]
}

// crash replaces the disks with what survives. The old process keeps the old ones.
func (m *Machine) crash(c vfs.Crash) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.disks = m.disks.CrashClone(m.random, c)
}

func (m *Machine) hasLockedFiles() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.disks.HasLockedFiles()
}

// powerLoss draws how much of the unsynced data survives: nothing in half of the cases.
func (m *Machine) powerLoss() vfs.Crash {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.LosesAllUnsynced || m.random.IntN(2) == 0 {
		return vfs.Crash{}
	}
	return vfs.Crash{Keep: m.random.Float64(), Torn: true}
}

// discard ends the machine's process at the end of the world, without saving its disks.
func (m *Machine) discard() {
	if p := m.Process(); p != nil {
		p.end(p.sockets.Kill, func() {})
	}
}
