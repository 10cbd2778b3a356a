package peer

import (
	"bufio"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// connPair returns a conn whose writer is not started, and the other end of its socket.
func connPair(t *testing.T, cfg Config) (*conn, *net.TCPConn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	nc, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	cfg = cfg.withDefaults()
	c := newConn(t.Context(), nc, &cfg)
	t.Cleanup(func() { c.fail(ErrStopped); far.Close() })
	return c, far.(*net.TCPConn)
}

func (c *conn) startWriter(t *testing.T) {
	var wg sync.WaitGroup
	wg.Go(c.runWriter)
	t.Cleanup(func() { c.fail(ErrStopped); wg.Wait() })
}

// expectFrames checks that each sender's frames arrive intact and in order. The upper half of the
// call ID identifies the sender.
func expectFrames(t *testing.T, br *bufio.Reader, frames int, next map[uint32]uint32) {
	t.Helper()
	for range frames {
		f, err := readFrame(br, maxFrame, false)
		if err != nil {
			t.Fatal(err)
		}
		sender, n := uint32(f.call>>32), uint32(f.call)
		if n != next[sender] {
			t.Fatalf("sender %d: frame %d, want %d", sender, n, next[sender])
		}
		next[sender]++
		for i, b := range f.body {
			if b != byte(sender+n) {
				t.Fatalf("sender %d: frame %d is broken at byte %d of %d", sender, n, i, len(f.body))
			}
		}
	}
}

func sendNumbered(ctx context.Context, c *conn, sender, n uint32, size int) error {
	p := make([]byte, size)
	for i := range p {
		p[i] = byte(sender + n)
	}
	return c.enqueue(ctx, outgoing{typ: frameReply, call: uint64(sender)<<32 | uint64(n), payload: [][]byte{p}})
}

// On an idle connection the caller writes directly, so no writer goroutine is needed.
func TestIdleConnectionIsWrittenByItsCaller(t *testing.T) {
	c, far := connPair(t, Config{})
	br, next := bufio.NewReader(far), map[uint32]uint32{}
	for n := range uint32(5) {
		c.mu.Lock()
		c.wrote = time.Time{} // make the connection look idle
		c.mu.Unlock()
		if err := sendNumbered(testCtx(t), c, 1, n, 100); err != nil {
			t.Fatal(err)
		}
		expectFrames(t, br, 1, next)
	}
	// A payload that is not copied, and a busy connection, are left to the writer.
	c.mu.Lock()
	c.wrote = time.Now().Add(time.Hour)
	c.mu.Unlock()
	if err := sendNumbered(testCtx(t), c, 1, 5, 100); err != nil {
		t.Fatal(err)
	}
	c.mu.Lock()
	queuedBytes := c.queued.bytes
	c.wrote = time.Time{}
	c.mu.Unlock()
	if queuedBytes == 0 {
		t.Error("a frame on a busy connection was not left to the writer")
	}
	if err := sendNumbered(testCtx(t), c, 1, 6, 2*copyBelow); err != nil {
		t.Fatal(err)
	}
	c.startWriter(t)
	expectFrames(t, br, 2, next)
}

// Each caller's frames arrive intact and in order, whether it or the writer goroutine sends them.
func TestFramesKeepTheirOrder(t *testing.T) {
	c, far := connPair(t, Config{})
	c.startWriter(t)
	const senders, each = 4, 400
	ctx := testCtx(t)
	var wg sync.WaitGroup
	for sender := range uint32(senders) {
		wg.Go(func() {
			for n := range uint32(each) {
				size := rand.IntN(300)
				if rand.IntN(40) == 0 {
					size = 2 * copyBelow
				}
				if err := sendNumbered(ctx, c, sender, n, size); err != nil {
					t.Error(err)
					return
				}
				if rand.IntN(4) == 0 { // let the connection go idle occasionally
					time.Sleep(2 * directWriteAfter)
				}
			}
		})
	}
	expectFrames(t, bufio.NewReader(far), senders*each, map[uint32]uint32{})
	wg.Wait()
}

// A peer that stops reading blocks no caller. The writer goroutine completes a partial write.
func TestSlowPeerDoesNotBlockCallers(t *testing.T) {
	c, far := connPair(t, Config{MaxQueuedBytes: 64 << 10})
	n, markIdle := uint32(0), func() {
		c.mu.Lock()
		c.wrote = time.Time{}
		c.mu.Unlock()
	}
	for partialWrite := false; !partialWrite; n++ {
		markIdle()
		if err := sendNumbered(testCtx(t), c, 1, n, copyBelow-1); err != nil {
			t.Fatal(err)
		}
		c.mu.Lock()
		partialWrite = c.partial != nil
		c.mu.Unlock()
	}
	var err error
	for ; err == nil; n++ { // nobody writes now, so the queue fills up
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		err = sendNumbered(ctx, c, 1, n, copyBelow-1)
		cancel()
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	c.startWriter(t)
	expectFrames(t, bufio.NewReader(far), int(n)-1, map[uint32]uint32{})
}

// WriteTimeout also closes a connection whose stalled write was started by a caller.
func TestWriteTimeoutAfterPartOfAFrame(t *testing.T) {
	c, _ := connPair(t, Config{WriteTimeout: 50 * time.Millisecond})
	c.startWriter(t)
	var err error
	ctx := testCtx(t)
	for n := uint32(0); err == nil; n++ {
		err = sendNumbered(ctx, c, 1, n, copyBelow-1)
	}
	if !errors.Is(err, ErrLost) {
		t.Fatal(err)
	}
}

// Either side may close the connection.
func TestCloseDuringWritesFailsAllCallers(t *testing.T) {
	for name, end := range map[string]func(*conn, *net.TCPConn){
		"local close":  func(c *conn, _ *net.TCPConn) { c.fail(ErrStopped) },
		"remote reset": func(_ *conn, far *net.TCPConn) { _ = far.SetLinger(0); _ = far.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			c, far := connPair(t, Config{})
			c.startWriter(t)
			begun := make(chan struct{})
			errs, ctx := make(chan error), testCtx(t)
			for sender := range uint32(4) {
				go func() {
					var err error
					for n := uint32(0); err == nil; n++ {
						if n == 50 && sender == 0 {
							close(begun)
						}
						err = sendNumbered(ctx, c, sender, n, 100)
						time.Sleep(directWriteAfter)
					}
					errs <- err
				}()
			}
			go func() { // drain the connection
				br := bufio.NewReader(far)
				for {
					if _, err := readFrame(br, maxFrame, false); err != nil {
						return
					}
				}
			}()
			<-begun
			end(c, far)
			for range 4 {
				if err := <-errs; !errors.Is(err, ErrStopped) && !errors.Is(err, ErrLost) {
					t.Error(err)
				}
			}
		})
	}
}

// noTCP hides the underlying TCP connection, as TLS does.
type noTCP struct{ net.Conn }

// Raw socket writes are used only on an unwrapped TCP connection.
func TestWrappedConnectionIsWrittenThrough(t *testing.T) {
	c, far := connPair(t, Config{})
	cfg := Config{}.withDefaults()
	w := newConn(t.Context(), noTCP{c.nc}, &cfg)
	if w.raw != nil {
		t.Fatal("raw writes would bypass the wrapper")
	}
	w.startWriter(t)
	if err := sendNumbered(testCtx(t), w, 1, 0, 10); err != nil {
		t.Fatal(err)
	}
	expectFrames(t, bufio.NewReader(far), 1, map[uint32]uint32{})
}

// The write timeout applies to a stalled peer, not to a slow link.
func TestSlowLineCarriesLargePayloads(t *testing.T) { synctest.Test(t, slowLineCarriesLargePayloads) }

func slowLineCarriesLargePayloads(t *testing.T) {
	near, far := net.Pipe()
	cfg := Config{WriteTimeout: 300 * time.Millisecond}.withDefaults()
	c := newConn(t.Context(), near, &cfg)
	done := make(chan struct{})
	go func() { c.runWriter(); close(done) }()
	if err := c.enqueue(t.Context(), outgoing{typ: frameReply, call: 1, payload: [][]byte{make([]byte, 16<<20)}}); err != nil {
		t.Fatal(err)
	}
	begun := time.Now()
	for left := 4 + frameHead + 16<<20; left > 0; {
		n, err := io.ReadFull(far, make([]byte, min(left, 512<<10)))
		if left -= n; err != nil {
			t.Fatalf("the connection ended %v later, with %d bytes to come: %v", time.Since(begun), left, c.cause())
		}
		time.Sleep(15 * time.Millisecond) // limits the bandwidth
	}
	if time.Since(begun) < cfg.WriteTimeout {
		t.Error("the transfer was too fast to exercise WriteTimeout")
	}
	c.fail(ErrStopped)
	<-done
}
