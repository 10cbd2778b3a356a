package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// roundTrip is the time from a request to its acknowledgement by a follower that needs none to store it.
const roundTrip = 2 * memnet.Latency

type memLayer struct {
	net.Listener
	sockets *memnet.Process
}

func (l memLayer) Dial(a raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	return l.sockets.Dial(context.Background(), string(a))
}

// follower accepts each request unless it is told otherwise.
type follower struct {
	*Transport // nil for a release without streams
	state      *fakeRaft
	host       *memnet.Host
	pipeline   *pipeline // the leader's
	sync       atomic.Int64
	rejectsIn  atomic.Uint64 // the term of its rejections, or 0

	mu  sync.Mutex
	got []string
}

func (f *follower) serve(ctx context.Context, requests <-chan raft.RPC) {
	for {
		select {
		case r := <-requests:
			if q := r.Command.(*raft.AppendEntriesRequest); !isHeartbeat(q) {
				f.mu.Lock()
				f.got = append(f.got, fmt.Sprintf("%d+%d@%d", q.PrevLogEntry, len(q.Entries), q.LeaderCommitIndex))
				f.mu.Unlock()
				if len(q.Entries) > 0 {
					select {
					case <-time.After(time.Duration(f.sync.Load())):
					case <-ctx.Done():
					}
				}
			}
			term := f.rejectsIn.Load()
			r.Respond(&raft.AppendEntriesResponse{Term: max(term, 1), Success: term == 0}, nil)
		case <-ctx.Done():
			return
		}
	}
}

// group is a leader a of term 1 with pipelines to its followers. The test plays the part of its Raft.
type group struct {
	t         *testing.T
	net       *memnet.Network
	host      *memnet.Host
	leader    *Transport
	state     *fakeRaft
	followers map[rune]*follower
	last      uint64
}

// withGroup starts with a committed entry 7. Followers named o have a release without streams, and n is a non-voter.
func withGroup(t *testing.T, names string, test func(*group)) {
	synctest.Test(t, func(t *testing.T) {
		g := &group{t: t, net: memnet.New(), state: newFakeRaft(), followers: map[rune]*follower{}, last: 7}
		listen := func(name rune) (*memnet.Host, memLayer) {
			ip := netip.AddrFrom4([4]byte{127, 0, 0, byte(name)})
			host := g.net.AddHost(ip)
			sockets := host.Start()
			l, err := sockets.Listen(ip.String() + ":1")
			rafttest.Must(t, err)
			return host, memLayer{l, sockets}
		}
		host, layer := listen('a')
		g.host, g.leader, g.state.members = host, g.state.transport(t, "a", layer), []raft.Server{{ID: "a"}}
		g.state.applied.Store(7)
		for _, name := range names {
			host, layer := listen(name)
			f := &follower{host: host, state: newFakeRaft()}
			s := raft.Server{ID: raft.ServerID(name), Address: raft.ServerAddress(layer.Addr().String())}
			if name == 'n' {
				s.Suffrage = raft.Nonvoter
			}
			if name == 'o' {
				old := newNetworkTransport(*g.leader.opts, layer, 1)
				t.Cleanup(func() { layer.sockets.Kill(); rafttest.Must(t, old.Close()) })
				go f.serve(t.Context(), old.Consumer())
			} else {
				f.state.following.Store(true)
				f.Transport = f.state.transport(t, s.ID, layer)
				f.Serve()
				go f.serve(t.Context(), f.Consumer())
			}
			g.followers[name], g.state.members = f, append(g.state.members, s)
		}
		for _, s := range g.state.members[1:] {
			rafttest.Must(t, g.leader.AppendEntries(s.ID, s.Address, message(1, 6, 1), new(raft.AppendEntriesResponse)))
			p, err := g.leader.AppendEntriesPipeline(s.ID, s.Address)
			rafttest.Must(t, err)
			defer func() { _ = p.Close(); time.Sleep(time.Minute) }()
			g.followers[rune(s.ID[0])].pipeline = p.(*pipeline)
		}
		time.Sleep(100 * time.Millisecond)
		for name := range g.followers {
			g.expect("a new pipeline announces the commit index", name, "6+1@6 7+0@7")
		}
		test(g)
	})
}

// store begins to store the next entry.
func (g *group) store(data []byte) {
	g.last++
	g.leader.BeforeAppend([]*raft.Log{{Index: g.last, Term: 1, Data: data}})
}

