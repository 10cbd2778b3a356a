package faulttest

import (
	"strings"
	"testing"
	"time"
)

// A voter misses a committed write and the start of a demotion. Another then loses that write, so
// that only the demoted node has it.
func TestStateLossDuringDemotion(t *testing.T) {
	for name, test := range map[string]struct {
		demoted, corrupt int
		longerPrefix     bool // the corrupt log remains longer than the lagging voter's
		missedPromotion  bool // the lagging voter has never known the demoted node as a voter
	}{
		"follower is demoted":   {demoted: 2},
		"leader demotes itself": {corrupt: 2},
		"longer prefix":         {demoted: 2, longerPrefix: true},
		"missed promotion":      {demoted: 2, missedPromotion: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, nil, func(c *cluster) {
				leader, lagging := c.hosts[0].process.Load(), c.hosts[1]
				demoted, corrupt := c.hosts[test.demoted], c.hosts[test.corrupt]
				firstLost := c.grow(2)
				if !test.missedPromotion {
					c.grow(3)
				}
				c.kill(lagging)
				c.must(leader.AddVoter(c.within(time.Minute), c.hosts[2].Server))
				if path := c.commit(1); test.longerPrefix {
					firstLost = path
				}
				if leader.DemoteVoter(c.within(time.Minute), demoted.ID) == nil {
					c.t.Fatal("the demotion was committed without a quorum")
				}
				c.kill(c.hosts...)
				c.corruptEntry(corrupt, firstLost)
				c.start(corrupt, lagging)
				time.Sleep(5 * time.Second)
				if text := corrupt.process.Load().Recovery.Hole(); !strings.Contains(text, "waiting for "+string(demoted.ID)) {
					c.t.Errorf("recovery does not wait for the only complete log: %q", text)
				}
				c.start(demoted)
				c.converge(time.Minute)
				c.await("a remaining voter leads", time.Minute, func() bool { return c.leader() == corrupt || c.leader() == lagging })
			})
		})
	}
}
