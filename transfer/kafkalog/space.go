package kafkalog

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
)

// Reserve returns the bytes that imports and exports leave free for the broker, on a file system of the given size.
type Reserve func(size int64) int64

// WhileServing is the Reserve beside a running Kafka, which shuts down when its disk is full.
func WhileServing(size int64) int64 { return min(size/10, 4<<30) }

// whileRehearsing is the Reserve for the short-lived copy of one replica, so that an import that only
// just fits can be rehearsed.
func whileRehearsing(size int64) int64 { return WhileServing(size) / 2 }

// WhileStopped is the Reserve that lets either broker start.
func WhileStopped(size int64) int64 { return min(size/50, 1<<30) }

// reservedInodes lets a broker roll segments and write checkpoints.
const reservedInodes = 1000

// Available returns how many bytes and files may be added to the file system of dir. Each is -1 if
// it is unknown.
func (reserve Reserve) Available(dir string) (bytes, files int64) {
	bytes, files = -1, platform.FreeInodes(dir)
	if total, free := platform.DiskUsage(dir); total > 0 {
		bytes = max(0, free-reserve(total))
	}
	if files > 0 {
		files = max(0, files-reservedInodes)
	}
	return bytes, files
}

// Require returns an error that wraps ENOSPC unless a file of the given size fits into dir.
func (reserve Reserve) Require(dir string, size int64) error {
	switch bytes, files := reserve.Available(dir); {
	case bytes >= 0 && bytes < size:
		return fmt.Errorf("%w: writing to %s would use the space that is reserved for the broker", syscall.ENOSPC, dir)
	case files == 0:
		return fmt.Errorf("%w: the file system of %s is running out of inodes", syscall.ENOSPC, dir)
	}
	return nil
}

// spaceGuard is a writer that fails before it uses the reserve of dir.
type spaceGuard struct {
	io.Writer
	dir     string
	reserve Reserve
}

func (g spaceGuard) Write(p []byte) (int, error) {
	if err := g.reserve.Require(g.dir, int64(len(p))); err != nil {
		return 0, err
	}
	return g.Writer.Write(p)
}

// Device identifies the file system that holds path, or would hold it. It follows symbolic links.
func Device(path string) uint64 {
	for ; ; path = filepath.Dir(path) {
		if info, err := os.Stat(path); err == nil {
			return platform.InodeOf(info).Device
		} else if path == filepath.Dir(path) {
			return 0
		}
	}
}
