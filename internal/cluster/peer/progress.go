package peer

import (
	"bufio"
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
}

func newReplyReader(from io.Reader, report func()) *replyReader {
	r := &replyReader{transfer: transfer{report: report}, from: from}
	r.buffered = bufio.NewReaderSize(r, 64<<10)
	return r
}

func (r *replyReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	if n > 0 {
		r.moved()
	}
	return n, err
}

// next reads one frame. Its transit time starts with its first byte, so the wait for a reply does not count.
func (r *replyReader) next(recycle bool) (frame, error) {
	r.since = time.Time{}
	if _, err := r.buffered.Peek(1); err != nil {
		return frame{}, err
	}
	r.since = time.Now()
	return readFrame(r.buffered, maxFrame, recycle)
}

// progress restarts the idle timeouts of the pending calls.
func (p *peerConn) progress() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, call := range p.pending {
		idle.Progress(call.ctx)
	}
}
