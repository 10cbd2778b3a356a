package platform

import (
	"errors"
	"io"
	"os"
	"slices"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Duplicate returns a new descriptor for f that stays valid until CloseDuplicate, even if f is
// closed.
func Duplicate(f *os.File) (fd int, err error) {
	conn, err := f.SyscallConn()
	if err != nil {
		return -1, err
	}
	var failed error
	err = conn.Control(func(own uintptr) { fd, failed = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 0) })
	return fd, errors.Join(err, failed)
}

// CloseDuplicate closes what Duplicate returned.
func CloseDuplicate(fd int) { _ = unix.Close(fd) }

// SendFile copies a file range to a socket with sendfile(2). n is the number of bytes written, even
// on error.
func SendFile(to syscall.RawConn, fd int, at int64, size int) (n int, err error) {
	for n < size {
		var sent int
		var failed error
		err := to.Write(func(socket uintptr) bool {
			offset := at + int64(n)
			failed = ignoringEINTR(func() (err error) { sent, err = unix.Sendfile(int(socket), fd, &offset, size-n); return err })
			return !errors.Is(failed, unix.EAGAIN)
		})
		if err == nil {
			err = failed
		}
		if err == nil && sent <= 0 {
			err = io.ErrUnexpectedEOF // the file has become shorter
		}
		if err != nil {
			return n, err
		}
		n += sent
	}
	return n, nil
}

// InMemory reports whether a range of a writable file is entirely in the page cache.
func InMemory(fd int, from, to int64) bool {
	page := int64(os.Getpagesize())
	var pages unix.Cachestat_t
	if unix.Cachestat(uint(fd), &unix.CachestatRange{Off: uint64(from), Len: uint64(to - from)}, &pages, 0) != nil {
		return inCore(fd, from, to) // cachestat needs Linux 6.5
	}
	return pages.Cache == uint64((to-1)/page-from/page+1)
}

// inCore is InMemory by mincore(2). The mapping is never accessed, so it reads nothing from the disk.
func inCore(fd int, from, to int64) bool {
	page := os.Getpagesize()
	from -= from % int64(page)
	mapped, err := unix.Mmap(fd, from, int(to-from), unix.PROT_NONE, unix.MAP_SHARED)
	if err != nil {
		return false
	}
	defer func() { _ = unix.Munmap(mapped) }() // it fails only for an invalid range
	resident := make([]byte, (len(mapped)+page-1)/page)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(len(mapped)), uintptr(unsafe.Pointer(&resident[0])))
	return errno == 0 && !slices.ContainsFunc(resident, func(flags byte) bool { return flags&1 == 0 })
}

// Evict advises the kernel to drop the first n bytes of a file from the page cache. Dirty pages stay.
func Evict(fd int, n int64) { _ = unix.Fadvise(fd, 0, n, unix.FADV_DONTNEED) }
