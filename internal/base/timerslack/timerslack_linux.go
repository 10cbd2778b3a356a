package timerslack

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	kernelDefault = 50 * time.Microsecond
	// raised stays well below the 1 ms resolution of Go's timers in an idle process. It also delays
	// the runtime in reassigning the goroutines of a thread that blocks in a system call.
	raised = 250 * time.Microsecond
)

// Raise increases the timer slack of all present and future threads, unless the process was started
// with a slack other than the kernel's default. With cgo it returns errors.ErrUnsupported.
func Raise() error {
	current, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		return os.NewSyscallError("prctl", err)
	}
	if time.Duration(current) != kernelDefault {
		return nil
	}
	if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(raised), 0); errno != 0 {
		return os.NewSyscallError("prctl", errno)
	}
	return nil
}
