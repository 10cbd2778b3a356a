package transport

import (
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

// A leader that stalls while sending a snapshot must not block Raft's main loop. The read times
// out, and later reads fail too.
func TestStalledSnapshotReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, out := net.Pipe()
		defer func() { rafttest.Must(t, errors.Join(in.Close(), out.Close())) }()
		r := &idleTimeoutReader{c: out, limit: time.Minute}
		go func() { _, _ = in.Write([]byte("half")) }()
		b := make([]byte, 16)
		if n, err := r.Read(b); n != 4 || err != nil {
			t.Fatalf("%d %v", n, err)
		}
		for range 2 {
			if n, err := r.Read(b); n != 0 || err == nil {
				t.Fatalf("%d %v", n, err)
			}
		}
	})
}

var catchingUp = recovery.Permissions{Phase: recovery.CatchingUp, CatchUpTarget: recovery.EntryID{Index: 9, Term: 1}, Voters: []id.DirectoryID{"a", "b"}}

func TestVerifyingNodeRejectsEverything(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.follower.may.Store(new(recovery.Permissions))
		p.follower.applied.Store(9)
		for _, q := range []any{message(1, 0, 0), message(1, 7, 1), &raft.InstallSnapshotRequest{LastLogIndex: 5},
			new(raft.RequestVoteRequest), new(raft.RequestPreVoteRequest), new(raft.TimeoutNowRequest)} {
			if _, err := p.b.filter(q); !errors.Is(err, recovery.ErrNotActive) {
				t.Errorf("%T: %v", q, err)
			}
		}
	})
}

func TestVotesWhileCatchingUp(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.follower.may.Store(&catchingUp)
		header := p.a.network.header()
		preVote := func(end uint64) bool {
			r, err := p.b.filter(&raft.RequestPreVoteRequest{RPCHeader: header, Term: 2, LastLogIndex: end, LastLogTerm: 1})
			rafttest.Must(t, err)
			return r.(*raft.RequestPreVoteResponse).Granted
		}
		for end, want := range map[uint64]bool{8: false, 9: true} {
			r, err := p.b.filter(&raft.RequestVoteRequest{RPCHeader: header, Term: 2, LastLogIndex: end, LastLogTerm: 1})
			rafttest.Must(t, err)
			if (r == nil) != want || r != nil && r.(*raft.RequestVoteResponse).Granted || preVote(end) != want {
				t.Errorf("log end %d: vote response %+v, pre-vote %v", end, r, preVote(end))
			}
		}
		p.follower.contact = time.Now()
		if preVote(9) {
			t.Error("a pre-vote was granted while the leader is alive")
		}
	})
}

func TestNoCampaignWhileCatchingUp(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.follower.may.Store(&catchingUp)
		_, transfer := p.b.filter(new(raft.TimeoutNowRequest))
		for name, err := range map[string]error{
			"transfer": transfer,
			"pre-vote": p.b.RequestPreVote("a", "a", &raft.RequestPreVoteRequest{Term: 2}, new(raft.RequestPreVoteResponse)),
			"vote":     p.b.RequestVote("a", "a", &raft.RequestVoteRequest{Term: 2}, new(raft.RequestVoteResponse)),
		} {
			if !errors.Is(err, recovery.ErrNotActive) {
				t.Errorf("%s: %v", name, err)
			}
		}
		go p.b.TimeoutNowIf(func() bool { return true })
		p.b.StateChanged()
		if r, k := next(p.b), p.follower.ReloadableConfig(); r.Command != nil || k.HeartbeatTimeout != Never {
			t.Errorf("Raft received %T, and its heartbeat timeout is %v", r.Command, k.HeartbeatTimeout)
		}
		p.follower.may.Store(&recovery.Permissions{Phase: recovery.Active})
		time.Sleep(3 * time.Second)
		if k := p.follower.ReloadableConfig(); k.HeartbeatTimeout != time.Second || k.ElectionTimeout != time.Second {
			t.Errorf("timeouts of an active node: %+v", k)
		}
	})
}

