package realdisk

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// isolatedPid is the environment variable with the ID of the process that called Isolate.
const isolatedPid = "REALDISK_ISOLATED"

// This keeps main on the first thread, the only one whose parent-death signal survives Isolate.
func init() { runtime.LockOSThread() }

func isolated() bool { return os.Getenv(isolatedPid) == strconv.Itoa(os.Getpid()) }

// Isolate moves the process into a private mount namespace. A namespace belongs to a thread, so the
// program starts over, with the same process ID, and its second call returns nil. Call it early,
// from the main goroutine.
func Isolate() error {
	if isolated() {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("cannot create a mount namespace: %w: real disks need CAP_SYS_ADMIN, as in a privileged container", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("cannot make the mount namespace private: %w", err)
	}
	if err := os.Setenv(isolatedPid, strconv.Itoa(os.Getpid())); err != nil {
		return err
	}
	return syscall.Exec(program, os.Args, os.Environ())
}

// serverAttributes puts the server out of reach of Ctrl-C and Ctrl-Z, and of later mounts.
func serverAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Unshareflags: unix.CLONE_NEWNS}
}

// mountFUSE returns the connection that a server must serve.
func mountFUSE(dir string) (*os.File, error) {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot open /dev/fuse: %w", err)
	}
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other", fd, unix.S_IFDIR)
	if err := unix.Mount("realdisk", dir, "fuse", unix.MS_NOSUID|unix.MS_NODEV, options); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("cannot mount FUSE on %s: %w", dir, err)
	}
	return os.NewFile(uintptr(fd), "/dev/fuse"), nil
}

// mountLoop mounts the file system in a file. If concurrent is set, the file gets several requests at once.
func mountLoop(file, dir, fileSystem string, concurrent bool) error {
	device, err := attachLoop(file, concurrent)
	if err != nil {
		return fmt.Errorf("cannot attach a loop device: %w", err)
	}
	defer device.Close()
	return unix.Mount(device.Name(), dir, fileSystem, unix.MS_NOSUID|unix.MS_NODEV, fileSystems[fileSystem].mountOptions)
}

// attachLoop attaches a free loop device, which detaches when it is neither open nor mounted. One
// call sets the file and that flag, so a kill cannot separate them.
func attachLoop(file string, concurrent bool) (*os.File, error) {
	backing, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer backing.Close()
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer control.Close()
	config := unix.LoopConfig{Fd: uint32(backing.Fd()), Size: sectorSize, Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	if concurrent {
		config.Info.Flags |= unix.LO_FLAGS_DIRECT_IO
	}
	for attempt := 1; ; attempt++ {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		device, err := os.OpenFile(fmt.Sprint("/dev/loop", number), os.O_RDWR, 0)
		if err == nil {
			if err = unix.IoctlLoopConfigure(int(device.Fd()), &config); err == nil {
				return device, nil
			}
			device.Close()
		}
		takenMeanwhile := errors.Is(err, unix.EBUSY) || errors.Is(err, unix.ENXIO)
		if !takenMeanwhile || attempt == 1000 {
			return nil, err
		}
	}
}

// detach unmounts dir even if it is in use.
func detach(dir string) error {
	return os.NewSyscallError("unmount "+dir, unix.Unmount(dir, unix.MNT_DETACH))
}

func allocate(f *os.File, at, size int64) error { return unix.Fallocate(int(f.Fd()), 0, at, size) }

// sleepUntil blocks its thread, because Go's timers can be a millisecond late.
func sleepUntil(end time.Time) {
	for left := time.Until(end); left > 0; left = time.Until(end) {
		_ = unix.Nanosleep(new(unix.NsecToTimespec(int64(left))), nil) // the loop resumes after a signal
	}
}
