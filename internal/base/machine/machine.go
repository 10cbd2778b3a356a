// Package machine describes what a node or a command receives from its host: files, sockets and a
// clock. The binary runs on Local. Tests run the same code on machines in memory.
package machine

import (
	"context"
	"net"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Network opens TCP sockets. Addresses have the form "host:port". It is safe for concurrent use.
type Network interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Machine is one host. Every field is required.
type Machine struct {
	FS      vfs.FS
	Clock   clock.Clock
	Network Network
	// DiskUsage returns the size and the available bytes of the file system that holds path, or -1
	// if they are unknown.
	DiskUsage func(path string) (total, usable int64)
	// MountPoint returns the directory at which the file system that holds path is mounted.
	MountPoint func(path string) string
}

// Local returns the machine on which this process runs.
func Local() Machine {
	return Machine{FS: vfs.OS(), Clock: clock.System{}, Network: TCP(), DiskUsage: platform.DiskUsage, MountPoint: platform.MountPoint}
}