func TestElectionOrderIsNotQueued(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		if p.b.TimeoutNowIf(func() bool { return true }) || next(p.b).Command != nil {
			t.Error("TimeoutNow was queued for a busy main loop")
		}
		for _, cond := range []bool{false, true} {
			go p.b.TimeoutNowIf(func() bool { return cond })
			if r := next(p.b); (r.Command != nil) != cond {
				t.Errorf("condition %v: Raft received %T", cond, r.Command)
			}
		}
	})
}

type candidate struct{ *fakeRaft }

func (candidate) State() raft.RaftState { return raft.Candidate }

func TestRejectedCandidateGetsTheShortTimeout(t *testing.T) {
	e := &electionTimer{r: candidate{newFakeRaft()}, short: time.Second, long: time.Hour}
	e.voteRequested(1)
	before := e.r.ReloadableConfig().ElectionTimeout
	e.voteRejected(1, "b")
	if after := e.r.ReloadableConfig().ElectionTimeout; before != e.long || after != e.short {
		t.Errorf("timeout %v, and %v after the rejection", before, after)
	}
}

func TestSuspendWithdrawsPendingRequests(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.append(message(1, 7, 1))
		synctest.Wait()
		p.b.Suspend()
		go func() {
			for range 100 { // select chooses at random among ready cases
				time.Sleep(time.Millisecond)
				p.b.deliver(localRPC(message(1, 7, 1)), nil)
			}
		}()
		if r := next(p.b); r.Command != nil || p.b.mayCampaign() == nil || p.b.mayReplicate(1) == nil {
			t.Errorf("a suspended instance received %T, or may still send", r.Command)
		}
	})
}

func TestHeartbeatsDoNotWaitForTheMainLoop(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.b.SetHeartbeatHandler(func(raft.RPC) { t.Error("a heartbeat reached Raft outside its main loop") })
		for range 5 {
			rafttest.Must(t, <-p.append(message(1, 0, 0)))
		}
		if q := next(p.b).Command.(*raft.AppendEntriesRequest); !isHeartbeat(q) || string(q.ID) != "a" {
			t.Errorf("the main loop received %+v", q)
		}
		p.follower.term.Store(2)
		if r := p.b.heartbeatResponse(message(1, 0, 0)); r.Success || r.Term != 2 {
			t.Errorf("response to a deposed leader: %+v", r)
		}
	})
}

func TestEarlyCommitStopsAtThePreviousEntry(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.follower.slowDisk = true
		q := message(1, 7, 2)
		q.LeaderCommitIndex = 50
		done := p.append(q)
		for _, want := range []uint64{7, 9} {
			r := next(p.b)
			if q := r.Command.(*raft.AppendEntriesRequest); q.LeaderCommitIndex != want || endOf(q) != want {
				t.Errorf("request up to %d commits %d, want %d", endOf(q), q.LeaderCommitIndex, want)
			}
			r.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
		}
		rafttest.Must(t, <-done)
	})
}

func TestLimitSize(t *testing.T) {
	for size, want := range map[int]int{100: 256, 4 << 10: 256, 8 << 10: 128, 64 << 10: 16, 1 << 20: 16} {
		q := &raft.AppendEntriesRequest{Entries: slices.Repeat([]*raft.Log{{Data: make([]byte, size)}}, MaxAppendEntries)}
		limitSize(q)
		if len(q.Entries) != want {
			t.Errorf("%d entries of %d bytes, want %d", len(q.Entries), size, want)
		}
	}
}

