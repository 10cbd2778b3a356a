package process

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file moves listening sockets between processes without closing their ports. Listeners duplicates those
// of a running server through a pidfd. Send passes them on over a Unix socket, and Receive takes them.

// withPidfd calls f with a pidfd, which cannot refer to another process. It returns ErrNone if p has ended.
func (p *Process) withPidfd(f func(pidfd int) error) error {
	pidfd, err := unix.PidfdOpen(p.PID, 0)
	if err == nil {
		defer unix.Close(pidfd)
	}
	err = cmp.Or(p.identify(), err)
	if err == nil {
		err = f(pidfd)
	}
	switch {
	case isGone(err):
		return p.ended()
	case errors.Is(err, unix.ENOSYS), errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: %w", ErrNoHandover, err)
	}
	return err
}

// eachSocket calls f with a duplicate of each TCP socket that the process has on one of the local ports.
func (p *Process) eachSocket(ports []int, f func(fd int, listens bool) error) error {
	return p.withPidfd(func(pidfd int) error {
		dir := fmt.Sprintf("/proc/%d/fd/", p.PID)
		entries, err := os.ReadDir(dir)
		for _, e := range entries {
			if target, _ := os.Readlink(dir + e.Name()); !strings.HasPrefix(target, "socket:") {
				continue
			}
			number, _ := strconv.Atoi(e.Name()) // the kernel wrote it
			fd, err := unix.PidfdGetfd(pidfd, number, 0)
			if errors.Is(err, unix.EBADF) { // closed meanwhile
				continue
			} else if err != nil {
				return os.NewSyscallError("pidfd_getfd", err)
			}
			if slices.Contains(ports, tcpPort(fd)) {
				listens, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN) // every TCP socket has it
				err = f(fd, listens != 0)
			}
			if err := errors.Join(err, unix.Close(fd)); err != nil {
				return err
			}
		}
		return err
	})
}

// tcpPort returns the local port, or -1 for anything but a TCP socket.
func tcpPort(fd int) int {
	if protocol, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PROTOCOL); protocol == unix.IPPROTO_TCP {
		switch addr, _ := unix.Getsockname(fd); addr := addr.(type) {
		case *unix.SockaddrInet4:
			return addr.Port
		case *unix.SockaddrInet6:
			return addr.Port
		}
	}
	return -1
}

// Listeners duplicates the listening sockets of the process on these ports. Close the result after an
// error too.
func (p *Process) Listeners(ports []int) (s Sockets, err error) {
	err = p.eachSocket(ports, func(fd int, listens bool) (err error) {
		if listens {
			if fd, err = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0); err == nil {
				s = append(s, fd)
			}
		}
		return err
	})
	return s, err
}

// ResetConnections sends a TCP reset on each connection that the process has accepted on these ports.
func (p *Process) ResetConnections(ports []int) error {
	return p.eachSocket(ports, func(fd int, listens bool) error {
		if listens {
			return nil
		}
		none := unix.RawSockaddr{Family: unix.AF_UNSPEC} // dissolves the connection: see connect(2)
		if _, _, errno := unix.Syscall(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&none)), unsafe.Sizeof(none)); errno != 0 {
			return fmt.Errorf("reset a connection: %w", errno)
		}
		return nil
	})
}

// Listen adds a new listening socket.
func (s *Sockets) Listen(addr string) error {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	defer listener.Close()
	file, err := listener.(*net.TCPListener).File()
	if err != nil {
		return err
	}
	defer file.Close()
	fd, err := unix.FcntlInt(file.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err == nil {
		*s = append(*s, fd)
	}
	return err
}

// RaiseBacklog lets as many connections wait as net.core.somaxconn allows. Java's default is 50.
func (s Sockets) RaiseBacklog() (err error) {
	for _, fd := range s {
		err = errors.Join(err, unix.Listen(fd, math.MaxUint16))
	}
	return err
}

// Close closes this process's duplicates.
func (s *Sockets) Close() {
	for _, fd := range *s {
		_ = unix.Close(fd) // nothing was written
	}
	*s = nil
}

// unixSocket binds or connects a datagram socket to a path, which may exceed the 108 bytes of an address.
func unixSocket(path string, attach func(int, unix.Sockaddr) error) (int, error) {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return -1, err
	}
	defer dir.Close()
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return -1, err
	}
	if err := attach(fd, &unix.SockaddrUnix{Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path))}); err != nil {
		return -1, errors.Join(fmt.Errorf("%s: %w", path, err), unix.Close(fd))
	}
	return fd, nil
}

// Send passes the sockets, if there are any, to the process that has called Receive with path. It
// fails unless that process is running.
func (s Sockets) Send(path string) error {
	fd, err := unixSocket(path, unix.Connect)
	if err != nil {
		return err
	}
	if len(s) > 0 {
		err = unix.Sendmsg(fd, []byte{0}, unix.UnixRights(s...), nil, 0)
	}
	return errors.Join(err, unix.Close(fd))
}

// Receive returns the sockets of the first Send to path that happens while wait runs.
func Receive(path string, wait func() error) (listeners []net.Listener, err error) {
	_ = os.Remove(path) // of a process that was killed
	fd, err := unixSocket(path, unix.Bind)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	defer os.Remove(path)
	if err := wait(); err != nil {
		return nil, err
	}
	control := make([]byte, 4096)
	_, n, _, _, err := unix.Recvmsg(fd, make([]byte, 1), control, unix.MSG_CMSG_CLOEXEC)
	if errors.Is(err, unix.EAGAIN) {
		return nil, nil
	}
	messages, parseErr := unix.ParseSocketControlMessage(control[:n])
	if err = errors.Join(err, parseErr); err != nil || len(messages) == 0 {
		return nil, err
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	for _, fd := range fds {
		file := os.NewFile(uintptr(fd), path)
		listener, listenErr := net.FileListener(file)
		listeners, err = append(listeners, listener), errors.Join(err, listenErr, file.Close())
	}
	return listeners, err
}
