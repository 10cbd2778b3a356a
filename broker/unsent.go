package broker

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/memory"
	"github.com/barnabas-mq/barnabas/partition"
)

// Responses that their clients have not taken yet share one bound of memory, Config.UnsentMaxBytes. Up to smallFrame each has room
// whatever the others hold, so that nobody stands still because of clients that do not read. What is larger gets a share of what is left:
// a Fetch then returns less, and the client asks again.

// outbox gathers the responses of one connection.
type outbox struct {
	c       *conn
	buf     *[]byte           // nil while there is nothing to write: idle connections hold no buffer
	pieces  []partition.Piece // records that go between the bytes of buf
	records int               // their size
	read    []*[]byte         // buffers that they lie in
	files   []*partition.Stretch
	held    int64 // of the bound
	last    *call // whose response is in buf
}

var (
	buffers = sync.Pool{New: func() any { return new([]byte) }}
	large   memory.Buffers // for records on their way, either way
)

func (o *outbox) size() int {
	if o.buf == nil {
		return 0
	}
	return len(*o.buf) + o.records
}

// add takes the response to a request, nil for none, and what its call was lent.
func (o *outbox) add(c *call, resp kmsg.Response) {
	defer func() {
		o.held += c.lent.held
		o.read, o.files = append(o.read, c.lent.read...), append(o.files, c.lent.files...)
	}()
	if resp == nil {
		return
	}
	if o.buf == nil {
		o.buf = buffers.Get().(*[]byte)
	}
	n, known := int64(-len(*o.buf)), len(o.pieces)
	*o.buf, o.pieces = appendResponse(*o.buf, o.pieces, c, resp)
	n += int64(len(*o.buf))
	if c.large {
		c.api.took.Store(n)
		c.lent.Keep(int(n))
	}
	for _, p := range o.pieces[known:] {
		o.records += p.Size()
		n += int64(len(p.Records))
	}
	if n > smallFrame && n > c.lent.held { // it was expected to be smaller
		o.c.srv.unsent.Force(n - c.lent.held)
		c.lent.held = n
	}
	o.last = c
}

// flush writes what was gathered; false: the connection is over.
func (o *outbox) flush() bool {
	if o.buf == nil {
		return true
	}
	if o.held > 0 {
		o.c.sending.Store(o.c.srv.unsent.Transfer(o.size()))
		defer o.c.sending.Store(nil)
	}
	err := o.write()
	if r := (*refusal)(nil); errors.As(err, &r) {
		o.c.logClosed(r.why, r.msg, o.last.clientID, o.last.api.key, o.last.version)
	}
	o.drop()
	return err == nil
}

// write writes the bytes and the records between them.
func (o *outbox) write() error {
	var next net.Buffers
	from := 0
	for _, p := range o.pieces {
		next, from = append(next, (*o.buf)[from:p.At]), p.At
		if p.File == nil {
			next = append(next, p.Records)
			continue
		}
		if err := o.c.sendBuffers(next); err != nil {
			return err
		}
		if err := o.c.send(func() (int, error) { return p.File.SendTo(o.c.raw) }); err != nil {
			return err
		}
		next = nil
	}
	return o.c.sendBuffers(append(next, (*o.buf)[from:]))
}

// drop forgets what was gathered.
func (o *outbox) drop() {
	if o.buf != nil && cap(*o.buf) <= memory.MaxRecycled {
		*o.buf = (*o.buf)[:0]
		buffers.Put(o.buf)
	}
	release(o.read, o.files)
	clear(o.read)
	clear(o.files)
	clear(o.pieces)
	o.buf, o.pieces, o.records, o.read, o.files = nil, o.pieces[:0], 0, o.read[:0], o.files[:0]
	o.c.srv.unsent.Release(o.held)
	o.held = 0
}

// loan is what the response to one request holds of the bound; it is the partition.Memory of a Fetch.
type loan struct {
	of    *memory.Semaphore
	host  string // of the client
	held  int64
	read  []*[]byte
	files []*partition.Stretch
}