func TestSkipSnapshotPrefix(t *testing.T) {
	for _, c := range []struct{ index, term, wantPrev, wantEntries uint64 }{
		{6, 1, 7, 3}, {7, 1, 0, 3}, {7, 2, 7, 3}, {9, 2, 0, 1}, {9, 1, 7, 3}, {10, 2, 0, 0}, {11, 2, 7, 3},
	} {
		q := message(2, 7, 3)
		q.PrevLogTerm = 1
		skipSnapshotPrefix(q, recovery.EntryID{Index: c.index, Term: c.term})
		if q.PrevLogEntry != c.wantPrev || len(q.Entries) != int(c.wantEntries) {
			t.Errorf("%+v: %d entries after %d", c, len(q.Entries), q.PrevLogEntry)
		}
	}
}

func TestNoAppendAfterTheTermHasEnded(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		b, err := p.a.AppendEntriesPipeline("b", "b")
		rafttest.Must(t, err)
		defer func() { rafttest.Must(t, b.Close()) }()
		p.leader.term.Store(2)
		_, err = b.AppendEntries(message(1, 7, 1), new(raft.AppendEntriesResponse))
		if plain := <-p.append(message(1, 7, 1)); !errors.Is(err, errTermEnded) || !errors.Is(plain, errTermEnded) {
			t.Errorf("pipelined: %v; plain: %v", err, plain)
		}
	})
}

func TestFailedAppendIsRepeated(t *testing.T) {
	for _, end := range []func(pair){
		func(p pair) { p.leader.following.Store(true) },
		func(p pair) { p.a.Suspend() },
		func(p pair) { _ = p.a.network.Disconnect() },
	} {
		withPair(t, func(t *testing.T, p pair) {
			done := p.append(message(1, 7, 1))
			for i, err := range []error{errSuspended, nil, nil, errSuspended} { // nil: the follower's store failed
				r := next(p.b)
				if r.Command == nil {
					t.Fatalf("only %d attempts", i)
				}
				r.Respond(&raft.AppendEntriesResponse{Term: 1}, err)
			}
			end(p)
			if <-done == nil {
				t.Error("the append succeeded")
			}
		})
	}
}

func TestTermOfAnEmptyMemberIsAdopted(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		for _, lastLog := range []uint64{0, 5} {
			p.append(message(1, 7, 1))
			r := next(p.b)
			r.Respond(&raft.AppendEntriesResponse{Term: 99, LastLog: lastLog}, nil)
			q, adopted := next(p.a).Command.(*raft.RequestVoteRequest)
			if adopted != (lastLog == 0) || adopted && (q.Term != 99 || q.LastLogTerm != 0) {
				t.Errorf("member with %d entries: Raft received %+v", lastLog, q)
			}
		}
	})
}

func TestWithdrawnNodeSendsNoRequests(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		for step, withdrawn := range []bool{false, true, true, false} { // on a pooled connection, then on a new one
			p.leader.withdrawn.Store(withdrawn)
			if err := <-p.append(message(1, 0, 0)); (err != nil) != withdrawn {
				t.Errorf("step %d, withdrawn %v: error %v", step, withdrawn, err)
			}
		}
	})
}

func TestRequestWithoutProgressTimesOut(t *testing.T) {
	for _, c := range []struct {
		bytes int
		alive bool
		want  time.Duration
	}{{1, false, time.Second}, {1, true, 11 * time.Second}, {1 << 20, false, 11 * time.Second}, {1 << 20, true, 43 * time.Second}} {
		withPair(t, func(t *testing.T, p pair) {
			go func() {
				for c.alive && p.a.sleep(200*time.Millisecond) {
					<-p.append(message(1, 0, 0))
				}
			}()
			q, start := message(1, 7, 1), time.Now()
			q.Entries[0].Data = make([]byte, c.bytes)
			err := p.a.NetworkTransport.AppendEntries("b", "b", q, new(raft.AppendEntriesResponse))
			if waited := time.Since(start).Round(time.Second); err == nil || waited != c.want {
				t.Errorf("%+v: %v after %v", c, err, waited)
			}
		})
	}
}
