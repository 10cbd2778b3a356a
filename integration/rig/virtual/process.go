package virtual

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/faultinject"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
	"github.com/barnabas-mq/barnabas/server/node"
)

// Process is one run of a node.
//
// Goroutines cannot be killed or stopped. A killed node therefore shuts down unobserved, without
// sockets or a log, on a copy of its disks that nobody reads. A frozen node blocks as soon as it
// uses its disks, its sockets or its clock.
type Process struct {
	machine *Machine
	sockets *memnet.Process
	files   mounted
	log     io.WriteCloser
	cancel  context.CancelFunc

	dead   atomic.Bool
	ending sync.Once
	done   chan struct{} // closed once the disks are out of the node's reach
	err    error         // valid after done
}

var errKilled = errors.New("killed")

// Start runs a node on the machine. It closes log when the process ends. If the configuration is
// invalid, the process exits with that error.
func (m *Machine) Start(cfg config.Config, invalid error, log io.WriteCloser) *Process {
	ctx, cancel := context.WithCancel(context.Background())
	m.mu.Lock()
	defer m.mu.Unlock()
	p := &Process{machine: m, sockets: m.Host.Start(), files: mount(m.disks, m.dirs), log: log, cancel: cancel, done: make(chan struct{})}
	m.process = p
	if m.Trace != nil {
		ctx = node.WithTrace(ctx, m.Trace(p))
	}
	m.world.runs.Go(func() {
		err := invalid
		if err == nil {
			cfg.Version, cfg.InitialLevel, cfg.ImitatedLevel = "virtual", m.InitialLevel, m.ImitatedLevel
			err = node.RunOn(ctx, p.resources(), cfg, slog.New(slog.NewTextHandler(output{p}, nil)))
		}
		if err != nil {
			fmt.Fprintln(output{p}, "barnabas:", err)
		}
		p.end(p.sockets.Kill, func() {
			p.err = err
			// An exit closes the files that a failed node, or an operation on a hung disk, has left open and locked.
			if err != nil || m.hasLockedFiles() {
				m.crash(vfs.Crash{Keep: 1})
			}
		})
	})
	return p
}

func (p *Process) resources() machine.Machine {
	return machine.Machine{
		FS: vfs.WithFaults(p.files.FS, p.beforeDiskOperation), Clock: processClock{p}, Network: firewall{p},
		DiskUsage: p.diskUsage, MountPoint: p.files.mountPoint,
	}
}

// end disconnects the process before it saves the disks, so that the node cannot acknowledge
// anything that they lack.
func (p *Process) end(disconnect, saveDisks func()) {
	p.ending.Do(func() {
		p.dead.Store(true)
		disconnect()
		p.err = errKilled
		saveDisks()
		p.cancel()
		p.log.Close()
		close(p.done)
	})
}

// Kill is SIGKILL: the host refuses connections, and all writes survive.
func (p *Process) Kill() { p.end(p.sockets.Kill, func() { p.machine.crash(vfs.Crash{Keep: 1}) }) }

// KillAndLoseWrites is Kill with the effect of a power cut on the disks.
func (p *Process) KillAndLoseWrites() { p.end(p.sockets.Kill, p.loseWrites) }

// PowerOff silences the host, and loses a random part of the writes that were not synced.
func (p *Process) PowerOff() { p.end(p.sockets.PowerOff, p.loseWrites) }

func (p *Process) loseWrites() { p.machine.crash(p.machine.powerLoss()) }

// Signal supports SIGTERM, SIGSTOP and SIGCONT.
func (p *Process) Signal(s syscall.Signal) error {
	switch {
	case !p.Alive():
		return os.ErrProcessDone
	case s == syscall.SIGTERM:
		p.cancel()
	case s == syscall.SIGSTOP, s == syscall.SIGCONT:
		p.sockets.Freeze(s == syscall.SIGSTOP)
	default:
		return fmt.Errorf("%w: a virtual node cannot receive %v", errors.ErrUnsupported, s)
	}
	return nil
}

// Stop sends SIGTERM and returns how the process ended. After the limit it kills the process.
func (p *Process) Stop(limit time.Duration) error {
	p.cancel()
	select {
	case <-p.done:
		return p.err
	case <-time.After(limit):
		p.Kill()
		return fmt.Errorf("it did not exit within %v and was killed", limit)
	}
}

// Alive reports whether the process has not ended.
func (p *Process) Alive() bool { return !p.dead.Load() }

// beforeDiskOperation runs before each file operation of the node. It blocks a frozen process, and applies the
// delays and faults of a virtual disk. A dead process may still use its old disks, but not the real files.
func (p *Process) beforeDiskOperation(op vfs.Op) (err error) {
	m, onDisk := p.machine, mountPoint(p.files.dirs, op.Name) != ""
	p.sockets.AwaitThaw()
	var applied func()
	if onDisk && p.Alive() {
		if m.Observe != nil {
			applied = m.Observe(op)
		}
		m.awaitDisk(mountPoint(p.files.dirs, op.Name), op)
		err = vfs.Inject(op, p.files, p.faults)
		p.sockets.AwaitThaw()
	}
	if p.Alive() {
		if err == nil && applied != nil {
			applied()
		}
		return err
	}
	<-p.done // or its shutdown would sync what a power cut should lose
	if !onDisk && op.Kind != vfs.OpClose {
		return errKilled // other machines see these files
	}
	return nil
}

// faults returns no faults for a killed process, so that it can end.
func (p *Process) faults() faultinject.Faults {
	if !p.Alive() {
		return faultinject.Faults{}
	}
	return p.machine.injected()
}

// diskSize is small, because the size of preallocated files follows it.
const diskSize = 2 << 30

func (p *Process) diskUsage(path string) (total, usable int64) {
	if p.faults().At(path).Disk == "full" {
		return diskSize, 0
	}
	return diskSize, diskSize * 3 / 4
}

// output is the node's log. It drops what a dead process writes.
type output struct{ *Process }

func (o output) Write(line []byte) (int, error) {
	if !o.Alive() {
		return len(line), nil
	}
	if o.machine.ObserveLog != nil {
		o.machine.ObserveLog(line)
	}
	return o.log.Write(line)
}

type processClock struct{ *Process }

func (c processClock) Now() time.Time {
	c.sockets.AwaitThaw()
	return c.machine.clock.Now().Add(c.faults().Clock)
}

// Boot reads the clock that measures the node's leases. It blocks while the process is frozen.
func (p *Process) Boot() time.Duration {
	p.sockets.AwaitThaw()
	now := p.machine.clock.Boot()
	return now + time.Duration(float64(now)*p.machine.Drift)
}

// firewall is the node's network. It refuses connections to the addresses that an injected fault rejects.
type firewall struct{ *Process }

func (f firewall) Listen(addr string) (net.Listener, error) { return f.sockets.Listen(addr) }

func (f firewall) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if slices.Contains(f.faults().Reject, addr) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	}
	return f.sockets.Dial(ctx, addr)
}
