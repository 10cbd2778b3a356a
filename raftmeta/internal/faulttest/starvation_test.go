package faulttest

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta"
)

func (c *cluster) connectPair(a, b *host, l link) {
	c.net.set(a.ID, b.ID, l)
	c.net.set(b.ID, a.ID, l)
}

// missEntries restarts a host after 50 commits of the given size, and returns the last znode.
// fault runs before the start.
func (c *cluster) missEntries(h *host, size int, fault func()) (path string) {
	c.kill(h)
	for range 50 {
		path = c.commit(size)
	}
	fault()
	c.start(h)
	return path
}

func TestStarvedMemberCatchesUp(t *testing.T) {
	badLeader := func(c *cluster) { c.connect(c.hosts[0], link{mtu: 1500}) }
	noHandshake := func(c *cluster) { c.connectPair(c.hosts[0], c.hosts[2], link{down: true}) }
	for name, test := range map[string]struct {
		voters int
		tune   func(*raftmeta.Config)
		fault  func(*cluster)
	}{
		"the leader's links drop large packets": {3, nil, badLeader},
		"five voters":                           {5, nil, badLeader},
		"it needs a snapshot":                   {3, func(c *raftmeta.Config) { c.SnapshotBytes, c.TrailingBytes = 2000, 1 }, badLeader},
		"one link drops large packets":          {3, nil, func(c *cluster) { c.connectPair(c.hosts[0], c.hosts[2], link{mtu: 1500}) }},
		"the leader cannot connect":             {3, nil, noHandshake},
		"it has no vote": {4, nil, func(c *cluster) {
			c.must(c.hosts[0].process.Load().RevokeVote(c.within(time.Minute), c.hosts[2].ID))
			badLeader(c)
		}},
		"the successor lacks an entry too": {3, nil, func(c *cluster) {
			badLeader(c)
			noHandshake(c)
			c.write(c.hosts[0], 9000)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, test.voters, test.tune, func(c *cluster) {
				c.grow(test.voters)
				path := c.missEntries(c.hosts[2], 2000, func() { test.fault(c) })
				c.await("the member catches up", 40*time.Second, func() bool {
					return c.hosts[2].process.Load().has(path)
				})
				c.commit(9000)
				c.keepsLeader(func() { time.Sleep(2 * time.Minute) })
			})
		})
	}
}

func TestLeaderStaysIfNoOtherWouldServeMoreMembers(t *testing.T) {
	for name, fault := range map[string]func(*cluster){
		"the member's links drop large packets": func(c *cluster) { c.connect(c.hosts[2], link{mtu: 1500}) },
		"the member is isolated":                func(c *cluster) { c.connect(c.hosts[2], link{down: true}) },
		"the member's links are slow":           func(c *cluster) { c.connect(c.hosts[2], link{rate: 12_000}) },
		"each successor would lose another": func(c *cluster) {
			c.connectPair(c.hosts[0], c.hosts[2], link{mtu: 1500})
			c.connectPair(c.hosts[1], c.hosts[3], link{mtu: 1500})
		},
		"the others run an older release": func(c *cluster) {
			c.net.unknownMethods.Store("raft.test-links", true)
			c.connect(c.hosts[0], link{mtu: 1500})
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 4, nil, func(c *cluster) {
				c.grow(4)
				c.keepsLeader(func() {
					c.missEntries(c.hosts[2], 2000, func() { fault(c) })
					time.Sleep(time.Minute)
				})
			})
		})
	}
}

func TestMemberOnABadLinkCatchesUpWithSmallEntries(t *testing.T) {
	simulate(t, 3, nil, func(c *cluster) {
		c.grow(3)
		c.keepsLeader(func() {
			path := c.missEntries(c.hosts[2], 200, func() { c.connect(c.hosts[2], link{mtu: 1500}) })
			c.await("the member catches up", 20*time.Second, func() bool {
				return c.hosts[2].process.Load().has(path)
			})
		})
	})
}
