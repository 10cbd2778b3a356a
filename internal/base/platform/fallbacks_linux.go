package platform

import (
	"errors"

	"golang.org/x/sys/unix"
)

// Fallbacks returns the optional system calls that the kernel lacks or a seccomp filter forbids.
func Fallbacks() (missing []Fallback) {
	fd := -1                                                   // a call that is available fails with EBADF, and does nothing
	_, _, noMincore := unix.Syscall(unix.SYS_MINCORE, 0, 0, 0) // an empty range succeeds
	if err := unix.Cachestat(uint(fd), &unix.CachestatRange{}, &unix.Cachestat_t{}, 0); !errors.Is(err, unix.EBADF) && noMincore != 0 {
		missing = append(missing, Fallback{"mincore", "records are sent without sendfile, which costs more CPU time", noMincore})
	}
	for _, probe := range []Fallback{
		{"fadvise64", "replicated records stay in the page cache", unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED)},
		{"fallocate", "files cannot be preallocated", unix.Fallocate(fd, 0, 0, 1)},
		{"syncfs", "each log is synced separately", unix.Syncfs(fd)},
	} {
		if !errors.Is(probe.Err, unix.EBADF) {
			missing = append(missing, probe)
		}
	}
	return missing
}
