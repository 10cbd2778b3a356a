package raftmeta

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// A promise is the pre-vote of an early election: a voter backs one candidate at a time to replace
// a leader that is known to be dead.
func TestPromiseRules(t *testing.T) {
	now := time.Unix(1000, 0)
	request := candidacy{term: 5, lastTerm: 5, lastIndex: 100, dead: "L"}
	follower := raftStatus{state: raft.Follower, term: 5, leader: "L", lastTerm: 5, lastIndex: 100}
	with := func(f func(*raftStatus)) raftStatus { x := follower; f(&x); return x }
	for name, c := range map[string]struct {
		status raftStatus
		want   bool
	}{
		"knows the dead leader":   {follower, true},
		"knows no leader":         {with(func(f *raftStatus) { f.leader = "" }), true},
		"knows another leader":    {with(func(f *raftStatus) { f.leader = "X" }), false},
		"leads":                   {with(func(f *raftStatus) { f.state = raft.Leader }), false},
		"is a candidate":          {with(func(f *raftStatus) { f.state = raft.Candidate }), false},
		"is in a later term":      {with(func(f *raftStatus) { f.term = 6 }), false},
		"is in an earlier term":   {with(func(f *raftStatus) { f.term = 4 }), false},
		"has a longer log":        {with(func(f *raftStatus) { f.lastIndex = 101 }), false},
		"has a later log":         {with(func(f *raftStatus) { f.lastTerm, f.lastIndex = 6, 1 }), false},
		"has a longer, older log": {with(func(f *raftStatus) { *f = raftStatus{raft.Follower, 5, "L", 4, 200} }), true},
		"has a shorter log":       {with(func(f *raftStatus) { f.lastIndex = 99 }), true},
	} {
		if got := new(promises).promise("A", request, c.status, now); got != c.want {
			t.Errorf("a voter that %s promises: %v", name, got)
		}
	}
	var p promises
	for _, s := range []struct {
		from id.DirectoryID
		at   time.Duration
		want bool
	}{{"A", 0, true}, {"B", 900 * time.Millisecond, false}, {"A", 900 * time.Millisecond, true}, {"B", 1800 * time.Millisecond, false}, {"B", 2 * time.Second, true}, {"A", 2100 * time.Millisecond, false}} {
		if got := p.promise(s.from, request, follower, now.Add(s.at)); got != s.want {
			t.Errorf("%s after %v: %v, want %v", s.from, s.at, got, s.want)
		}
	}
}

// Two simultaneous candidates each hold their own promise, and release it when their round fails.
func TestPromiseRelease(t *testing.T) {
	now := time.Unix(1000, 0)
	request := candidacy{term: 5, dead: "L"}
	follower := raftStatus{state: raft.Follower, term: 5}
	var p promises
	p.promise("A", request, follower, now)
	p.release("B") // B holds no promise
	if p.promise("B", request, follower, now) {
		t.Error("B released A's promise")
	}
	p.release("A")
	if !p.promise("B", request, follower, now) {
		t.Error("A's promise was not released")
	}
}

func TestCandidacyCodec(t *testing.T) {
	c := candidacy{1, 2, 3, "dead"}
	if got, err := decodeCandidacy(c.encode()); err != nil || got != c {
		t.Errorf("%+v %v", got, err)
	}
	if _, err := decodeCandidacy(c.encode()[:24]); err == nil {
		t.Error("a candidacy that names no dead leader was accepted")
	}
	if _, err := decodeCandidacy(make([]byte, 1025)); err == nil {
		t.Error("an oversized candidacy was accepted")
	}
}

