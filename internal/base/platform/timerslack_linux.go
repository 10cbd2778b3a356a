package platform

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A larger timer slack lets Linux combine the timer interrupts of this process.
//
// Each system call after an idle moment makes the Go runtime's monitor thread poll with sleeps of
// 20 µs. A node that serves small requests never leaves that state, and spends a tenth of its CPU
// time on it. The runtime has no setting for this, but a larger timer slack lengthens those sleeps.
// Wake-ups by sockets, disks and other threads are not delayed.

const (
	defaultTimerSlack = 50 * time.Microsecond
	// raisedTimerSlack stays well below the 1 ms resolution of Go's timers in an idle process. It also delays
	// the runtime in reassigning the goroutines of a thread that blocks in a system call.
	raisedTimerSlack = 250 * time.Microsecond
)

// RaiseTimerSlack increases the timer slack of all present and future threads, unless the process was started
// with a slack other than the kernel's default. With cgo it returns errors.ErrUnsupported.
func RaiseTimerSlack() error {
	current, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		return os.NewSyscallError("prctl", err)
	}
	if time.Duration(current) != defaultTimerSlack {
		return nil
	}
	if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(raisedTimerSlack), 0); errno != 0 {
		return os.NewSyscallError("prctl", errno)
	}
	return nil
}
