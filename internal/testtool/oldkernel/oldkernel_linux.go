package oldkernel

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// wrapperName is the argv[0] with which Wrap runs the calling program again.
const wrapperName = "on-linux-3.10"

func init() {
	if os.Args[0] == wrapperName {
		panic(Exec(os.Args[1:]))
	}
}

// Wrap makes an unstarted command run under the filter.
func Wrap(cmd *exec.Cmd) {
	cmd.Args = append([]string{wrapperName, cmd.Path}, cmd.Args[1:]...)
	cmd.Path = "/proc/self/exe"
}

// Exec replaces this process with a command under the filter. It returns only after a failure.
func Exec(args []string) error {
	program, err := exec.LookPath(args[0])
	if err != nil {
		return err
	}
	const newest = unix.SYS_FINIT_MODULE // calls are numbered in the order of their addition, and the next is of Linux 3.14
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // loads the call's number
		{Code: unix.BPF_JMP | unix.BPF_JGT, K: newest, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	runtime.LockOSThread() // the filter and the personality apply to this thread
	err = reportOldRelease()
	if err != nil {
		return err
	}
	err = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	if err != nil {
		return err
	}
	code := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&code)))
	if errno != 0 {
		return fmt.Errorf("cannot install a seccomp filter: %w", errno)
	}
	return unix.Exec(program, args, os.Environ())
}

// reportOldRelease makes uname report a release 2.6, the only old one that Linux can pretend to be.
func reportOldRelease() error {
	const query, uname26 = 0xffffffff, 0x0020000
	current, _, errno := unix.RawSyscall(unix.SYS_PERSONALITY, query, 0, 0)
	if errno == 0 {
		_, _, errno = unix.RawSyscall(unix.SYS_PERSONALITY, current|uname26, 0, 0)
	}
	if errno != 0 {
		return fmt.Errorf("cannot set the personality UNAME26: %w", errno)
	}
	return nil
}
