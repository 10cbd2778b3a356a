package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

func (p *Process) ended() error { return fmt.Errorf("%w %d is running any more", ErrNone, p.PID) }

func isGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH) || errors.Is(err, os.ErrProcessDone)
}

// identify returns ErrNone if the process has ended and closed its files, or another has its PID.
func (p *Process) identify() error {
	proc, err := procfs.NewProc(p.PID)
	var stat procfs.ProcStat
	if err == nil {
		stat, err = proc.Stat()
	}
	if err != nil && !isGone(err) {
		return fmt.Errorf("process %d: %w", p.PID, err)
	}
	exited := stat.State == "Z" && stat.NumThreads <= 1 // the main thread can end before the others
	if err != nil || exited {
		return p.ended()
	}
	if stat.Starttime != p.Started || bootID() != p.Boot { // a later process has the PID
		return p.ended()
	}
	return nil
}

// signal uses a pidfd where the kernel has them, through package os. Elsewhere the PID would have to be
// reused between identify and the next system call for the signal to reach another process.
func (p *Process) signal(s syscall.Signal) error {
	handle, err := os.FindProcess(p.PID)
	if err != nil {
		return err
	}
	defer handle.Release()
	err = p.identify()
	if err != nil {
		return err
	}
	err = handle.Signal(s)
	if isGone(err) {
		return p.ended()
	} else if err != nil {
		return fmt.Errorf("process %d: %w", p.PID, err)
	}
	return nil
}

// CheckRunning returns ErrNone if the process has ended, and another error if this user cannot signal it.
func (p *Process) CheckRunning() error { return p.signal(0) }

// Freeze stops the process, and waits until none of its threads is in a system call.
func (p *Process) Freeze(ctx context.Context) error {
	err := p.signal(unix.SIGSTOP)
	for err == nil && !p.Frozen() {
		clock.Sleep(ctx, time.Millisecond)
		err = cmp.Or(p.identify(), ctx.Err())
	}
	return err
}

// Frozen reports whether all threads of the process are stopped.
func (p *Process) Frozen() bool {
	threads, err := procfs.AllThreads(p.PID)
	runs := slices.ContainsFunc(threads, func(thread procfs.Proc) bool {
		stat, err := thread.Stat()
		return err == nil && stat.State != "T"
	})
	return err == nil && !runs && p.identify() == nil
}

// Thaw lets the process continue, unless it has ended.
func (p *Process) Thaw() error { return unlessEnded(p.signal(unix.SIGCONT)) }

// Kill returns when the process has ended and its files are closed.
func (p *Process) Kill(ctx context.Context) error { return p.signalAndWait(ctx, unix.SIGKILL) }

// Terminate is Kill with SIGTERM.
func (p *Process) Terminate(ctx context.Context) error { return p.signalAndWait(ctx, unix.SIGTERM) }

// Wait is Kill without a signal.
func (p *Process) Wait(ctx context.Context) error { return p.signalAndWait(ctx, 0) }

func (p *Process) signalAndWait(ctx context.Context, s syscall.Signal) error {
	err := p.signal(s)
	for interval := time.Millisecond; err == nil; interval = min(2*interval, 16*time.Millisecond) {
		clock.Sleep(ctx, interval)
		err = cmp.Or(p.identify(), ctx.Err())
	}
	return unlessEnded(err)
}

// AwaitChild returns when a child has ended and its files are closed. It does not reap the child, which would
// add all the child's I/O to this process's counters at that moment.
func AwaitChild(pid int) error {
	for {
		err := unix.Waitid(unix.P_PID, pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

func unlessEnded(err error) error {
	if errors.Is(err, ErrNone) {
		return nil
	}
	return err
}

// Unit returns the system service of systemd that exists only to run this process, or "". Besides the
// process, it may have a start script and the programs that pass its output on.
func (p *Process) Unit() string {
	all, _ := procfs.AllProcs() // then no unit is known
	return p.unitAmong(all)
}

// helperPrograms may run in a server's unit without being work of their own.
var helperPrograms = []string{"sh", "bash", "dash", "tee", "cat", "logger"}

func (p *Process) unitAmong(all procfs.Procs) string {
	i := slices.IndexFunc(all, func(proc procfs.Proc) bool { return proc.PID == p.PID })
	if i < 0 {
		return ""
	}
	group := systemdGroup(all[i])
	isOtherWork := func(proc procfs.Proc) bool {
		program, err := proc.Executable()
		if err != nil { // it has ended, or is a kernel thread
			return false
		}
		sharesUnit := proc.PID != p.PID && systemdGroup(proc) == group
		return sharesUnit && !slices.Contains(helperPrograms, path.Base(strings.TrimSuffix(program, deletedSuffix)))
	}
	isSystemService := strings.HasSuffix(group, ".service") && !strings.HasPrefix(group, "/user.slice/")
	if !isSystemService || slices.ContainsFunc(all, isOtherWork) {
		return ""
	}
	return path.Base(group)
}

func systemdGroup(proc procfs.Proc) string {
	groups, _ := proc.Cgroups() // it has ended
	for _, g := range slices.Backward(groups) {
		ofSystemd := g.HierarchyID == 0 || slices.Contains(g.Controllers, "name=systemd") // cgroup v2 or v1
		if ofSystemd && g.Path != "/" {
			return g.Path
		}
	}
	return ""
}
