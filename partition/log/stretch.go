package log

import (
	"sync/atomic"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/platform"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// Stretch is a run of batches in a file, to be sent from there. It holds a descriptor of its own until Close.
type Stretch struct {
	FD   int
	At   int64
	Size int
	// UpTo is above all offsets in it.
	UpTo id.Offset
}

// Close lets go of the file.
func (s *Stretch) Close() {
	platform.CloseDuplicate(s.FD)
	stretches.Add(-1)
}

// mostStretches bounds them for all logs, since clients who do not read keep theirs. Beyond it Read serves.
const maxStretches = 64

var stretches atomic.Int32

// SendTo writes to a connection what of the stretch it has not taken yet, as Write does.
func (s *Stretch) SendTo(c syscall.RawConn) (int, error) {
	n, err := platform.SendFile(c, s.FD, s.At, s.Size)
	s.At, s.Size = s.At+int64(n), s.Size-n
	return n, err
}

// minStretch is what is worth a descriptor and a system call of its own.
const minStretch = 64 << 10

// readAhead is more than the system reads from a disk unasked.
const readAhead = 4 << 20

// proven is what of a segment's file this process knows to be good: it wrote it, or has checked it. That holds while nobody else writes there, and while it
// is in memory: a disk may return something else.
type verifiedRanges struct {
	from     atomic.Int64 // to the end it is our own
	to       atomic.Int64 // from the start it was read and checked
	bad      atomic.Bool  // it has changed since: nothing is sent from the file any more
	modified atomic.Int64 // when the file was written to last, as far as this process knows; 0: it has not looked yet
}

// provenFrom is for a file of that size that is still to be checked. What is appended to it is our own.
func verifiedFrom(size int64) *verifiedRanges {
	p := &verifiedRanges{}
	p.from.Store(size)
	return p
}

func (p *verifiedRanges) wrote(f vfs.File) {
	if p != nil {
		p.modified.Store(vfs.Modified(f))
	}
}

// toCheck is called before a part of the file is read to be checked.
func (p *verifiedRanges) beforeCheck(f vfs.File) {
	if p != nil && p.modified.Load() == 0 {
		p.modified.CompareAndSwap(0, vfs.Modified(f))
	}
}

// inMemory says whether a part of the file, and what the system would read with it, has stayed in memory. If not, all is to be checked again.
func (p *verifiedRanges) inMemory(fd int, from, to, size int64) bool {
	if platform.InMemory(fd, from, min(to+readAhead, size)) {
		return true
	}
	p.from.Store(size)
	p.to.Store(0)
	return false
}

// checked notes that bytes were read and good.
func (p *verifiedRanges) checked(from, to int64) {
	if p == nil {
		return
	}
	for was := p.to.Load(); from <= was && to > was && !p.to.CompareAndSwap(was, to); was = p.to.Load() {
	}
}

func (p *verifiedRanges) holds(from, to int64) bool {
	return p != nil && !p.bad.Load() && (from >= p.from.Load() || to <= p.to.Load() || p.to.Load() >= p.from.Load())
}

// Stretch is Read for much at once: the bytes stay in their file. As with Apache Kafka the last batch may be cut off by MaxBytes; consumers
// ask for it again. nil: there is no long run that is known to be good, or the file is none of the system's. Then Read has what there is, and
// the errors.
func (l *Log) Stretch(f Fetch) *Stretch {
	l.replacing.RLock()
	defer l.replacing.RUnlock()
	v := l.view.Load()
	limit := min(f.UpTo, v.end)
	if v.closed || f.MaxBytes < minStretch || f.Offset < v.start || f.Offset >= limit {
		return nil
	}
	i := v.find(f.Offset)
	if a := &v.active; i == len(v.sealed) && (a.recent[0].holds(f.Offset) || a.recent[1].holds(f.Offset)) {
		return nil // it is in memory
	}
	r := l.reader(v, i)
	to := r.size
	if limit < r.next {
		if i < len(v.sealed) {
			return nil
		}
		to = int64(floorEntry(v.active.index, int64(limit-1-r.base)).position) // what is before it ends below the limit
	}
	at, found, err := r.locate(f.Offset)
	if to = min(to, at.pos+int64(f.MaxBytes)); err != nil || !found || to-at.pos < max(at.size, minStretch) || !r.verified.holds(at.pos, to) || vfs.Modified(r.log) != r.verified.modified.Load() {
		return nil
	}
	if stretches.Add(1) > maxStretches {
		stretches.Add(-1)
		return nil
	}
	s := &Stretch{At: at.pos, Size: int(to - at.pos), UpTo: min(limit, r.next)}
	if s.FD, err = vfs.Duplicate(r.log); err != nil {
		stretches.Add(-1)
		return nil
	}
	if !r.verified.inMemory(s.FD, at.pos, to, r.size) || l.view.Load().gen != v.gen { // what is there may be other records meanwhile
		s.Close()
		return nil
	}
	return s
}
