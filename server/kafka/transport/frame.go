// Package transport is the connection layer of the Kafka port: TLS, request framing, response
// writing and the memory budgets of each. It knows no individual API.
//
// A connection's reader goroutine owns a FrameReader, and its writer owns an Outbox. They share a
// Socket and a Backlog. Large requests and responses are charged to pools shared by all
// connections; small ones never wait for a pool. A *Refusal error closes the connection.
//
// A Loan is the pool memory, buffers and file ranges that one response holds until it is written. A piece
// (partition.Piece) is a run of fetched records, in memory or in a file, that is sent without being copied into
// the response's buffer.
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

	"github.com/barnabas-mq/barnabas/internal/base/memory"
)

// HeadSize is the size of the fixed request header: API key, version and correlation ID.
const HeadSize = 8

// SmallFrame is the size up to which requests and responses take nothing from the shared pools.
const SmallFrame = 64 << 10

// trustFactor is the largest ratio of a frame's declared size to its received bytes at which the whole frame
// is allocated. Of a request with a 1 MiB batch, only the first SmallFrame bytes are then copied.
const trustFactor = 32

// refusedWait is how long to wait for a rejected request's client ID, which is logged.
const refusedWait = 50 * time.Millisecond

// A Refusal ends a connection with one log line.
type Refusal struct {
	Reason  string // a constant, for metrics
	Message string // for the log
}

func (r *Refusal) Error() string { return r.Message }

// Refuse returns a Refusal with a formatted message.
func Refuse(why, format string, args ...any) *Refusal {
	return &Refusal{Reason: why, Message: fmt.Sprintf(format, args...)}
}

// Frame is an undecoded request.
type Frame struct {
	Key, Version  int16
	CorrelationID int32
	Body          []byte // bytes after the fixed header
}

// Token reassembles the bytes of a frame that turned out to be a raw SASL token.
func (f *Frame) Token() []byte {
	b := binary.BigEndian.AppendUint16(make([]byte, 0, HeadSize+len(f.Body)), uint16(f.Key))
	b = binary.BigEndian.AppendUint16(b, uint16(f.Version))
	return append(binary.BigEndian.AppendUint32(b, uint32(f.CorrelationID)), f.Body...)
}

// FrameReader reads frames from one connection. Deadline sets the connection's read deadline.
type FrameReader struct {
	In       *bufio.Reader
	Deadline func(time.Time) error
	Idle     time.Duration     // limits the wait for a frame's first byte
	Timeout  time.Duration     // limits the wait for the rest; a large frame gets a second more per MiB
	Budget   *memory.Semaphore // the shared pool for frames above SmallFrame
	Host     string            // of the client
	// MaxBytes limits all frames, unless it is 0. A larger frame is rejected without reading its
	// body.
	MaxBytes int
	// Limit returns the largest size of a request's frame, or a refusal.
	Limit func(key, version int16) (int, error)
	// Throttle, if set, blocks while the client is over its quota. It runs before the next frame is
	// allocated.
	Throttle func(context.Context) error
	// AwaitBacklog, if set, blocks until a large request may be read ahead. It runs before Budget is
	// acquired, so that it cannot block other connections.
	AwaitBacklog func(ctx context.Context, key int16, n int) error
	// A body is valid until Done. Small ones use buf and larger ones a pooled buffer, so idle
	// connections hold little memory.
	buf   [4 << 10]byte
	large *[]byte
	held  int64 // bytes taken from the budget
}

// Done releases the last frame's memory, which invalidates its body.
func (r *FrameReader) Done() {
	if r.large != nil {
		large.Put(r.large)
		r.large = nil
	}
	r.Budget.Release(r.held)
	r.held = 0
}

// Next reads one frame. Done must have been called for the previous one. Allocation is proportional
// to the bytes received, not to the declared size. The error is a *Refusal, io.EOF between frames,
// or a connection error.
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
	head := r.buf[:4+HeadSize] // decoded before the body overwrites it
	if r.In.Buffered() < 4 {
		if err := r.Deadline(time.Now().Add(r.Timeout)); err != nil {
			return Frame{}, err
		}
	}
	if _, err := io.ReadFull(r.In, head[:4]); err != nil {
		return Frame{}, truncatedError(err)
	}
	size := int(int32(binary.BigEndian.Uint32(head)))
	if size < HeadSize {
		return Frame{}, Refuse("frame size", "invalid request size %d: the client may be using another protocol", size)
	}
	tooLarge := r.MaxBytes > 0 && size > r.MaxBytes
	if tooLarge && head[0] == 22 && head[1] == 3 { // TLS handshake record
		return Frame{}, Refuse("tls",
			"TLS handshake on a plaintext listener: set security.protocol=PLAINTEXT or SASL_PLAINTEXT on the client")
	}
	wait := r.Timeout
	if tooLarge {
		wait = refusedWait // the header is needed only for the log
	}
	if r.In.Buffered() < size { // a fully buffered frame needs no deadline
		if err := r.Deadline(time.Now().Add(wait)); err != nil {
			return Frame{}, err
		}
	}
	if _, err := io.ReadFull(r.In, head[4:]); err != nil {
		if tooLarge {
			return Frame{}, Refuse("frame size",
				"request of %d bytes is too large: socket.request.max.bytes allows at most %d; the client may be using another protocol", size, r.MaxBytes)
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
		// Try to get the client ID for the log.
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

// peek returns up to 256 bytes of a rejected request, waiting at most refusedWait.
func (r *FrameReader) peek(n int) []byte {
	if err := r.Deadline(time.Now().Add(refusedWait)); err != nil {
		return nil
	}
	b := make([]byte, min(n, 256))
	got, _ := io.ReadAtLeast(r.In, b, min(len(b), 2))
	return b[:got]
}

// body reads the n bytes after the fixed header. It draws on Budget only once SmallFrame bytes have arrived,
// so that a client cannot reserve memory by merely declaring a size.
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
			if trustFactor*have >= n {
				size = n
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

// fill reads a part of a large frame, which must be complete by until. The shorter read deadlines only serve
// to check the progress of the whole frame, which all tracks.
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

// truncatedError converts a read error in the middle of a frame to a Refusal.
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
		size, rest, ok = Uvarint(rest)
		if !ok || int64(size) > int64(len(rest)) {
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
