package transport

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// fakePipeline is a fake of the library's pipeline. It records requests, and the test supplies responses.
type fakePipeline struct {
	mu        sync.Mutex
	sent      []*raft.AppendEntriesRequest
	sendErr   error
	hold      chan struct{} // if not nil, sends block until it is closed
	responses chan raft.AppendFuture
}

// completedFuture is the completed future of request q.
type completedFuture struct {
	raft.AppendFuture
	q *raft.AppendEntriesRequest
}

func (a completedFuture) Request() *raft.AppendEntriesRequest { return a.q }

func (w *fakePipeline) AppendEntries(q *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	w.mu.Lock()
	hold := w.hold
	w.mu.Unlock()
	if hold != nil {
		<-hold
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sendErr != nil {
		return nil, w.sendErr
	}
	w.sent = append(w.sent, q)
	return completedFuture{q: q}, nil
}

func (w *fakePipeline) Consumer() <-chan raft.AppendFuture { return w.responses }
func (w *fakePipeline) Close() error                       { return nil }

// spans lists the requests sent so far. "7+2" is a request with two entries after index 7.
func (w *fakePipeline) spans() (s []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, q := range w.sent {
		s = append(s, fmt.Sprintf("%d+%d", q.PrevLogEntry, len(q.Entries)))
	}
	return s
}

func message(term, prev uint64, entries int) *raft.AppendEntriesRequest {
	q := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: prev, LeaderCommitIndex: prev}
	for i := range entries {
		q.Entries = append(q.Entries, &raft.Log{Index: prev + 1 + uint64(i), Term: term})
	}
	return q
}

// An entry that is sent ahead is sent once, and Raft gets the response only after its own request.
func TestAhead(t *testing.T) { synctest.Test(t, aheadTest) }

func aheadTest(t *testing.T) {
	w := &fakePipeline{responses: make(chan raft.AppendFuture)}
	b := newPipeline(w, anyTerm)
	defer func() { rafttest.Must(t, b.Close()) }()
	next := 0 // index in w.sent of the oldest request without a response
	respond := func() {
		w.responses <- completedFuture{q: w.sent[next]}
		next++
		synctest.Wait()
	}
	// raftSends issues a request as Raft does, once the leader has stored the entries.
	raftSends := func(q *raft.AppendEntriesRequest) {
		t.Helper()
		_, err := b.AppendEntries(q, new(raft.AppendEntriesResponse))
		rafttest.Must(t, err)
		synctest.Wait()
	}
	// sent checks which requests are in flight.
	sent := func(what string, want ...string) {
		t.Helper()
		if got := w.spans(); !slices.Equal(got[len(got)-len(want):], want) || len(got)-next > len(want) {
			t.Fatalf("%s: sent %v with %d responses, want %v in flight", what, got, next, want)
		}
	}
	// delivered checks which responses have reached Raft since its last call.
	delivered := func(what string, want ...string) {
		t.Helper()
		var got []string
		for {
			select {
			case f := <-b.Consumer():
				got = append(got, fmt.Sprintf("%d+%d", f.Request().PrevLogEntry, len(f.Request().Entries)))
				continue
			default:
			}
			break
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%s: Raft received %v, want %v", what, got, want)
		}
	}
	// An entry is sent ahead only on an idle pipeline, as the next entry of the same term.
	b.ahead(message(1, 7, 1))
	sent("nothing is sent ahead before Raft's first request")
	raftSends(message(1, 7, 1))
	b.ahead(message(1, 8, 1))
	sent("nothing is sent ahead while a request is in flight", "7+1")
	respond()
	delivered("response to an ordinary request", "7+1")
	for _, q := range []*raft.AppendEntriesRequest{message(2, 8, 1), message(1, 7, 1), message(1, 9, 1)} {
		b.ahead(q)
	}
	sent("wrong term or index is not sent ahead")
	b.ahead(message(1, 8, 1))
	sent("the next entry is sent ahead", "8+1")
	b.ahead(message(1, 9, 1))
	sent("only one entry is sent ahead at a time", "8+1")
	// A response that arrives before Raft requests the entry is withheld until then.
	respond()
	delivered("early response is withheld")
	b.ahead(message(1, 9, 1))
	sent("nothing is sent ahead while a response is withheld")
	raftSends(message(1, 8, 0))
	respond()
	delivered("an empty request does not release the withheld response", "8+0")
	raftSends(message(1, 8, 1))
	sent("Raft's request for the entry is not sent again")
	delivered("withheld response is released", "8+1")
	// A response that arrives after Raft's request is delivered immediately.
	b.ahead(message(1, 9, 1))
	raftSends(message(1, 9, 1))
	sent("the entry is sent once", "9+1")
	delivered("no response yet")
	respond()
	delivered("late response is delivered", "9+1")
	b.ahead(message(1, 10, 1))
	raftSends(message(1, 10, 2)) // the leader has stored a second entry meanwhile
	sent("a request that extends the entry sent ahead is sent in full", "10+1", "10+2")
	respond()
	respond()
	delivered("responses to overlapping requests", "10+1", "10+2")
	b.ahead(message(1, 12, 1))
	raftSends(message(1, 9, 1)) // Raft is not known to resend old entries here, but it must be safe
	raftSends(message(1, 10, 3))
	respond()
	respond()
	respond()
	delivered("responses arrive in sending order", "12+1", "9+1", "10+3")
	w.sendErr = errSuspended
	b.ahead(message(1, 13, 1))
	w.sendErr = nil
	if _, err := b.AppendEntries(message(1, 13, 1), nil); !errors.Is(err, errSuspended) {
		t.Errorf("request after a failure to send ahead: %v", err)
	}
}

