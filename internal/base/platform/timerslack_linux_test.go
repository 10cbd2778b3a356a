package platform

import (
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestRaiseReplacesOnlyTheDefault(t *testing.T) {
	for before, want := range map[time.Duration]time.Duration{
		defaultTimerSlack: raisedTimerSlack, time.Microsecond: time.Microsecond, time.Millisecond: time.Millisecond,
	} {
		if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(before), 0); errno != 0 {
			t.Skipf("cannot set the timer slack of all threads, as in a build with cgo: %v", errno)
		}
		if err := RaiseTimerSlack(); err != nil {
			t.Fatal(err)
		}
		// The runtime aborts if the threads return different values.
		got, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_GET_TIMERSLACK, 0, 0)
		if errno != 0 || time.Duration(got) != want {
			t.Errorf("a slack of %v became %v (errno %d), want %v", before, time.Duration(got), errno, want)
		}
	}
}