func (g *group) commit() {
	g.state.applied.Store(g.last)
	g.leader.NotifyCommit()
}

// commitOffset commits a deferrable entry, and returns when its commit notifications have arrived.
func (g *group) commitOffset(waiting ...id.DirectoryID) {
	data := []byte{1}
	g.leader.MayDefer(data, waiting)
	g.store(data)
	time.Sleep(roundTrip)
	g.commit()
	time.Sleep(roundTrip)
}

// warmUp lets the leader measure its followers, and forgets the requests.
func (g *group) warmUp() {
	for range 30 {
		g.commitOffset()
		time.Sleep(10 * maxDeferral)
	}
	for name := range g.followers {
		g.received(name)
	}
}

// received returns a follower's requests since the last call. "7+2@6" has two entries after 7, and commits 6.
func (g *group) received(name rune) string {
	synctest.Wait()
	f := g.followers[name]
	f.mu.Lock()
	defer f.mu.Unlock()
	got := strings.Join(f.got, " ")
	f.got = nil
	return got
}

func (g *group) expect(what string, name rune, want string) {
	g.t.Helper()
	if got := g.received(name); got != want {
		g.t.Errorf("%s: %c received %q, want %q", what, name, got, want)
	}
}

// request is Raft's request for entries that it has stored.
func (g *group) request(name rune, prev uint64, entries int) error {
	_, err := g.followers[name].pipeline.AppendEntries(message(1, prev, entries), nil)
	return err
}

// expectResponses checks what Raft can read from a pipeline.
func (g *group) expectResponses(what string, name rune, want ...string) {
	g.t.Helper()
	synctest.Wait()
	var got []string
	for out := g.followers[name].pipeline.Consumer(); len(out) > 0; {
		if f := <-out; f.Response().Success {
			got = append(got, fmt.Sprint(f.Request().Entries[0].Index))
		} else {
			got = append(got, fmt.Sprint("failed in term ", f.Response().Term))
		}
	}
	if !slices.Equal(got, want) {
		g.t.Errorf("%s: Raft read %q for %c, want %q", what, got, name, want)
	}
}

// withEitherRelease runs a test with a follower that accepts streams, and with one that does not.
func withEitherRelease(t *testing.T, test func(*group, rune)) {
	for _, name := range "bo" {
		withGroup(t, string(name), func(g *group) { test(g, name) })
	}
}

func TestEntryIsSentOnceAndAcknowledgedOnlyAfterRaftsRequest(t *testing.T) {
	withEitherRelease(t, func(g *group, f rune) {
		g.store(nil)
		time.Sleep(time.Second)
		g.expect("while the leader stores it", f, "7+1@7")
		rafttest.Must(t, g.request(f, 7, 0))
		g.expectResponses("before Raft's request", f)
		rafttest.Must(t, g.request(f, 7, 1))
		g.expectResponses("after Raft's request", f, "8")
		g.commit()
		g.store(nil)
		rafttest.Must(t, g.request(f, 8, 2)) // the leader has stored a second entry meanwhile
		g.expectResponses("before the acknowledgement", f)
		time.Sleep(time.Minute) // an idle pipeline does not time out
		g.expect("each entry once", f, "8+0@8 8+1@8 9+1@8")
		g.expectResponses("after the acknowledgements", f, "9", "10")
		if streaming := g.followers[f].pipeline.streaming; streaming != (f == 'b') {
			t.Errorf("%c uses a stream: %t", f, streaming)
		}
	})
}

func TestOnlyTheLeadersNextCommandPrecedesRaftsRequest(t *testing.T) {
	withGroup(t, "b", func(g *group) {
		for name, entries := range map[string][]*raft.Log{
			"a batch":              {{Index: 8, Term: 1}, {Index: 9, Term: 1}},
			"a configuration":      {{Index: 8, Term: 1, Type: raft.LogConfiguration}},
			"another term's entry": {{Index: 8, Term: 2}},
			"a later entry":        {{Index: 9, Term: 1}},
		} {
			g.state.term.Store(entries[0].Term)
			g.leader.BeforeAppend(entries)
			time.Sleep(time.Second)
			g.expect(name, 'b', "")
			g.expectResponses(name, 'b')
		}
		g.state.term.Store(1)
		if err := g.request('b', 8, 1); !errors.Is(err, errOutOfOrder) {
			t.Errorf("a request after a gap: %v", err)
		}
		g.store(nil)
		g.state.following.Store(true)
		g.commit()
		time.Sleep(time.Second)
		g.expect("a former leader announces no commit", 'b', "7+1@7")
	})
}

