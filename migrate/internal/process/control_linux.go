package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/textfile"
)

// Locking returns the process that holds a lock on a file.
func Locking(file string) (*Process, error) {
	want, err := os.Stat(file)
	if os.IsNotExist(err) {
		return nil, fmt.Errorf("%w has created %s", ErrNone, file)
	}
	locks, readErr := textfile.Read("/proc/locks")
	if err := errors.Join(err, readErr); err != nil {
		return nil, err
	}
	for line := range strings.Lines(locks) {
		// Such as "1: POSIX ADVISORY WRITE 407 fe:00:52311 0 EOF". Its device may differ from the one that stat reports.
		fields := strings.Fields(line)
		if len(fields) < 6 || !strings.HasSuffix(fields[5], fmt.Sprint(":", want.Sys().(*syscall.Stat_t).Ino)) {
			continue
		}
		pid, _ := strconv.Atoi(fields[4]) // 0 names no process
		proc, err := procfs.NewProc(pid)
		if err != nil {
			continue
		}
		fds, _ := proc.FileDescriptors() // it has ended, or belongs to another user
		for _, fd := range fds {
			if open, err := os.Stat(fmt.Sprintf("/proc/%d/fd/%d", pid, fd)); err == nil && os.SameFile(open, want) {
				return describe(proc)
			}
		}
	}
	return nil, fmt.Errorf("%w that this user can see has locked %s", ErrNone, file)
}

// with calls f with a pidfd, which cannot refer to another process. It returns ErrNone if p has ended.
func (p *Process) with(f func(pidfd int) error) error {
	gone := fmt.Errorf("%w %d is running any more", ErrNone, p.PID)
	pidfd, err := unix.PidfdOpen(p.PID, 0)
	if err == nil {
		defer unix.Close(pidfd)
	}
	proc, statErr := procfs.NewProc(p.PID)
	var stat procfs.ProcStat
	if statErr == nil {
		stat, statErr = proc.Stat()
	}
	if statErr != nil || stat.Starttime != p.Started || bootID() != p.Boot || err == nil && exited(pidfd, 0) {
		return gone
	}
	if err == nil {
		err = f(pidfd)
	}
	if errors.Is(err, unix.ESRCH) {
		return gone
	} else if err != nil {
		return fmt.Errorf("process %d: %w", p.PID, err)
	}
	return nil
}

func exited(pidfd, waitMs int) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, waitMs)
	return n > 0
}

// Freeze stops the process, and waits until none of its threads is in a system call.
func (p *Process) Freeze(ctx context.Context) error {
	return p.with(func(pidfd int) error {
		err := unix.PidfdSendSignal(pidfd, unix.SIGSTOP, nil, 0)
		for err == nil && !p.Frozen() {
			clock.Sleep(ctx, time.Millisecond)
			err = ctx.Err()
		}
		return err
	})
}

// Frozen reports whether all threads of the process are stopped.
func (p *Process) Frozen() bool {
	threads, err := procfs.AllThreads(p.PID)
	return err == nil && !slices.ContainsFunc(threads, func(thread procfs.Proc) bool {
		stat, err := thread.Stat()
		return err == nil && stat.State != "T"
	})
}

// Thaw lets the process continue, unless it has ended.
func (p *Process) Thaw() error {
	return unlessEnded(p.with(func(pidfd int) error { return unix.PidfdSendSignal(pidfd, unix.SIGCONT, nil, 0) }))
}

// Kill returns when the process has ended and its files are closed.
func (p *Process) Kill(ctx context.Context) error {
	return unlessEnded(p.with(func(pidfd int) error {
		err := unix.PidfdSendSignal(pidfd, unix.SIGKILL, nil, 0)
		for err == nil && !exited(pidfd, 50) {
			err = ctx.Err()
		}
		return err
	}))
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
	i := slices.IndexFunc(all, func(proc procfs.Proc) bool { return proc.PID == p.PID })
	if i < 0 {
		return ""
	}
	group := systemdGroup(all[i])
	foreign := func(proc procfs.Proc) bool {
		program, err := proc.Executable()
		return err == nil && proc.PID != p.PID && systemdGroup(proc) == group &&
			!slices.Contains([]string{"sh", "bash", "dash", "tee", "cat", "logger"}, path.Base(strings.TrimSuffix(program, " (deleted)")))
	}
	if !strings.HasSuffix(group, ".service") || strings.HasPrefix(group, "/user.slice/") || slices.ContainsFunc(all, foreign) {
		return ""
	}
	return path.Base(group)
}

func systemdGroup(proc procfs.Proc) string {
	groups, _ := proc.Cgroups() // it has ended
	for _, g := range slices.Backward(groups) {
		if (g.HierarchyID == 0 || slices.Contains(g.Controllers, "name=systemd")) && g.Path != "/" {
			return g.Path
		}
	}
	return ""
}

// Start runs the command in a session of its own, and appends its output to a file. It calls exited,
// unless that is nil, when the process ends.
func (c Command) Start(logFile string, exited func()) error {
	out, err := os.OpenFile(logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd := &exec.Cmd{Path: c.Path, Args: c.Args, Env: append([]string{}, c.Env...), Dir: c.Dir, Stdout: out, Stderr: out, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	if int(c.UID) != os.Geteuid() {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: c.UID, Gid: c.GID, Groups: groupsOf(c.UID)}
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() {
		if _ = cmd.Wait(); exited != nil { // its log has the outcome
			exited()
		}
	}()
	return nil
}

func groupsOf(uid uint32) (groups []uint32) {
	if account, err := user.LookupId(fmt.Sprint(uid)); err == nil {
		ids, _ := account.GroupIds() // the primary group must then suffice
		for _, text := range ids {
			if n, err := strconv.ParseUint(text, 10, 32); err == nil {
				groups = append(groups, uint32(n))
			}
		}
	}
	return groups
}
