package faulttest

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// The transport rewrites vote requests, and the state store keeps the votes. Neither may defeat the
// rules of sections 5.2 and 5.4.1 of the Raft paper.
func TestVoteGoesToOneUpToDateCandidate(t *testing.T) {
	simulate(t, 3, founderTimesOutFirst, func(c *cluster) {
		c.grow(3)
		rival := c.hosts[2].process.Load()
		c.connect(c.hosts[0], link{down: true})
		sender := raft.NewNetworkTransport(dialOnly{rival.endpoint}, 0, time.Second, io.Discard)
		defer sender.Close()
		const farAhead = 1 << 20
		term := uint64(rival.Leader().Term)
		for _, step := range []struct {
			what, candidate     string
			lastTerm, lastIndex uint64
			granted             bool
		}{
			{"a longer log of an older term", "n2", term - 1, farAhead, false},
			{"a shorter log of the same term", "n2", term, 1, false},
			{"an up-to-date log", "n2", term, farAhead, true},
			{"a second candidate", "n0", term, farAhead, false},
			{"the first candidate again", "n2", term, farAhead, true},
		} {
			var r raft.RequestVoteResponse
			c.must(sender.RequestVote("n1", "n1", &raft.RequestVoteRequest{
				ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(step.candidate), Addr: []byte(step.candidate),
				Term: term + 1, LastLogTerm: step.lastTerm, LastLogIndex: step.lastIndex, LeadershipTransfer: true}, &r))
			if r.Granted != step.granted {
				c.t.Errorf("%s: granted is %v, want %v", step.what, r.Granted, step.granted)
			}
		}
	})
}
