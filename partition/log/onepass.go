package log

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Recovery rewrites unsynced bytes, validates them, and rebuilds the indexes, the epochs and the
// producer state. The types in this file let one pass over the segments serve all of that. Only a
// corrupt log is read again.

// rewritingFile has the effect of vfs.Rewrite on the bytes that are read through it. Reads must not skip any.
//
// After a failed sync the kernel may keep pages that it has not written and no longer considers dirty. Writing
// the bytes back as they are read makes the caller's next sync include them.
type rewritingFile struct {
	vfs.File
	done, size int64 // the bytes in [done, size) have yet to be rewritten
}

func (f *rewritingFile) ReadAt(p []byte, at int64) (int, error) {
	n, readErr := f.File.ReadAt(p, at)
	from := max(at, f.done)
	to := at + int64(n)
	if from >= to {
		return n, readErr
	}
	_, err := f.WriteAt(p[from-at:n], from)
	if err == nil {
		f.done = to
		return n, readErr
	}
	// A full copy-on-write file system refuses overwrites. The file is then evicted from the page cache and
	// read again, so that the scan sees what is on disk.
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = vfs.Reload(f.File)
	}
	if err != nil {
		return 0, fmt.Errorf("%w: %w", vfs.ErrRewrite, err)
	}
	f.done = f.size
	return f.File.ReadAt(p, at)
}

// producerScan applies the batches of a recovery scan to the newest producer snapshot.
//
// opener.scanGivesProducers decides whether the result may be used. Otherwise Open replays the headers.
type producerScan struct {
	producerSnapshot
	from     id.Offset // of the snapshot
	hadOpen  bool      // the snapshot has an open transaction
	unstable *unstable
	aborted  []aborted            // since from
	atRolls  map[id.Offset][]byte // the encoded state at the bases of later segments

	next     id.Offset // the end of the last batch
	repeated bool      // the scan went back, so the state is wrong
	doubtful bool      // a header may be partly zeros, so the state may be wrong
}

func (p *producerScan) add(b record.Batch, now int64) {
	p.repeated = p.repeated || b.BaseOffset() < p.next
	p.doubtful = p.doubtful || mayBeZeroed(b)
	p.next = b.LastOffset() + 1
	if p.repeated || b.BaseOffset() < p.from {
		return
	}
	p.transactional = p.transactional || b.IsTransactional()
	began, ended := p.producers.update(b, now)
	found := p.unstable.note(b, began, ended)
	if found != nil {
		p.aborted = append(p.aborted, *found)
	}
}