// asksForMuch says that a request asks for all that there is, or for many things. Fetch and Produce have bounds of their own.
func asksForMuch(req kmsg.Request) bool {
	const many = 100
	switch req := req.(type) {
	case *kmsg.MetadataRequest:
		return asksForAll(req) || len(req.Topics) > many
	case *kmsg.DescribeLogDirsRequest:
		return req.Topics == nil || len(req.Topics) > many
	case *kmsg.ListGroupsRequest, *kmsg.ListTransactionsRequest, *kmsg.ListConfigResourcesRequest:
		return true
	case *kmsg.DescribeGroupsRequest:
		return len(req.Groups) > many
	case *kmsg.ConsumerGroupDescribeRequest:
		return len(req.Groups) > many
	case *kmsg.DescribeTransactionsRequest:
		return len(req.TransactionalIDs) > many
	case *kmsg.DescribeConfigsRequest:
		return len(req.Resources) > many
	}
	return false
}

// An answer that is being made takes several times the memory of what is sent.
const making = 8

// expect waits until there is memory to make an answer that may be large, if the last one of its kind was. Only such answers wait for each
// other. False: the client is gone.
func (c *call) expect(ctx context.Context) bool {
	return !c.large || c.lent.Whole(ctx, making*int(c.api.took.Load()))
}

// Hold takes a part of a file.
func (l *loan) Hold(s *partition.Stretch) { l.files = append(l.files, s) }

// Buffer takes a buffer that others have used, unless it is small.
func (l *loan) Buffer(n int) []byte {
	if n <= smallFrame {
		return make([]byte, n)
	}
	b := large.Get(n)
	l.read = append(l.read, b)
	return (*b)[:n]
}

// release gives back what an answer was made of.
func release(read []*[]byte, files []*partition.Stretch) {
	for _, s := range files {
		s.Close()
	}
	for _, b := range read {
		large.Put(b)
	}
}

// Some lends a part of what is free.
func (l *loan) Some(n int) int {
	if n <= smallFrame {
		return n
	}
	l.held = l.of.AcquireUpTo(int64(n))
	return max(int(l.held), smallFrame)
}

// Whole waits for n bytes. What was lent goes back first: those who wait must not hold what others wait for.
func (l *loan) Whole(ctx context.Context, n int) bool {
	l.Drop()
	want := min(int64(n), l.of.Size())
	if n <= smallFrame {
		return true
	}
	if l.of.Acquire(ctx, l.host, want) != nil {
		return false
	}
	l.held = want
	return true
}

// Drop gives back everything.
func (l *loan) Drop() {
	release(l.read, l.files)
	l.read, l.files = nil, nil
	l.Keep(0)
}

// Keep gives back what the records of the response do not take.
func (l *loan) Keep(n int) {
	if spare := l.held - int64(n); spare > 0 {
		l.of.Release(spare)
		l.held -= spare
	}
}

// gathers is a connection that writes many pieces at once.
type gathers interface {
	WriteBuffers(b *net.Buffers) (int64, error)
}

func (c *conn) sendBuffers(b net.Buffers) error {
	if c.net != c.wire {
		return c.sendRecords(b)
	}
	return c.send(func() (int, error) {
		if g, ok := c.net.(gathers); ok {
			n, err := g.WriteBuffers(&b)
			return int(n), err
		}
		n, err := b.WriteTo(c.net)
		return int(n), err
	})
}

// send calls write until all is written. write goes on where it stopped. A client that takes nothing is given up after StallTimeout, and one that takes
// little after a moment when others wait for the memory. Both are a *refusal.
func (c *conn) send(write func() (int, error)) error {
	if c.net != c.wire {
		_, err := write() // patient sends it
		return err
	}
	return c.sendPatiently(write)
}

func (c *conn) sendPatiently(write func() (int, error)) error {
	all, taken, look := c.sending.Load(), time.Now(), min(memory.ProgressInterval, c.srv.cfg.StallTimeout)
	for !all.TooSlow() {
		_ = c.wire.SetWriteDeadline(time.Now().Add(look))
		n, err := write()
		all.Advance(n)
		if err == nil || !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		now := time.Now()
		if n > 0 {
			taken = now
		}
		if waited := now.Sub(taken); waited >= c.srv.cfg.StallTimeout {
			return refuse("takes nothing", "the client has not read its responses for %v", waited.Round(time.Second/10))
		}
	}
	return refuse("takes little", "the client reads its responses too slowly while the response memory pool is full")
}
