package log

import (
	"sync/atomic"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Stretch is a byte range of a segment for zero-copy transfer with sendfile. It owns a file
// descriptor until Close.
type Stretch struct {
	FD   int
	At   int64
	Size int
	// UpTo is above all offsets in it, and is where the next read begins.
	UpTo id.Offset
}

// Close releases the descriptor.
func (s *Stretch) Close() {
	platform.CloseDuplicate(s.FD)
	stretches.Add(-1)
}

// maxStretches limits open stretches across all logs, since clients that stop reading hold theirs. Beyond it,
// fetches use Read.
const maxStretches = 64

var stretches atomic.Int32

// SendTo sends the remaining bytes to c and advances by the number sent, which it returns.
func (s *Stretch) SendTo(c syscall.RawConn) (int, error) {
	n, err := platform.SendFile(c, s.FD, s.At, s.Size)
	s.At = s.At + int64(n)
	s.Size = s.Size - n
	return n, err
}

// minStretch is the smallest size in bytes that justifies a descriptor and an extra system call.
const minStretch = 64 << 10

// readAhead is an upper bound on the kernel's readahead, in bytes.
const readAhead = 4 << 20

// verifiedRanges tracks the bytes of a segment that this process wrote or validated, and may send
// without a CRC check. They are trusted only while no other process modifies the file and they stay
// in the page cache, because the disk may return different data.
//
// The verified bytes are those below to, and those at or above from. A nil value has none. A change by another
// process shows as a modification time that this process cannot have caused (see changedByOthers).
//
// Invariant: an emptied marker is never verified, because the caller has to remove it from a consumer's response.
type verifiedRanges struct {
	from     atomic.Int64 // bytes from here on were written by this process
	to       atomic.Int64 // bytes below were read and validated
	bad      atomic.Bool  // corruption was found; disables zero-copy
	modified atomic.Int64 // modification time when the first bytes were verified, or 0
	appended atomic.Int64 // the machine's time after the last append, or 0
}

// verifiedFrom returns the ranges of a file whose first size bytes are unverified.
func verifiedFrom(size int64) *verifiedRanges {
	p := &verifiedRanges{}
	p.from.Store(size)
	return p
}

// wrote records the time of an append, so that it is not taken for another process's change. Reading the file's own
// time after each append would make the journal's syncs slower (see vfs.FS.Lookup).
func (p *verifiedRanges) wrote(f vfs.File) {
	if p != nil {
		p.beforeCheck(f)
		p.appended.Store(time.Now().UnixNano())
	}
}

// changedByOthers reports whether the file's modification time is neither the known one nor that of a later append.
func (p *verifiedRanges) changedByOthers(f vfs.File) bool {
	modified, known := vfs.Modified(f), p.modified.Load()
	return modified < known || modified > max(known, p.appended.Load())
}

// forget marks a whole file of that size unverified.
func (p *verifiedRanges) forget(size int64) {
	if p != nil {
		p.from.Store(size)
		p.to.Store(0)
		p.modified.Store(0)
		p.appended.Store(0)
	}
}

// exclude marks the bytes below end, where an emptied marker ends, unverified.
func (p *verifiedRanges) exclude(end int64) {
	if p != nil {
		p.from.Store(max(end, p.from.Load()))
		p.to.Store(0)
	}
}

// beforeCheck records the modification time, unless earlier bytes were verified.
func (p *verifiedRanges) beforeCheck(f vfs.File) {
	if p != nil && p.modified.Load() == 0 {
		p.modified.CompareAndSwap(0, vfs.Modified(f))
	}
}

// confirmCached reports whether a range, which includes its readahead, is in the page cache. If not, it marks
// the whole file unverified.
func (p *verifiedRanges) confirmCached(fd int, from, to, size int64) bool {
	if platform.InMemory(fd, from, to) {
		return true
	}
	p.from.Store(size)
	p.to.Store(0)
	return false
}

// checked notes that the bytes [from, to) were read and valid. They count only if they extend the verified
// prefix.
func (p *verifiedRanges) checked(from, to int64) {
	if p == nil {
		return
	}
	for {
		was := p.to.Load()
		extendsPrefix := from <= was && was < to
		if !extendsPrefix {
			return
		}
		stored := p.to.CompareAndSwap(was, to)
		if stored {
			return
		}
	}
}

// holds reports whether all bytes in [from, to) are verified.
func (p *verifiedRanges) holds(from, to int64) bool {
	switch {
	case p == nil || p.bad.Load():
		return false
	case from >= p.from.Load():
		return true // this process wrote them
	case to <= p.to.Load():
		return true // it has validated them
	}
	return p.to.Load() >= p.from.Load() // the two ranges meet, and so cover the file
}

// Stretch is the zero-copy form of Read. It returns nil if there is no large verified range or no OS
// file. The caller then uses Read, which also reports any error.
func (l *Log) Stretch(f Fetch) *Stretch {
	l.segments.replacing.RLock()
	defer l.segments.replacing.RUnlock()
	v := l.segments.current.Load()
	limit := min(f.UpTo, v.end)
	inRange := v.start <= f.Offset && f.Offset < limit
	if v.closed || !inRange || f.MaxBytes < minStretch {
		return nil
	}
	i := v.find(f.Offset)
	if i == len(v.sealed) && v.active.caches(f.Offset) {
		return nil // it is in memory
	}
	r := l.reader.segment(v, i)
	if i == len(v.sealed) && r.size-int64(r.floor(int64(f.Offset-r.base)).position) < minStretch {
		return nil // too close to the log end, which the index shows without a read
	}
	at, found, err := r.locate(f.Offset)
	switch {
	case err != nil || !found:
		return nil
	case at.size > int64(f.MaxBytes) && !f.MinOneBatch:
		return nil // not even the first batch fits
	case at.size == record.HeaderSize:
		return nil // the caller may want to skip empty batches, so it has to see them
	case !r.verified.holds(at.pos, at.pos+at.size):
		return nil // this saves the search for the end
	}
	batches, ok := r.rangeFrom(at, max(int64(f.MaxBytes), at.size), limit)
	to := at.pos + batches.size
	inFile := journal.InFile(r.log, r.size)
	switch {
	case !ok || batches.size < minStretch:
		return nil
	case to > inFile:
		return nil // the last bytes are only in the journal's write cache
	case !r.verified.holds(at.pos, to):
		return nil // sendfile checks no CRC
	case r.verified.changedByOthers(r.log):
		return nil
	}
	inUse := stretches.Add(1)
	if inUse > maxStretches {
		stretches.Add(-1)
		return nil
	}
	s := &Stretch{At: at.pos, Size: int(batches.size), UpTo: batches.upTo}
	s.FD, err = vfs.Duplicate(r.log)
	if err != nil {
		stretches.Add(-1)
		return nil
	}
	cached := r.verified.confirmCached(s.FD, at.pos, min(to+readAhead, inFile), r.size)
	if !cached || l.segments.current.Load().gen != v.gen { // evicted or rewritten meanwhile
		s.Close()
		return nil
	}
	return s
}
