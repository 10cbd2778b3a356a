package faulttest

import (
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta"
)

func TestLeaderThatLosesLargePacketsIsReplaced(t *testing.T) {
	for voters, size := range map[int]int{3: 9000, 5: 900_000} {
		t.Run(fmt.Sprint(voters, " voters"), func(t *testing.T) {
			simulate(t, voters, nil, func(c *cluster) {
				c.grow(voters)
				old := c.leader()
				c.connect(old, link{mtu: 1500})
				if _, acknowledged := c.write(old, size); acknowledged {
					c.t.Fatal("the link delivered a large entry")
				}
				c.await("another node leads", 10*time.Second, func() bool { return c.leader() != nil && c.leader() != old })
				c.commit(size)
				c.keepsLeader(func() { time.Sleep(time.Minute) })
				c.net.heal()
				c.converge(5 * time.Minute)
				c.must(c.leader().process.Load().TransferTo(c.within(time.Minute), old.Server))
				c.await("the repaired node leads again", time.Minute, func() bool { return c.leader() == old })
			})
		})
	}
}

func TestLeaderWithALongHeartbeatTimeoutWithdrawsForABadLink(t *testing.T) {
	simulate(t, 3, func(k *raftmeta.Config) { k.HeartbeatTimeout = 6 * time.Second }, func(c *cluster) {
		c.grow(3)
		old := c.leader()
		c.connect(old, link{mtu: 1500})
		go c.write(old, 9000)
		c.await("the leader steps down", 12*time.Second, old.process.Load().SteppedDown)
	})
}

func TestLeaderStaysIfNoOtherWouldCommit(t *testing.T) {
	for name, fault := range map[string]func(*cluster){
		"slow links": func(c *cluster) { c.connect(c.hosts[0], link{rate: 40_000}) },
		"full disks": func(c *cluster) { c.hosts[1].full.Store(noLogWrites); c.hosts[2].full.Store(noLogWrites) },
		"full disks on an older release": func(c *cluster) {
			c.net.unknownMethods.Store("raft.progress", true)
			c.hosts[1].full.Store(noLogWrites)
			c.hosts[2].full.Store(noLogWrites)
		},
		"no majority without it": func(c *cluster) {
			c.kill(c.hosts[2])
			c.connect(c.hosts[0], link{mtu: 1500})
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, nil, func(c *cluster) {
				c.grow(3)
				c.keepsLeader(func() {
					fault(c)
					if _, acknowledged := c.write(c.hosts[0], 900_000); acknowledged {
						c.t.Fatal("the fault did not delay the commit")
					}
					time.Sleep(20 * time.Second)
				})
			})
		})
	}
}

func TestWithdrawnLeaderReturnsWhenItIsNeeded(t *testing.T) {
	simulate(t, 3, nil, func(c *cluster) {
		c.grow(3)
		old := c.hosts[0]
		c.connect(old, link{mtu: 1500})
		go c.write(old, 9000)
		c.await("the leader steps down", 10*time.Second, old.process.Load().SteppedDown)
		c.kill(c.hosts[2])
		c.net.heal()
		c.await("it returns", 3*time.Second, func() bool { return !old.process.Load().SteppedDown() })
		c.commit(9000)
	})
}

func (c *cluster) keepsLeader(during func()) {
	c.t.Helper()
	p := c.leader().process.Load()
	before := p.Leader()
	during()
	if p.Leader() != before {
		c.t.Errorf("the leader changed from %v to %v", before, p.Leader())
	}
}
