// Package transport is the connection layer of the Kafka port: TLS, request framing, response writing and the memory budgets of each.
// It knows no individual API.
package transport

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

// HeadSize is what every request begins with: API key, version, correlation id.
const HeadSize = 8

// SmallFrame is the size up to which requests and responses take nothing from the shared pools.
const SmallFrame = 64 << 10

// refusedWait is how long more of a refused request is waited for, to tell in the log who sent it.
const refusedWait = 50 * time.Millisecond

// A Refusal ends a connection with one log line.
type Refusal struct {
	Reason  string // a constant, for metrics
	Message string // for people
}

func (r *Refusal) Error() string { return r.Message }

// Refuse returns a Refusal with a formatted message.
func Refuse(why, format string, args ...any) *Refusal {
	return &Refusal{Reason: why, Message: fmt.Sprintf(format, args...)}
}

// Frame is one request as it came.
type Frame struct {
	Key, Version  int16
	CorrelationID int32
	Body          []byte // after the head
}

// Token is what came, where it was no request.
func (f *Frame) Token() []byte {
	b := binary.BigEndian.AppendUint16(make([]byte, 0, HeadSize+len(f.Body)), uint16(f.Key))
	b = binary.BigEndian.AppendUint16(b, uint16(f.Version))
	return append(binary.BigEndian.AppendUint32(b, uint32(f.CorrelationID)), f.Body...)
}

// FrameReader reads frames from one connection. deadline sets the connection's read deadline.
type FrameReader struct {
	In       *bufio.Reader
	Deadline func(time.Time) error
	Idle     time.Duration
	Timeout  time.Duration
	Budget   *memory.Semaphore
	Host     string // of the client
	// MaxBytes is the largest size of any frame, 0 for no such limit: what is larger is refused without waiting for more of it.
	MaxBytes int
	// Limit returns the largest size of a request's frame, or a refusal.
	Limit func(key, version int16) (int, error)
	// Throttle waits while the client is over its quota. Nothing of its next request is kept meanwhile. nil: there are no quotas.
	Throttle func(context.Context) error
	// AwaitBacklog waits until a large request may be read ahead. It takes nothing of the budget meanwhile: others would wait for that. nil: it may.
	AwaitBacklog func(ctx context.Context, key int16, n int) error
	// Bodies live until done: in buf if they are small, or else in what others use again, so that no connection that rests holds much.
	buf   [4 << 10]byte
	large *[]byte
	held  int64 // bytes taken from the budget
}

// Done gives back what the last frame took. Its body is not used any more.
func (r *FrameReader) Done() {
	if r.large != nil {
		large.Put(r.large)
		r.large = nil
	}
	r.Budget.Release(r.held)
	r.held = 0
}

// Next reads one frame, when the one before is done. It allocates for what has arrived, never for what is announced. Errors: *refusal, io.EOF
// between frames, others of the connection.
func (r *FrameReader) Next(ctx context.Context) (Frame, error) {
	if err := r.Deadline(time.Now().Add(r.Idle)); err != nil {
		return Frame{}, err
	}
	if _, err := r.In.Peek(1); err != nil {
		return Frame{}, err // between frames
	}
	if r.Throttle != nil {
		if err := r.Throttle(ctx); err != nil {
			return Frame{}, err
		}
	}
	var head [4 + HeadSize]byte
	if r.In.Buffered() < 4 {
		if err := r.Deadline(time.Now().Add(r.Timeout)); err != nil {
			return Frame{}, err
		}
	}
	if _, err := io.ReadFull(r.In, head[:4]); err != nil {
		return Frame{}, truncatedError(err)
	}
	size := int(int32(binary.BigEndian.Uint32(head[:])))
	if size < HeadSize {
		return Frame{}, Refuse("frame size", "invalid request size %d: the client may be using another protocol", size)
	}
	tooLarge := r.MaxBytes > 0 && size > r.MaxBytes
	if tooLarge && head[0] == 22 && head[1] == 3 { // what TLS begins with
		return Frame{}, Refuse("tls", "TLS handshake on a plaintext listener: set security.protocol=PLAINTEXT or SASL_PLAINTEXT on the client")
	}
	wait := r.Timeout
	if tooLarge {
		wait = refusedWait // its head can only tell who it is
	}
	if r.In.Buffered() < size { // else it has ended already
		if err := r.Deadline(time.Now().Add(wait)); err != nil {
			return Frame{}, err
		}
	}
	if _, err := io.ReadFull(r.In, head[4:]); err != nil {
		if tooLarge {
			return Frame{}, Refuse("frame size", "request of %d bytes is too large: socket.request.max.bytes allows at most %d; the client may be using another protocol", size, r.MaxBytes)
		}
		return Frame{}, truncatedError(err)
	}
	f := Frame{
		Key:           int16(binary.BigEndian.Uint16(head[4:])),
		Version:       int16(binary.BigEndian.Uint16(head[6:])),
		CorrelationID: int32(binary.BigEndian.Uint32(head[8:])),
	}
	limit, err := r.Limit(f.Key, f.Version)
	if err != nil {
		// The client id says who it is; it may not be there.
		f.Body = r.peek(size - HeadSize)
		return f, err
	}
	if size > limit {
		f.Body = r.peek(size - HeadSize)
		return f, Refuse("frame size", "request of %d bytes is too large: at most %d are allowed for this API", size, limit)
	}
	err = r.body(ctx, &f, size-HeadSize)
	return f, err
}

