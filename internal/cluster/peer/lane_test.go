package peer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func echoAsync(_ context.Context, _ Peer, payload []byte, reply Reply) {
	reply(net.Buffers{payload}, nil, nil)
}

func TestLaneEchoesAllSizes(t *testing.T) {
	a, b := pair(t)
	b.HandleAsync("echo", echoAsync)
	for _, n := range []int{0, 1, copyBelow, maxDirectWrite - 100, maxDirectWrite, 8 << 20} {
		in := bytes.Repeat([]byte{byte(n), 7}, n/2+1)[:n]
		if out, err := a.CallOnLane(testCtx(t), ToDirectory("b"), 0, "echo", in); err != nil || !bytes.Equal(in, out) {
			t.Fatalf("sent %d bytes, and received %d that differ: %v", n, len(out), err)
		}
	}
}

func TestCancelledCallLeavesItsLaneUsable(t *testing.T) {
	onTrio(t, "virtual time", func(t *testing.T, x trio) {
		x.b.HandleAsync("echo", echoAsync)
		ended := make(chan struct{})
		x.b.HandleAsync("park", func(ctx context.Context, _ Peer, _ []byte, reply Reply) {
			context.AfterFunc(ctx, func() {
				reply(net.Buffers{[]byte("late")}, nil, nil)
				close(ended)
			})
		})
		x.net.Change(x.hosts[ipB], x.hosts[ipA], func(l *memnet.Link) { l.Delay = time.Millisecond })
		ctx, cancel := context.WithCancel(testCtx(t))
		time.AfterFunc(2*time.Second, cancel)
		time.AfterFunc(time.Second, func() {
			if _, err := x.a.CallOnLane(testCtx(t), ToDirectory("b"), 1, "echo", nil); err != nil || ctx.Err() != nil {
				t.Errorf("another lane waited for the parked call: %v", err)
			}
		})
		if _, err := x.a.CallOnLane(ctx, ToDirectory("b"), 0, "park", nil); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want %v", err, context.Canceled)
		}
		<-ended
		if got, err := x.a.CallOnLane(testCtx(t), ToDirectory("b"), 0, "echo", []byte("next")); string(got) != "next" {
			t.Errorf("the next call got %q and %v", got, err)
		}
	})
}

func TestReplyReaderSkipsAnInterruptedFrame(t *testing.T) {
	var stream batch
	stream.addFrame(outgoing{typ: frameReply, call: 1, fixed: make([]byte, 100)})
	stream.addFrame(outgoing{typ: frameReply, call: 2, fixed: []byte("next")})
	for _, at := range []int{2, 6, 50} { // in the length, in the rest of the header, and in the body
		interrupted := errors.New("interrupted")
		r := newReplyReader(&pausingReader{before: stream.scratch[:at], err: interrupted, after: stream.scratch[at:]}, nil)
		if _, err := r.next(true); !errors.Is(err, interrupted) {
			t.Fatalf("at byte %d: got %v, want %v", at, err, interrupted)
		}
		f, err := r.next(true)
		if f.call == 1 && at < 4 { // nothing of it had been consumed
			f, err = r.next(true)
		}
		if f.call != 2 || string(f.body) != "next" {
			t.Errorf("at byte %d: got call %d with %q, and %v", at, f.call, f.body, err)
		}
	}
}

// pausingReader returns an error between two pieces.
type pausingReader struct {
	before, after []byte
	err           error
}

func (r *pausingReader) Read(b []byte) (n int, err error) {
	if len(r.before) == 0 {
		r.before, r.after = r.after, nil
		return 0, r.err
	}
	n = copy(b, r.before)
	r.before = r.before[n:]
	return n, nil
}

// Nothing reads a lane between calls, so another connection must show the exit.
func TestExitIsNoticedWhileALaneIsUnused(t *testing.T) {
	t.Run("virtual time", func(t *testing.T) {
		onSite(t, func(t *testing.T, s *site) {
			a, b := s.start("a", ipA), s.start("b", ipB)
			call := func() {
				t.Helper()
				if _, err := a.CallOnLane(testCtx(t), ToDirectory("b"), 0, "usual", nil); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Millisecond)
			}
			call()
			b.Stop()
			time.Sleep(2 * closeSlack)
			if got := a.contacts.state("b"); got != peerExited {
				t.Errorf("state %d after the exit, want %d", got, peerExited)
			}
			s.start("b", ipB)
			call()
			if got := a.contacts.state("b"); got != peerActive {
				t.Errorf("state %d after the restart, want %d", got, peerActive)
			}
		})
	})
}

func TestReplyThatArrivesAfterAnExitDoesNotHideIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cs, b := contacts{created: time.Now()}, Peer{Member: true, Directory: "b"}
		asked, bulk := cs.now(), new(conn)
		cs.noteFrame(b, bulk)
		time.Sleep(time.Millisecond)
		cs.noteEnd(b, bulk, io.EOF)
		time.Sleep(2 * closeSlack)
		cs.noteAnswered(b, asked)
		if got := cs.state("b"); got != peerExited {
			t.Errorf("state %d after a late reply, want %d", got, peerExited)
		}
		cs.noteAnswered(b, cs.now())
		cs.noteAnswered(b, asked)
		if got := cs.state("b"); got != peerActive {
			t.Errorf("state %d after the reply to a later request, want %d", got, peerActive)
		}
	})
}

// A goroutine that replies has other work, so it must return although the peer reads nothing.
func TestReplyNeverWaitsForTheSocket(t *testing.T) {
	c, _ := connPair(t, Config{MaxQueuedBytes: 1 << 20, WriteTimeout: time.Hour})
	c.startWriter(t)
	payload := make([]byte, copyBelow-1)
	for call := range uint64(2000) { // far more than the socket's buffers and the queue's limit
		c.sendNow(replyFrame(call, net.Buffers{payload}, nil, nil))
	}
	if err := c.cause(); err != nil {
		t.Errorf("the connection has ended: %v", err)
	}
}