// Sending ahead does not wait for a blocked send.
func TestAheadNeverWaits(t *testing.T) { synctest.Test(t, aheadNeverWaits) }

func aheadNeverWaits(t *testing.T) {
	w := &fakePipeline{responses: make(chan raft.AppendFuture), hold: make(chan struct{})}
	b := newPipeline(w, anyTerm)
	go func() { _, _ = b.AppendEntries(message(1, 7, 1), nil) }()
	synctest.Wait()
	b.ahead(message(1, 8, 1))
	close(w.hold)
	synctest.Wait()
	if got := w.spans(); len(got) != 1 {
		t.Errorf("sent %v", got)
	}
	rafttest.Must(t, b.Close())
}

// In any order of writes, sends and reads, the follower gets every entry, and Raft gets each
// response once and not before its own request.
func TestAheadKeepsThePipeline(t *testing.T) {
	leader, follower := tcpPair(t)
	term := uint64(0) // per run, so that requests left over from the previous one are ignored
	rapid.Check(t, func(r *rapid.T) {
		term++
		leader.raft.(*fakeRaft).term.Store(term)
		p := leader
		raw, err := p.AppendEntriesPipeline("b", follower.network.net.LocalAddr())
		rafttest.Must(t, err)
		defer func() { rafttest.Must(t, raw.Close()) }()
		have := uint64(1) // the follower's last entry
		done := make(chan struct{})
		var wg sync.WaitGroup
		end := sync.OnceFunc(func() {
			close(done)
			wg.Wait()
		})
		defer end()
		wg.Go(func() {
			for {
				select {
				case m := <-follower.network.net.Consumer():
					q := m.Command.(*raft.AppendEntriesRequest)
					a := &raft.AppendEntriesResponse{Term: q.Term, Success: q.PrevLogEntry <= have && q.Term == term}
					if a.Success {
						have = max(have, endOf(q))
					}
					m.Respond(a, nil)
				case <-done:
					return
				}
			}
		})
		sent, written, writing := uint64(1), uint64(1), false
		delivered, seen := uint64(1), map[string]bool{}
		ask := func(upTo uint64) {
			_, err := raw.AppendEntries(message(term, sent, int(upTo-sent)), new(raft.AppendEntriesResponse))
			rafttest.Must(t, err)
			sent = upTo
		}
		take := func(f raft.AppendFuture) {
			q := f.Request()
			name := fmt.Sprintf("%d+%d", q.PrevLogEntry, len(q.Entries))
			switch {
			case f.Error() != nil || !f.Response().Success:
				r.Fatalf("%s: %v, %+v", name, f.Error(), f.Response())
			case endOf(q) > sent:
				r.Fatalf("response to %s delivered, but Raft has requested only up to %d", name, sent)
			case len(q.Entries) > 0 && seen[name]:
				r.Fatalf("response to %s delivered twice", name)
			}
			seen[name], delivered = true, max(delivered, endOf(q))
		}
		ask(1)
		for range rapid.IntRange(1, 60).Draw(r, "steps") {
			switch rapid.SampledFrom([]string{"write", "written", "ask", "tick", "take"}).Draw(r, "step") {
			case "write": // the leader starts storing an entry
				if !writing {
					p.sendAhead(message(term, written, 1))
					writing = true
				}
			case "written": // it finishes
				if writing {
					written, writing = written+1, false
				}
			case "ask": // Raft replicates the stored entries
				ask(written)
			case "tick": // Raft sends an empty request
				ask(sent)
			case "take": // Raft reads a response
				select {
				case f := <-raw.Consumer():
					take(f)
				default:
				}
			}
		}
		ask(written)
		for delivered < written {
			take(<-raw.Consumer())
		}
		end()
		if have < written {
			r.Fatalf("the follower has %d entries, raft has written %d", have, written)
		}
	})
}

