package broker

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/barnabas-mq/barnabas/internal/memory"
)

// headSize is what every request begins with: API key, version, correlation id.
const headSize = 8

// refusedWait is how long more of a refused request is waited for, to tell in the log who sent it.
const refusedWait = 50 * time.Millisecond

// A refusal ends a connection with one log line.
type refusal struct {
	why string // a constant, for metrics
	msg string // for people
}

func (r *refusal) Error() string { return r.msg }

func refuse(why, format string, args ...any) *refusal {
	return &refusal{why: why, msg: fmt.Sprintf(format, args...)}
}

// frame is one request as it came.
type frame struct {
	key, version int16
	corr         int32
	body         []byte // after the head
}

// token is what came, where it was no request.
func (f *frame) token() []byte {
	b := binary.BigEndian.AppendUint16(make([]byte, 0, headSize+len(f.body)), uint16(f.key))
	b = binary.BigEndian.AppendUint16(b, uint16(f.version))
	return append(binary.BigEndian.AppendUint32(b, uint32(f.corr)), f.body...)
}

// frameReader reads frames from one connection. deadline sets the connection's read deadline.
type frameReader struct {
	in       *bufio.Reader
	deadline func(time.Time) error
	idle     time.Duration
	timeout  time.Duration
	budget   *memory.Semaphore
	host     string // of the client
	// most is the largest size of any frame, 0 for no such limit: what is larger is refused without waiting for more of it.
	most int
	// limit returns the largest size of a request's frame, or a refusal.
	limit func(key, version int16) (int, error)
	// rest waits while the client is over its quota. Nothing of its next request is kept meanwhile. nil: there are no quotas.
	rest func(context.Context) error
	// room waits until a large request may be read ahead. It takes nothing of the budget meanwhile: others would wait for that. nil: it may.
	room func(ctx context.Context, key int16, n int) error
	// Bodies live until done: in buf if they are small, or else in what others use again, so that no connection that rests holds much.
	buf   [4 << 10]byte
	large *[]byte
	held  int64 // bytes taken from the budget
}

// done gives back what the last frame took. Its body is not used any more.
func (r *frameReader) done() {
	if r.large != nil {
		large.Put(r.large)
		r.large = nil
	}
	r.budget.Release(r.held)
	r.held = 0
}

// next reads one frame, when the one before is done. It allocates for what has arrived, never for what is announced. Errors: *refusal, io.EOF
// between frames, others of the connection.
func (r *frameReader) next(ctx context.Context) (frame, error) {
	if err := r.deadline(time.Now().Add(r.idle)); err != nil {
		return frame{}, err
	}
	if _, err := r.in.Peek(1); err != nil {
		return frame{}, err // between frames
	}
	if r.rest != nil {
		if err := r.rest(ctx); err != nil {
			return frame{}, err
		}
	}
	var head [4 + headSize]byte
	if r.in.Buffered() < 4 {
		if err := r.deadline(time.Now().Add(r.timeout)); err != nil {
			return frame{}, err
		}
	}
	if _, err := io.ReadFull(r.in, head[:4]); err != nil {
		return frame{}, cutOff(err)
	}
	size := int(int32(binary.BigEndian.Uint32(head[:])))
	if size < headSize {
		return frame{}, refuse("frame size", "invalid request size %d: the client may be using another protocol", size)
	}
	tooLarge := r.most > 0 && size > r.most
	if tooLarge && head[0] == 22 && head[1] == 3 { // what TLS begins with
		return frame{}, refuse("tls", "TLS handshake on a plaintext listener: set security.protocol=PLAINTEXT or SASL_PLAINTEXT on the client")
	}
	wait := r.timeout
	if tooLarge {
		wait = refusedWait // its head can only tell who it is
	}
	if r.in.Buffered() < size { // else it has ended already
		if err := r.deadline(time.Now().Add(wait)); err != nil {
			return frame{}, err
		}
	}
	if _, err := io.ReadFull(r.in, head[4:]); err != nil {
		if tooLarge {
			return frame{}, refuse("frame size", "request of %d bytes is too large: socket.request.max.bytes allows at most %d; the client may be using another protocol", size, r.most)
		}
		return frame{}, cutOff(err)
	}
	f := frame{
		key:     int16(binary.BigEndian.Uint16(head[4:])),
		version: int16(binary.BigEndian.Uint16(head[6:])),
		corr:    int32(binary.BigEndian.Uint32(head[8:])),
	}
	limit, err := r.limit(f.key, f.version)
	if err != nil {
		// The client id says who it is; it may not be there.
		f.body = r.peek(size - headSize)
		return f, err
	}
	if size > limit {
		f.body = r.peek(size - headSize)
		return f, refuse("frame size", "request of %d bytes is too large: at most %d are allowed for this API", size, limit)
	}
	err = r.body(ctx, &f, size-headSize)
	return f, err
}

