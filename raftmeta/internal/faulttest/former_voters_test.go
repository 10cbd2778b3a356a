package faulttest

import (
	"strings"
	"testing"
	"time"
)

// A voter misses a committed write and the start of a revocation. Another then loses that write, so
// that only the former voter has it.
func TestStateLossDuringVoteRevocation(t *testing.T) {
	for name, test := range map[string]struct {
		revoked, corrupt int
		longerPrefix     bool // the corrupt log remains longer than the lagging voter's
		missedPromotion  bool // the lagging voter has never known the former voter as a voter
	}{
		"follower loses its vote":     {revoked: 2},
		"leader revokes its own vote": {corrupt: 2},
		"longer prefix":               {revoked: 2, longerPrefix: true},
		"missed promotion":            {revoked: 2, missedPromotion: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, nil, func(c *cluster) {
				leader, lagging := c.hosts[0].process.Load(), c.hosts[1]
				revoked, corrupt := c.hosts[test.revoked], c.hosts[test.corrupt]
				firstLost := c.grow(2)
				if !test.missedPromotion {
					c.grow(3)
				}
				c.kill(lagging)
				c.must(leader.AddVoter(c.within(time.Minute), c.hosts[2].Server))
				if path := c.commit(1); test.longerPrefix {
					firstLost = path
				}
				if leader.RevokeVote(c.within(time.Minute), revoked.ID) == nil {
					c.t.Fatal("the revocation was committed without a quorum")
				}
				c.kill(c.hosts...)
				c.corruptEntry(corrupt, firstLost)
				c.start(corrupt, lagging)
				time.Sleep(5 * time.Second)
				if text := corrupt.process.Load().Recovery.Hole(); !strings.Contains(text, "waiting for "+string(revoked.ID)) {
					c.t.Errorf("recovery does not wait for the only complete log: %q", text)
				}
				c.start(revoked)
				c.converge(time.Minute)
				c.await("a remaining voter leads", time.Minute, func() bool { return c.leader() == corrupt || c.leader() == lagging })
			})
		})
	}
}