// A hung follower blocks neither the leader's main loop nor its combiner, and gets a bounded queue.
func TestHungFollower(t *testing.T) {
	for _, size := range []int{1, 2 << 20} {
		withEitherRelease(t, func(g *group, f rune) {
			g.followers[f].sync.Store(int64(time.Hour))
			began := time.Now()
			for range 2 * MaxAppendEntries {
				g.store(make([]byte, min(size, 2<<20>>(g.last-7))))
				g.commit()
				synctest.Wait()
			}
			p := g.followers[f].pipeline
			p.mu.Lock()
			queued := len(p.queue)
			p.mu.Unlock()
			if time.Since(began) > 0 || queued > MaxAppendEntries || size > 1 && queued > 1 {
				t.Errorf("%c, %d bytes: blocked for %v with %d entries queued", f, size, time.Since(began), queued)
			}
			time.Sleep(time.Minute)
			g.expectResponses("after the timeout", f, "failed in term 0")
		})
	}
}

func TestEntriesBehindASlowSyncShareARequest(t *testing.T) {
	withEitherRelease(t, func(g *group, f rune) {
		g.followers[f].sync.Store(int64(100 * time.Millisecond))
		for range 5 {
			g.store(nil)
		}
		g.commit()
		time.Sleep(time.Second)
		g.expect("no commit precedes its entry", f, "7+1@7 8+1@7 9+0@9 9+3@12")
	})
}

func TestPipelineAfterALostRequestSendsOnePacketAtATime(t *testing.T) {
	withGroup(t, "b", func(g *group) {
		g.followers['b'].pipeline.smallUntil = time.Now().Add(smallRequestsFor)
		for range 4 {
			g.store(make([]byte, smallRequestBytes/3))
		}
		time.Sleep(time.Second)
		g.expect("small requests", 'b', "7+1@7 8+2@7 10+1@7")
	})
}

// Raft stops reading responses after a rejection, so its next request must fail instead of blocking.
func TestRejectionEndsThePipeline(t *testing.T) {
	withEitherRelease(t, func(g *group, f rune) {
		g.followers[f].rejectsIn.Store(5)
		rafttest.Must(t, g.request(f, 7, 1))
		time.Sleep(time.Second)
		g.expectResponses("rejection", f, "failed in term 5")
		if err := g.request(f, 8, 1); !errors.Is(err, errRejected) {
			t.Errorf("the next request: %v", err)
		}
	})
}

// A leadership transfer would otherwise spin until then.
func TestEmptyRequestWaitsForTheLastAcknowledgement(t *testing.T) {
	withGroup(t, "b", func(g *group) {
		rafttest.Must(t, g.request('b', 7, 1))
		rafttest.Must(t, g.request('b', 8, 0))
		g.expectResponses("after the empty request", 'b', "8")
	})
}

func TestStreamCarriesForwardedCommandsWithinItsTerm(t *testing.T) {
	withGroup(t, "b", func(g *group) {
		b, forwarded := g.followers['b'], make(chan string, 2)
		g.leader.opts.OnForward = func(from id.DirectoryID, batch []byte) { forwarded <- string(from) + string(batch) }
		if b.Forward(2, []byte("x")) == nil {
			t.Error("a batch for another term's leader was sent")
		}
		rafttest.Must(t, b.Forward(1, []byte("y")))
		if got := <-forwarded; got != "by" {
			t.Errorf("the leader received %q", got)
		}
		b.StateChanged()
		g.expectResponses("within the term", 'b')
		b.state.term.Store(2)
		b.StateChanged()
		time.Sleep(time.Second)
		g.expectResponses("after the term", 'b', "failed in term 0")
		if ended := b.state.streamsEnded.Load(); ended != 1 || b.Forward(1, nil) == nil {
			t.Errorf("the end was reported %d times, or the stream is still used", ended)
		}
	})
}

func TestTruncatedAppendFrameIsRejected(t *testing.T) {
	whole := append(make([]byte, appendHeader+entryHeader-1), 1, 'x')
	for size := range len(whole) + 1 {
		err := decodeAppend(new(raft.AppendEntriesRequest), whole[:size])
		if isWhole := size == appendHeader || size == len(whole); (err == nil) != isWhole {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
