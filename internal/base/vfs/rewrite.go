package vfs

import (
	"errors"
	"fmt"
	"io"
	"syscall"
)

// rewriteChunk is the number of bytes that Rewrite holds in memory.
const rewriteChunk = 1 << 20

// ErrRewrite marks the errors of Rewrite and Persist that come from writing. They do not imply corruption.
var ErrRewrite = errors.New("rewrite unsynced data")

// Rewrite writes the bytes in [from, to) over themselves, so that the next Sync makes them durable.
//
// When writeback fails, Linux keeps the pages in its cache, marks them clean and reports the error
// only once. A later reader, even in another process, sees data that is not on disk and that no
// sync will write. Recovery must therefore rewrite whatever it keeps beyond the last successful
// sync. It must do so before it validates the bytes, because clean pages can be evicted at any time.
//
// A full copy-on-write file system rejects overwrites. Rewrite then falls back to Reload, so that a
// store can still be opened to free space.
func Rewrite(f File, from, to int64) error {
	buf := make([]byte, max(0, min(to-from, rewriteChunk)))
	for at := from; at < to; at += rewriteChunk {
		n, err := f.ReadAt(buf[:min(to-at, rewriteChunk)], at)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if n == 0 {
			break
		}
		_, err = f.WriteAt(buf[:n], at)
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			if err = Reload(f); err == nil {
				break
			}
		}
		if err != nil {
			return fmt.Errorf("%w: %w", ErrRewrite, err)
		}
	}
	return nil
}

// Persist is Rewrite followed by Sync. It does nothing if the range is empty.
func Persist(f File, from, to int64) error {
	if from >= to {
		return nil
	}
	if err := Rewrite(f, from, to); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return fmt.Errorf("%w: %w", ErrRewrite, err)
	}
	return nil
}

// Reload syncs a file and evicts it from the page cache, so that reads show what is on disk. It is
// weaker than Rewrite, because the kernel keeps pages that are in use.
func Reload(f File) error {
	if err := f.Sync(); err != nil {
		return err
	}
	Evict(f)
	return nil
}

// Evict asks the kernel to drop a file's clean pages from its cache.
func Evict(f File) {
	if e, ok := f.(Evicter); ok {
		e.Evict()
	}
}
