package peer

import (
	"bufio"
	"encoding/binary"
	"io"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/idle"
)

// A frame that is slow to cross the link delays every call on its connection, so its bytes count as
// progress for all of them (see package idle). Faster frames do not count: ordinary traffic must
// not keep a call alive whose handler hangs.

// slowFrame is how long a frame is in transit before it counts, and the interval between reports.
const slowFrame = 100 * time.Millisecond

// transfer reports the progress of one direction of a connection. One goroutine uses it.
type transfer struct {
	report func()    // nil: no calls wait on this side
	since  time.Time // start of the frame, or the last report; zero between frames
}

// moved is called when bytes have been read or written.
func (t *transfer) moved() {
	if t.report != nil && !t.since.IsZero() && time.Since(t.since) >= slowFrame {
		t.since = time.Now()
		t.report()
	}
}

// replyReader reads the frames of a dialed connection and reports their progress.
type replyReader struct {
	transfer
	from     io.Reader
	buffered *bufio.Reader
	received int64 // bytes read from from
	frameEnd int64 // position of the end of the latest frame in those bytes
}

func newReplyReader(from io.Reader, report func()) *replyReader {
	r := &replyReader{report: report, from: from}
	r.buffered = bufio.NewReaderSize(r, 64<<10)
	return r
}

func (r *replyReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	if n > 0 {
		r.received += int64(n)
		r.moved()
	}
	return n, err
}

// next reads one frame. Its transit time starts with its first byte, so the wait for a reply does not count.
// If a read deadline has interrupted the previous call inside a frame, that frame is skipped.
func (r *replyReader) next(recycle bool) (frame, error) {
	if _, err := r.buffered.Discard(int(r.frameEnd - r.position())); err != nil {
		return frame{}, err
	}
	r.since = time.Time{}
	length, err := r.buffered.Peek(4)
	if err != nil {
		return frame{}, err
	}
	r.since = time.Now()
	r.frameEnd = r.position() + 4 + int64(binary.BigEndian.Uint32(length))
	return readFrame(r.buffered, maxFrame, recycle)
}

// position is the number of bytes that have been consumed.
func (r *replyReader) position() int64 { return r.received - int64(r.buffered.Buffered()) }

// progress restarts the idle timeouts of the pending calls.
func (p *peerConn) progress() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, call := range p.pending {
		idle.Progress(call.ctx)
	}
}
