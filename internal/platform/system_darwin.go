package platform

import (
	"errors"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// Here it counts sleep. CLOCK_MONOTONIC does too, but it may step back (erlang/otp issue 5554).
const bootClock = unix.CLOCK_MONOTONIC_RAW

// fsync leaves the bytes in the disk's cache here. Network volumes know nothing else.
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

// EndWithThread is of Linux only: here a child outlives this process when it is killed.
func EndWithThread(*exec.Cmd, syscall.Signal) {}

// blockSize is the unit of the block counts.
func blockSize(s *unix.Statfs_t) int64 { return int64(s.Bsize) }