// Entries are sent ahead on the newest pipeline to a follower, also when an older one ends after it
// was opened.
func TestNewestPipelineIsSentAhead(t *testing.T) {
	leader, follower := tcpPair(t)
	p := leader
	open := func() *pipeline {
		b, err := p.AppendEntriesPipeline("b", follower.network.net.LocalAddr())
		rafttest.Must(t, err)
		return b.(*pipeline)
	}
	newest := func(what string, want *pipeline) {
		t.Helper()
		if p.pipelines["b"] != want {
			t.Errorf("%s: the wrong pipeline is registered", what)
		}
	}
	newest("no pipeline", nil)
	first := open()
	newest("first opened", first)
	second := open()
	newest("second opened", second)
	rafttest.Must(t, first.Close())
	newest("first closed", second)
	rafttest.Must(t, second.Close())
	newest("both closed", nil)
}

// Raft stops reading responses after a rejection, which blocks the library's own pipeline. The
// wrapper buffers responses to avoid that. The test also fails once the library no longer blocks,
// because the buffer can then be removed.
func TestRefusedPipelineDoesNotBlock(t *testing.T) {
	t.Parallel()
	leader, follower := tcpPair(t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case r := <-follower.network.net.Consumer():
				r.Respond(&raft.AppendEntriesResponse{Term: 2}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	t.Cleanup(func() { <-done })
	q := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte("a")}, Term: 1, PrevLogEntry: 1, PrevLogTerm: 1}
	sends := func(p raft.AppendPipeline, within time.Duration) bool {
		defer func() { _ = p.Close() }()
		if _, err := p.AppendEntries(q, new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		<-p.Consumer() // Raft stops reading after this rejection
		ok := make(chan bool, 1)
		go func() {
			for range 20 {
				if _, err := p.AppendEntries(q, new(raft.AppendEntriesResponse)); err != nil {
					ok <- false
					return
				}
			}
			ok <- true
		}()
		select {
		case v := <-ok:
			return v
		case <-time.After(within):
			_ = p.Close()
			return <-ok && false
		}
	}
	raw, err := leader.network.net.AppendEntriesPipeline("b", follower.network.net.LocalAddr())
	rafttest.Must(t, err)
	if sends(raw, time.Second) {
		t.Error("the library's pipeline no longer blocks: the buffer is obsolete")
	}
	o := leader
	ours, err := o.AppendEntriesPipeline("b", follower.network.net.LocalAddr())
	rafttest.Must(t, err)
	if !sends(ours, time.Minute) {
		t.Error("the buffered pipeline blocks")
	}
}

// An entry that finds the pipeline busy is sent ahead once nothing is in flight, but only on a leader with a slow disk.
func TestSlowLeaderRetriesSendingAhead(t *testing.T) {
	for slowDisk, want := range map[bool][]string{
		false: {"6+1", "7+1"},
		true:  {"6+1", "7+1", "8+1"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := &fakePipeline{responses: make(chan raft.AppendFuture)}
			p := newPipeline(w, anyTerm)
			defer func() { rafttest.Must(t, p.Close()) }()
			leader := &Transport{
				opts:      &Options{SlowDisk: func() bool { return slowDisk }},
				pipelines: map[raft.ServerID]*pipeline{"b": p},
			}
			inFlight := []*raft.AppendEntriesRequest{message(1, 6, 1), message(1, 7, 1)}
			for _, q := range inFlight {
				_, err := p.AppendEntries(q, new(raft.AppendEntriesResponse))
				rafttest.Must(t, err)
			}
			leader.sendAhead(message(1, 8, 1))
			for _, q := range inFlight {
				if got := w.spans(); len(got) != len(inFlight) {
					t.Errorf("slow disk %t: sent %v while a request was in flight", slowDisk, got)
				}
				w.responses <- completedFuture{q: q}
				synctest.Wait()
			}
			if got := w.spans(); !slices.Equal(got, want) {
				t.Errorf("slow disk %t: sent %v, want %v", slowDisk, got, want)
			}
		})
	}
}
