package journal

import (
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// An unreadable block of the journal is handled like a corrupt one, and one of a segment is overwritten with its
// entries. The error may pass, however.
//
// Invariant: a block is given up only if the journal has its content, or other brokers have every committed
// record that it may hold. Otherwise the partition waits (held.go), or the restore fails and is repeated.
//
// A target is a segment that is being restored, and its pending entries are those of its next write (applier.go).
// vfs.OnlyCopy adds the operator's remedy to the error of a block that is not given up.

// readAround is readPadded with zeros in place of unreadable blocks, which it returns.
func readAround(f vfs.File, b []byte, at int64) ([]*vfs.UnreadableError, error) {
	n, unreadable, err := vfs.ReadAround(f, b, at)
	clear(b[n:])
	if errors.Is(err, io.EOF) {
		return unreadable, nil
	}
	return unreadable, err
}

// isReplicated is Replicated for the path of a partition directory.
func (j *Journal) isReplicated(dir string) bool {
	return j.Replicated != nil && j.Replicated(filepath.Base(dir))
}

// skipFrames returns nil if targets can do without the frames that an unreadable block hides.
func (a *applier) skipFrames(targets []*target, unreadable error) error {
	hasOnlyCopy := slices.ContainsFunc(targets, func(t *target) bool { return !a.j.isReplicated(filepath.Dir(t.path)) })
	if hasOnlyCopy {
		return vfs.OnlyCopy(unreadable)
	}
	a.j.logger.Error("skipped an unreadable block of the commit journal", slog.Any("error", unreadable))
	return nil
}

// rewriteHeader is vfs.Rewrite for the readable copies of the header.
func (f *file) rewriteHeader() error {
	switch len(f.unreadableHeaders) {
	case 0:
		return vfs.Rewrite(f.File, 0, firstFrame)
	case 1: // the copies are at 0 and blockSize
		other := blockSize - f.unreadableHeaders[0].Position
		return vfs.Rewrite(f.File, other, other+blockSize)
	}
	return nil
}

// applyOverUnreadable applies the pending entries of a target. It first zeroes the unreadable blocks in their way,
// because the kernel cannot write a part of one. Zeros that remain are found and repaired as corruption.
func (a *applier) applyOverUnreadable(t *target) (unapplied []storedEntry, err error) {
	zeroed := map[int64]bool{}
	for {
		unapplied, err = apply(t.file, t.pending, t.restarted)
		block := vfs.AsUnreadable(err)
		inSegment := block != nil && block.Path == t.file.Name()
		if !inSegment || zeroed[block.Position] {
			return unapplied, err
		}
		size, sizeErr := t.file.Size()
		if sizeErr != nil {
			return unapplied, errors.Join(err, sizeErr)
		}
		inJournal := covers(t.pending, block.Position, min(block.End(), size))
		hasOtherCopy := inJournal || a.j.isReplicated(filepath.Dir(t.path))
		if !hasOtherCopy {
			return unapplied, vfs.OnlyCopy(err)
		}
		a.j.logger.Error("overwriting an unreadable block of a segment", slog.Any("error", err))
		zeroed[block.Position] = true
		err = zeroBlock(t.file, block, size)
		if err != nil {
			return unapplied, err
		}
	}
}

// covers reports whether entries, which are in order, have all the bytes [from, to) of their segment.
func covers(entries []storedEntry, from, to int64) bool {
	for _, e := range entries {
		if e.position <= from {
			from = max(from, e.end())
		}
	}
	return from >= to
}

// zeroBlock overwrites a whole block of a file, and keeps the file's size.
func zeroBlock(f vfs.File, block *vfs.UnreadableError, size int64) error {
	_, err := f.WriteAt(make([]byte, vfs.BlockSize), block.Position)
	if err != nil || block.End() <= size {
		return err
	}
	return f.Truncate(size)
}
