package process

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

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
	var ips []net.IP
	if err == nil && host != "" && !net.ParseIP(host).IsUnspecified() {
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
		if s.St == stateListen && strconv.FormatUint(s.LocalPort, 10) == port && matchesHost {
			sockets[fmt.Sprintf("socket:[%d]", s.Inode)] = true
		}
	}
	return sockets, err
}

// describe refuses a process in a container, whose paths mean other files.
func describe(proc procfs.Proc) (*Process, error) {
	p := &Process{PID: proc.PID, Boot: bootID()}
	var errs [6]error
	var stat procfs.ProcStat
	var status procfs.ProcStatus
	stat, errs[0] = proc.Stat()
	status, errs[1] = proc.NewStatus()
	p.Path, errs[2] = proc.Executable()
	p.Args, errs[3] = proc.CmdLine()
	p.Env, errs[4] = proc.Environ()
	p.Dir, errs[5] = proc.Cwd()
	if err := errors.Join(errs[:]...); err != nil {
		return nil, fmt.Errorf("cannot inspect process %d: %w", p.PID, err)
	}
	if len(status.NSpids) > 1 {
		return nil, fmt.Errorf("process %d runs in a container", p.PID)
	}
	p.Path = strings.TrimSuffix(p.Path, " (deleted)") // upgraded while it ran
	p.Started, p.UID, p.GID = stat.Starttime, uint32(status.UIDs[1]), uint32(status.GIDs[1])
	return p, nil
}

func bootID() string {
	text, _ := textfile.Read("/proc/sys/kernel/random/boot_id") // the start time must then suffice
	return strings.TrimSpace(text)
}
