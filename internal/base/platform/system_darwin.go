package platform

import (
	"errors"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// readBootClock uses a clock that includes sleep. So does CLOCK_MONOTONIC, but it may step backwards
// (erlang/otp issue 5554).
func readBootClock(ts *unix.Timespec) error { return unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, ts) }

// datasync uses F_FULLFSYNC because fsync on macOS does not flush the device's cache. Network
// volumes support only fsync.
func datasync(fd uintptr) error {
	return ignoringEINTR(func() error {
		_, err := unix.FcntlInt(fd, unix.F_FULLFSYNC, 0)
		if errors.Is(err, unix.ENOTSUP) {
			err = unix.Fsync(int(fd))
		}
		return err
	})
}

func allocate(fd uintptr, size int64) error {
	room := unix.Fstore_t{Flags: unix.F_ALLOCATEALL, Posmode: unix.F_PEOFPOSMODE, Length: size}
	err := ignoringEINTR(func() error { return unix.FcntlFstore(fd, unix.F_PREALLOCATE, &room) })
	if errors.Is(err, unix.ENOTSUP) {
		return nil
	}
	return err
}

// EndWithThread does nothing on macOS, where a child survives if this process is killed.
func EndWithThread(*exec.Cmd, syscall.Signal) {}

// blockSize is the unit of the block counts.
func blockSize(s *unix.Statfs_t) int64 { return int64(s.Bsize) }
