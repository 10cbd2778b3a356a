package process

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"

	"github.com/prometheus/procfs"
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
		return !slices.ContainsFunc(targets, func(target string) bool { return sockets[target] != nil })
	})
	switch len(owners) {
	case 0:
		return nil, fmt.Errorf("%w that this user can see listens at %s", ErrNone, addr)
	case 1:
		return describe(owners[0])
	}
	return nil, fmt.Errorf("both process %d and process %d listen at %s", owners[0].PID, owners[1].PID, addr)
}

// BoundAddresses returns the local addresses of the sockets that listen at a port. Unlike Listening, it
// also sees those of other users.
func BoundAddresses(ctx context.Context, port int) ([]net.IP, error) {
	sockets, err := listeningSockets(ctx, ":"+strconv.Itoa(port))
	return slices.Collect(maps.Values(sockets)), err
}

// listeningSockets returns the local address of each socket, which it names as the links in /proc/PID/fd do.
func listeningSockets(ctx context.Context, addr string) (map[string]net.IP, error) {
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
	sockets := map[string]net.IP{}
	for _, s := range append(v4, v6...) {
		matchesHost := ips == nil || s.LocalAddr.IsUnspecified() || slices.ContainsFunc(ips, s.LocalAddr.Equal)
		listensAtPort := s.St == stateListen && strconv.FormatUint(s.LocalPort, 10) == port
		if listensAtPort && matchesHost {
			sockets[fmt.Sprintf("socket:[%d]", s.Inode)] = s.LocalAddr
		}
	}
	return sockets, err
}