// peek returns what little of a refused request is there already.
func (r *frameReader) peek(n int) []byte {
	if err := r.deadline(time.Now().Add(refusedWait)); err != nil {
		return nil
	}
	b := make([]byte, min(n, 256))
	got, _ := io.ReadAtLeast(r.in, b, min(len(b), 2))
	return b[:got]
}

func (r *frameReader) body(ctx context.Context, f *frame, n int) error {
	if n <= len(r.buf) {
		f.body = r.buf[:n]
		_, err := io.ReadFull(r.in, f.body)
		return cutOff(err)
	}
	r.large = large.Get(min(n, smallFrame))
	b := (*r.large)[:min(n, smallFrame)]
	if _, err := io.ReadFull(r.in, b); err != nil {
		return cutOff(err)
	}
	if n <= smallFrame {
		f.body = b
		return nil
	}
	if r.room != nil {
		if err := r.room(ctx, f.key, n); err != nil {
			return err
		}
	}
	want := min(int64(n), r.budget.Size()) // a request above the pool's size is received alone
	if err := r.budget.Acquire(ctx, r.host, want); err != nil {
		return err
	}
	r.held = want
	all, until := r.budget.Transfer(n), time.Now().Add(r.timeout+time.Duration(n>>20)*time.Second)
	for have := len(b); have < n; have = len(b) {
		if cap(b) < n {
			size := min(2*have, n)
			if 8*have >= n {
				size = n // an eighth has come: the peer means it
			}
			grown := large.Get(size)
			copy(*grown, b)
			large.Put(r.large)
			r.large = grown
		}
		b = (*r.large)[:min(cap(*r.large), n)]
		if err := r.fill(b[have:], all, until); err != nil {
			return err
		}
	}
	f.body = b
	return nil
}

// fill reads a part of a large frame.
func (r *frameReader) fill(b []byte, all *memory.Transfer, until time.Time) error {
	for len(b) > 0 {
		if all.TooSlow() {
			return refuse("slow", "the client sends a large request too slowly while the request memory pool is full")
		}
		look := time.Now().Add(memory.ProgressInterval)
		if until.Before(look) {
			look = until
		}
		if err := r.deadline(look); err != nil {
			return err
		}
		n, err := io.ReadFull(r.in, b)
		b = b[n:]
		all.Advance(n)
		if err != nil && (!errors.Is(err, os.ErrDeadlineExceeded) || !time.Now().Before(until)) {
			return cutOff(err)
		}
	}
	return nil
}

// cutOff is the error of a frame that has begun and does not end.
func cutOff(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, os.ErrDeadlineExceeded):
		return refuse("truncated", "timed out reading a request")
	}
	return refuse("truncated", "the client disconnected in the middle of a request")
}

// parseHeader reads the rest of a request's header: client id and, if flexible, tags, which are ignored.
func parseHeader(body []byte, flexible bool) (clientID string, rest []byte, err error) {
	if len(body) < 2 {
		return "", nil, errHeader
	}
	n := int(int16(binary.BigEndian.Uint16(body)))
	rest = body[2:]
	if n > 0 {
		if n > len(rest) {
			return "", nil, errHeader
		}
		clientID, rest = string(rest[:n]), rest[n:]
	}
	if !flexible {
		return clientID, rest, nil
	}
	tags, rest, ok := uvarint(rest)
	for ; ok && tags > 0; tags-- {
		var size uint32
		if _, rest, ok = uvarint(rest); !ok {
			break
		}
		if size, rest, ok = uvarint(rest); !ok || int64(size) > int64(len(rest)) {
			ok = false
			break
		}
		rest = rest[size:]
	}
	if !ok {
		return clientID, nil, errHeader
	}
	return clientID, rest, nil
}

var errHeader = errors.New("truncated request header")

func uvarint(b []byte) (uint32, []byte, bool) {
	v, n := binary.Uvarint(b)
	if n <= 0 || n > 5 || v > 1<<32-1 {
		return 0, nil, false
	}
	return uint32(v), b[n:], true
}
