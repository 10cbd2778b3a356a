package vfs

import (
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
)

// A disk that cannot read a block returns EIO until the block is written again. This file is the one place that
// tells such a block from other errors. The same error may also pass, as after the reset of a controller, so
// a caller must not discard an unreadable block that may be the only copy of its data.

// BlockSize is the unit in which a file becomes unreadable.
const BlockSize = 4096

// ErrUnreadable matches an UnreadableError, and other errors that such a block has caused.
var ErrUnreadable = errors.New("a block is unreadable")

// UnreadableError reports a block of a file whose read has failed twice.
type UnreadableError struct {
	Path     string
	Position int64 // of the block
	Cause    error
}

func (e *UnreadableError) Error() string {
	return fmt.Sprintf("the block at byte %d is unreadable: %v", e.Position, e.Cause)
}

// Unwrap returns the error of the read.
func (e *UnreadableError) Unwrap() error { return e.Cause }

// Is matches ErrUnreadable.
func (e *UnreadableError) Is(target error) bool { return target == ErrUnreadable }

// End is the position of the next block.
func (e *UnreadableError) End() int64 { return e.Position + BlockSize }

// Lasts reads the block again, and reports whether it is still unreadable. Other errors, such as that of
// a file that has been deleted meanwhile, say nothing about the block.
func (e *UnreadableError) Lasts(fsys FS) bool {
	f, err := fsys.Open(e.Path)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // it was only read
	_, err = f.ReadAt(make([]byte, BlockSize), e.Position)
	return isFailedRead(err)
}

// AsUnreadable returns the UnreadableError in err, or nil.
func AsUnreadable(err error) *UnreadableError {
	block, _ := errors.AsType[*UnreadableError](err)
	return block
}

// OnlyCopy adds the remedy to the error of an unreadable block that the caller refuses to discard.
// It returns other errors unchanged.
func OnlyCopy(err error) error {
	block := AsUnreadable(err)
	if block == nil {
		return err
	}
	overwrite := shell.Program("dd", "if=/dev/zero", "of="+block.Path, fmt.Sprint("bs=", BlockSize),
		fmt.Sprint("seek=", block.Position/BlockSize), "count=1", "conv=notrunc,fsync")
	return fmt.Errorf("%w; it may hold the only copy of records, so it is kept in case the error passes. "+
		"To give those records up, run: %s", err, overwrite)
}

// ReadAt is f.ReadAt, but repeats a read that fails with EIO block by block. If a block fails again, it returns
// the bytes before that block and an *UnreadableError.
func ReadAt(f File, p []byte, position int64) (int, error) {
	n, err := f.ReadAt(p, position)
	if !isFailedRead(err) {
		return n, err
	}
	for n < len(p) {
		at := position + int64(n)
		block := at - at%BlockSize
		end := int(min(block+BlockSize-position, int64(len(p))))
		read, err := f.ReadAt(p[n:end], at)
		if isFailedRead(err) {
			return n, &UnreadableError{Path: f.Name(), Position: block, Cause: err}
		}
		n += read
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// BlockReader reads a file with ReadAt.
type BlockReader struct{ File File }

// ReadAt implements io.ReaderAt.
func (r BlockReader) ReadAt(p []byte, position int64) (int, error) {
	return ReadAt(r.File, p, position)
}

// isFailedRead excludes ErrRewrite, whose EIO comes from a write or a sync.
func isFailedRead(err error) bool {
	return errors.Is(err, syscall.EIO) && !errors.Is(err, ErrRewrite)
}

// ReadAround is ReadAt, but puts zeros in place of unreadable blocks, and returns those in order.
func ReadAround(f File, p []byte, position int64) (n int, unreadable []*UnreadableError, err error) {
	for {
		read, err := ReadAt(f, p[n:], position+int64(n))
		n += read
		block := AsUnreadable(err)
		if block == nil {
			return n, unreadable, err
		}
		size, err := f.Size()
		if err != nil {
			return n, unreadable, err
		}
		end := int(min(block.End()-position, size-position, int64(len(p))))
		if end <= n { // the read has failed behind the end of the file
			return n, unreadable, io.EOF
		}
		unreadable = append(unreadable, block)
		clear(p[n:end])
		n = end
		if n == len(p) {
			return n, unreadable, nil
		}
	}
}

// ZeroUnreadable returns a file whose unreadable blocks read as zeros. It is for a reader that detects those
// as corruption, or that copies corrupt bytes.
func ZeroUnreadable(f File) File { return zeroingFile{f} }

type zeroingFile struct{ File }

func (f zeroingFile) ReadAt(p []byte, position int64) (int, error) {
	n, _, err := ReadAround(f.File, p, position)
	return n, err
}

// ZeroUnreadableIn returns a file system whose Open applies ZeroUnreadable. It has no optional capabilities.
func ZeroUnreadableIn(fsys FS) FS { return zeroingFS{fsys} }

type zeroingFS struct{ FS }

func (z zeroingFS) Open(name string) (File, error) {
	f, err := z.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return ZeroUnreadable(f), nil
}