// peek returns what little of a refused request is there already.
func (r *FrameReader) peek(n int) []byte {
	if err := r.Deadline(time.Now().Add(refusedWait)); err != nil {
		return nil
	}
	b := make([]byte, min(n, 256))
	got, _ := io.ReadAtLeast(r.In, b, min(len(b), 2))
	return b[:got]
}

func (r *FrameReader) body(ctx context.Context, f *Frame, n int) error {
	if n <= len(r.buf) {
		f.Body = r.buf[:n]
		_, err := io.ReadFull(r.In, f.Body)
		return truncatedError(err)
	}
	r.large = large.Get(min(n, SmallFrame))
	b := (*r.large)[:min(n, SmallFrame)]
	if _, err := io.ReadFull(r.In, b); err != nil {
		return truncatedError(err)
	}
	if n <= SmallFrame {
		f.Body = b
		return nil
	}
	if r.AwaitBacklog != nil {
		if err := r.AwaitBacklog(ctx, f.Key, n); err != nil {
			return err
		}
	}
	want := min(int64(n), r.Budget.Size()) // a request above the pool's size is received alone
	if err := r.Budget.Acquire(ctx, r.Host, want); err != nil {
		return err
	}
	r.held = want
	all, until := r.Budget.Transfer(n), time.Now().Add(r.Timeout+time.Duration(n>>20)*time.Second)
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
	f.Body = b
	return nil
}

// fill reads a part of a large frame.
func (r *FrameReader) fill(b []byte, all *memory.Transfer, until time.Time) error {
	for len(b) > 0 {
		if all.TooSlow() {
			return Refuse("slow", "the client sends a large request too slowly while the request memory pool is full")
		}
		look := time.Now().Add(memory.ProgressInterval)
		if until.Before(look) {
			look = until
		}
		if err := r.Deadline(look); err != nil {
			return err
		}
		n, err := io.ReadFull(r.In, b)
		b = b[n:]
		all.Advance(n)
		if err != nil && (!errors.Is(err, os.ErrDeadlineExceeded) || !time.Now().Before(until)) {
			return truncatedError(err)
		}
	}
	return nil
}

// cutOff is the error of a frame that has begun and does not end.
func truncatedError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, os.ErrDeadlineExceeded):
		return Refuse("truncated", "timed out reading a request")
	}
	return Refuse("truncated", "the client disconnected in the middle of a request")
}

// ParseHeader reads the rest of a request's header: client id and, if flexible, tags, which are ignored.
func ParseHeader(body []byte, flexible bool) (clientID string, rest []byte, err error) {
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
	tags, rest, ok := Uvarint(rest)
	for ; ok && tags > 0; tags-- {
		var size uint32
		if _, rest, ok = Uvarint(rest); !ok {
			break
		}
		if size, rest, ok = Uvarint(rest); !ok || int64(size) > int64(len(rest)) {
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

// Uvarint reads an unsigned 32-bit varint and returns the remaining bytes.
func Uvarint(b []byte) (uint32, []byte, bool) {
	v, n := binary.Uvarint(b)
	if n <= 0 || n > 5 || v > 1<<32-1 {
		return 0, nil, false
	}
	return uint32(v), b[n:], true
}
