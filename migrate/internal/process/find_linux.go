package process

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/prometheus/procfs"

	"github.com/barnabas-mq/barnabas/internal/textfile"
)

// Listening returns the process that listens at host:port. An empty host matches every address.
func Listening(ctx context.Context, addr string) (*Process, error) {
	sockets, err := listeningSockets(ctx, addr)
	if err != nil {
		return nil, err
	}
	all, err := procfs.AllProcs()
	if err != nil {
		return nil, err
	}
	owners := slices.DeleteFunc(all, func(p procfs.Proc) bool {
		targets, _ := p.FileDescriptorTargets() // it has ended, or belongs to another user
		return !slices.ContainsFunc(targets, func(target string) bool { return sockets[target] })
	})
	switch len(owners) {
	case 0:
		return nil, fmt.Errorf("%w that this user can see listens at %s", ErrNone, addr)
	case 1:
		return describe(owners[0])
	}
	return nil, fmt.Errorf("both process %d and process %d listen at %s", owners[0].PID, owners[1].PID, addr)
}

// listeningSockets names sockets as the links in /proc/PID/fd do.
func listeningSockets(ctx context.Context, addr string) (map[string]bool, error) {
	const stateListen = 10
	host, port, err := net.SplitHostPort(addr)
	var ips []net.IP // nil matches every address
	namesHost := host != "" && !net.ParseIP(host).IsUnspecified()
	if err == nil && namesHost {
		ips, err = net.DefaultResolver.LookupIP(ctx, "ip", host)
	}
	proc, procErr := procfs.NewDefaultFS()
	if err := errors.Join(err, procErr); err != nil {
		return nil, err
	}
	//lint:ignore SA1019 netlink is faster, but needs a kernel module and another library
	v4, err := proc.NetTCP()
	//lint:ignore SA1019 as above
	v6, _ := proc.NetTCP6() // IPv6 may be disabled
	sockets := map[string]bool{}
	for _, s := range append(v4, v6...) {
		matchesHost := ips == nil || s.LocalAddr.IsUnspecified() || slices.ContainsFunc(ips, s.LocalAddr.Equal)
		listensAtPort := s.St == stateListen && strconv.FormatUint(s.LocalPort, 10) == port
		if listensAtPort && matchesHost {
			sockets[fmt.Sprintf("socket:[%d]", s.Inode)] = true
		}
	}
	return sockets, err
}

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
