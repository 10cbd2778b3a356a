package filefault

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file intercepts the file system calls of the test's own process with a seccomp filter. The monitor passes each
// to the current recording (recording_linux.go), which says whether it fails with EIO. No sync reaches the disk.

// The kinds of the intercepted system calls, by their number.
var (
	// These take a directory's descriptor and a path.
	pathCalls = map[int32]string{
		unix.SYS_OPENAT: "open", unix.SYS_NEWFSTATAT: "stat", unix.SYS_MKDIRAT: "mkdir",
		unix.SYS_LINKAT: "link", unix.SYS_RENAMEAT: "rename", unix.SYS_UNLINKAT: "remove",
	}
	// These take a descriptor.
	fileCalls = map[int32]string{
		unix.SYS_FSTAT: "stat", unix.SYS_GETDENTS64: "list", unix.SYS_READ: "read", unix.SYS_PREAD64: "read",
		unix.SYS_WRITE: "write", unix.SYS_PWRITE64: "write", unix.SYS_FTRUNCATE: "truncate",
		unix.SYS_FSYNC: "sync", unix.SYS_FDATASYNC: "sync", unix.SYS_SYNCFS: "sync",
	}
)

// firstWatchedFD exceeds the descriptors of the Go runtime, which uses them while no goroutine can run.
const firstWatchedFD = 32

// notification and response are the structures of seccomp_unotify(2).
type notification struct {
	id        uint64
	thread, _ uint32
	number, _ int32
	_         uint64
	arguments [6]uint64
}

type response struct {
	id    uint64
	_     int64
	errno int32 // negated
	flags uint32
}

// call is an intercepted system call.
type call struct {
	kind          string
	path, newPath string // absolute; only a link or a rename has both
	wholeDisk     bool   // it is syncfs
}

// monitor decides the intercepted calls of this process. Its goroutine must not make any of them.
type monitor struct {
	listener uintptr

	mu      sync.Mutex
	current *recording // nil between the calls of Fault.During
}

// startMonitor puts all threads under the filter, for the rest of the process's life.
func startMonitor() (*monitor, error) {
	time.Sleep(time.Nanosecond) // the first timer makes the runtime open its descriptors
	// The lower descriptors are used up, so that every file that the test opens is watched.
	for fd := 0; fd < firstWatchedFD; {
		var err error
		fd, err = unix.Open(os.DevNull, unix.O_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
	}
	runtime.LockOSThread() // the next two calls must be on one thread
	defer runtime.UnlockOSThread()
	err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	if err != nil {
		return nil, err
	}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	code := filter()
	program := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, fmt.Errorf("cannot install a seccomp filter: %w", errno)
	}
	// This only makes the calls faster, from Linux 6.6.
	_ = unix.IoctlSetInt(int(listener), unix.SECCOMP_IOCTL_NOTIF_SET_FLAGS, unix.SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP)
	m := &monitor{listener: listener}
	go m.serve()
	return m, nil
}

// filter returns a BPF program that sends the pathCalls to the monitor, and the fileCalls on watched descriptors.
func filter() []unix.SockFilter {
	const numberOffset, firstArgumentOffset = 0, 16
	load := func(offset uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}
	}
	skipUnless := func(comparison uint16, value uint32, instructions uint8) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_JMP | comparison, K: value, Jf: instructions}
	}
	notify := unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF}
	allow := unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW}

	code := []unix.SockFilter{load(numberOffset)}
	for number := range pathCalls {
		code = append(code, skipUnless(unix.BPF_JEQ, uint32(number), 1), notify)
	}
	for number := range fileCalls {
		code = append(code, skipUnless(unix.BPF_JEQ, uint32(number), 4),
			load(firstArgumentOffset), skipUnless(unix.BPF_JGE, firstWatchedFD, 1), notify, allow)
	}
	return append(code, allow)
}

func (m *monitor) record(r *recording, call func() error) error {
	m.setRecording(r)
	defer m.setRecording(nil)
	return call()
}

func (m *monitor) setRecording(r *recording) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.current = r
}

func (m *monitor) serve() {
	for {
		var n notification
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, m.listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n)))
		if errno == unix.EINTR || errno == unix.ENOENT { // a signal has interrupted this call or the intercepted one
			continue
		}
		if errno != 0 {
			panic(errno)
		}
		r := m.decide(&n)
		// It fails only if the intercepted call was interrupted.
		_, _, _ = unix.Syscall(unix.SYS_IOCTL, m.listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&r)))
	}
}

func (m *monitor) decide(n *notification) response {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current != nil {
		fails := m.current.note(n.call())
		if fails {
			return response{id: n.id, errno: -int32(unix.EIO)}
		}
	}
	if fileCalls[n.number] == "sync" {
		return response{id: n.id} // it succeeds without waiting for the disk
	}
	return response{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
}

func (n *notification) call() call {
	if fileCalls[n.number] != "" {
		return call{kind: fileCalls[n.number], path: n.pathOf(n.arguments[0]), wholeDisk: n.number == unix.SYS_SYNCFS}
	}
	c := call{kind: pathCalls[n.number], path: n.pathAt(0)}
	switch {
	case c.kind == "open" && n.arguments[2]&unix.O_CREAT != 0:
		c.kind = "create"
	case c.kind == "link", c.kind == "rename":
		c.newPath = n.pathAt(2)
	}
	return c
}

// pathOf returns the path of a descriptor, or "" if it is invalid.
func (n *notification) pathOf(fd uint64) string {
	link := fmt.Sprintf("/proc/%d/fd/%d", n.thread, int32(fd))
	if int32(fd) == unix.AT_FDCWD {
		link = fmt.Sprintf("/proc/%d/cwd", n.thread)
	}
	path, _ := os.Readlink(link)
	return path
}

// pathAt resolves the directory in argument i and the path that follows it.
func (n *notification) pathAt(i int) string {
	var buffer [1024]byte
	local := []unix.Iovec{{Base: &buffer[0], Len: uint64(len(buffer))}}
	remote := []unix.RemoteIovec{{Base: uintptr(n.arguments[i+1]), Len: len(buffer)}}
	_, _ = unix.ProcessVMReadv(int(n.thread), local, remote, 0) // the read may end early, after the path
	path, _, _ := bytes.Cut(buffer[:], []byte{0})
	if filepath.IsAbs(string(path)) {
		return filepath.Clean(string(path))
	}
	return filepath.Join(n.pathOf(n.arguments[i]), string(path))
}