// The survivors elect a leader well before Raft's timers fire, even if several detect the failure
// at once.
func TestFailoverByPromises(t *testing.T) {
	const timers = 20 * time.Second
	c := newCluster(t, 3, func(k *Config) { k.HeartbeatTimeout, k.Lease = timers, timers/2 })
	c.bootstrapState()
	c.converge() // a survivor that has not seen the leader's term gives no promise
	old := c.leader()
	term := old.leaderTerm()
	c.stop(old.id)
	start := time.Now()
	for _, n := range c.up() {
		n.EarlyElection.LeaderIsDead(old.id2())
	}
	var next *testNode
	rafttest.Eventually(t, "a new leader", func() bool {
		for _, n := range c.up() {
			if n.leaderTerm() > term {
				next = n
			}
		}
		return next != nil
	})
	took := time.Since(start)
	t.Logf("a new leader after %v, %d terms on", took, next.leaderTerm()-term)
	if took > timers*2/3 {
		t.Errorf("failover took %v, too close to Raft's own timeout of %v", took, timers)
	}
	c.register(next)
	if _, err := next.Proposer.Propose(c.ctx(), createZnode("/after", false)); err != nil {
		t.Fatal(err)
	}
	// Reporting a former leader or a follower as dead has no effect.
	term = next.leaderTerm()
	for _, n := range c.up() {
		n.EarlyElection.LeaderIsDead(old.id2())
		n.EarlyElection.LeaderIsDead("nobody")
	}
	rafttest.Eventually(t, "all early elections end", func() bool {
		for _, n := range c.up() {
			n.mu.Lock()
			busy := n.EarlyElection.electing
			n.mu.Unlock()
			if busy {
				return false
			}
		}
		return true
	})
	if next.leaderTerm() != term {
		t.Errorf("term %d after %d", next.leaderTerm(), term)
	}
}

func (n *testNode) id2() id.DirectoryID { return id.DirectoryID(n.id) }

// candidacyOf returns the request with which a node would replace leader a.
func candidacyOf(n *Node) candidacy {
	f := n.EarlyElection.raftStatus()
	return candidacy{term: f.term, lastTerm: f.lastTerm, lastIndex: f.lastIndex, dead: "a"}
}

// The voters are a, b, c, d and e. Node f has no vote.
func TestEarlyElectionNeedsPromisesOfAQuorum(t *testing.T) {
	yes, no := []byte{1}, []byte{0}
	type responses = map[id.DirectoryID][]byte
	withLeader(t, "abcdef", func(c *virtualCluster) {
		rafttest.Must(c.t, c.node("a").RevokeVote(c.t.Context(), "f"))
		time.Sleep(settleTime)
		b := c.node("b")
		for name, test := range map[string]struct {
			responses responses
			late      bool
			want      bool
		}{
			"quorum":             {responses{"c": yes, "d": yes, "e": no}, false, true},
			"minority":           {responses{"c": yes, "d": no, "e": no}, false, false},
			"malformed response": {responses{"c": yes, "d": {1, 1}}, false, false},
			"non-voter":          {responses{"c": yes, "f": yes}, false, false},
			"too late":           {responses{"c": yes, "d": yes}, true, false},
		} {
			c.intercept(MethodPromise, func(call rpc) ([]byte, error) {
				if test.late {
					time.Sleep(promiseRound)
				}
				return test.responses[call.to], nil
			})
			got := b.EarlyElection.collectPromises(c.t.Context(), candidacyOf(b))
			if got != test.want {
				c.t.Errorf("%s: got %t", name, got)
			}
		}
	})
}

func TestVoterPromisesOneCandidate(t *testing.T) {
	withLeader(t, "abcd", func(c *virtualCluster) {
		d := c.node("d")
		for i, candidate := range []id.DirectoryID{"b", "c"} {
			response, err := d.EarlyElection.handlePromise(c.t.Context(), candidate, candidacyOf(d).encode())
			if err != nil || (response[0] == 1) != (i == 0) {
				c.t.Errorf("to %s: %v, %v", candidate, response, err)
			}
		}
	})
}

func TestUnverifiedNodeTakesNoPartInElectionsOrProofs(t *testing.T) {
	withHosts(t, "abc", func(c *virtualCluster) {
		b := c.start("b")
		time.Sleep(settleTime)
		c.respond(MethodPromise, []byte{1}, nil)
		collected := b.EarlyElection.collectPromises(c.t.Context(), candidacyOf(b))
		time.Sleep(promiseTTL)
		response, err := b.EarlyElection.handlePromise(c.t.Context(), "c", candidacyOf(b).encode())
		rafttest.Must(c.t, err)
		confirmed := b.Prover.Vote()
		if collected || response[0] != 0 || confirmed != 0 {
			c.t.Errorf("collected promises: %t; promised: %v; confirmed term %d", collected, response, confirmed)
		}
	})
}
