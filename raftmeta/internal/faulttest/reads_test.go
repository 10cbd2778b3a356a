package faulttest

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta"
)

// withVoters runs a test on an idle cluster that the first host leads.
func withVoters(t *testing.T, hosts, voters int, test func(c *cluster, leader *host)) {
	noTicks := func(k *raftmeta.Config) { k.TickEvery = 10 * time.Second }
	simulate(t, hosts, noTicks, func(c *cluster) {
		c.grow(voters)
		c.commit(1)
		time.Sleep(2 * time.Second) // all connections are open by then
		test(c, c.hosts[0])
	})
}

const pending = offsetsDir + "/0"

// startWrite creates the znode pending in the background, and returns when after has passed.
func (c *cluster) startWrite(h *host, size int, after time.Duration) {
	p := h.process.Load()
	write := createZnode(pending, 1)
	write.GetCreateZnode().Principal = strings.Repeat("x", size)
	go func() { _, _ = p.Proposer.ProposeInTerm(c.within(time.Minute), p.Leader().Term, write) }()
	time.Sleep(after)
}

func (h *host) hasPending() bool { return h.process.Load().has(pending) }

// Recovery from a corrupt log relies on this: whatever any node has applied is in the reports of a majority.
// Large entries are not sent ahead, and take another path.
func TestNoFollowerAppliesAnEntryBeforeTheLeaderHasCommittedIt(t *testing.T) {
	for _, size := range []int{1, 20_000} {
		withVoters(t, 4, 3, func(c *cluster, leader *host) {
			c.delayAcknowledgements(leader, 100*time.Millisecond)
			c.startWrite(leader, size, 90*time.Millisecond)
			for _, h := range c.hosts {
				if h.hasPending() {
					c.t.Errorf("%d bytes: %s has applied the entry", size, h.ID)
				}
			}
			time.Sleep(300 * time.Millisecond) // a notification may need a new connection
			for _, h := range c.hosts {
				if !h.hasPending() {
					c.t.Errorf("%d bytes: %s was not notified of the commit", size, h.ID)
				}
			}
		})
	}
}

func TestSlowDisksSyncInParallel(t *testing.T) {
	withVoters(t, 3, 3, func(c *cluster, leader *host) {
		for _, h := range c.hosts {
			h.syncTime.Store(int64(40 * time.Millisecond))
		}
		c.startWrite(leader, 1, 45*time.Millisecond)
		for _, h := range c.hosts {
			if !h.hasPending() {
				c.t.Errorf("%s needs more than one sync", h.ID)
			}
		}
	})
}

func TestReadsAreLinearizableWithLateAcknowledgements(t *testing.T) {
	withVoters(t, 4, 3, func(c *cluster, leader *host) {
		c.delayAcknowledgements(leader, 30*time.Millisecond)
		ctx, cancel := context.WithCancel(c.t.Context())
		var readers sync.WaitGroup
		c.keepReading(ctx, &readers, 1, 20*time.Millisecond)
		for range 50 {
			c.commit(1)
		}
		cancel()
		readers.Wait()
		if c.reads < 50 {
			c.t.Errorf("only %d reads succeeded", c.reads)
		}
	})
}

// A read needs no disk, so it succeeds where a commit takes long or cannot happen.
func TestReadsDoNotWaitForImpairedFollowers(t *testing.T) {
	for name, impair := range map[string]func(c *cluster){
		"both are slow": func(c *cluster) {
			c.hosts[1].syncTime.Store(int64(time.Second))
			c.hosts[2].syncTime.Store(int64(time.Second))
		},
		"one is down, and the other's disk is full": func(c *cluster) {
			c.kill(c.hosts[2])
			for range 3 {
				c.commit(1)
				time.Sleep(100 * time.Millisecond)
			}
			c.hosts[1].full.Store(noWrites)
		},
	} {
		withVoters(t, 3, 3, func(c *cluster, leader *host) {
			impair(c)
			c.startWrite(leader, 1, 20*time.Millisecond)
			err := leader.process.Load().Reads.ConfirmView(c.within(20 * time.Millisecond))
			if err != nil || leader.hasPending() {
				c.t.Errorf("%s: %v; the write is applied: %t", name, err, leader.hasPending())
			}
		})
	}
}

// A leader that stays in office and confirms nothing would stop the cluster, because nobody replaces it.
func TestDistantLeaderConfirmsItsTermOrStepsDown(t *testing.T) {
	for _, roundTrip := range []time.Duration{450, 550, 600, 700, 780, 820, 1200} {
		roundTrip *= time.Millisecond
		withVoters(t, 3, 3, func(c *cluster, leader *host) {
			p := leader.process.Load()
			term := p.Leader().Term
			c.connect(leader, link{delay: roundTrip / 2})
			for range 100 { // Raft's heartbeats are more frequent while entries flow
				c.startWrite(leader, 1, 30*time.Millisecond)
			}
			_, err := p.Prover.Prove(c.within(10 * time.Second))
			stillLeads := p.Leader().ID == leader.ID && p.Leader().Term == term
			if stillLeads && err != nil {
				c.t.Errorf("at a round trip of %v: %v", roundTrip, err)
			}
		})
	}
}

// A follower that is slower than the leader is still busy when the next entry is sent ahead.
func TestSlowerFollowerDoesNotStayASyncBehind(t *testing.T) {
	const sync = 8 * time.Millisecond
	withVoters(t, 3, 3, func(c *cluster, leader *host) {
		for _, h := range c.hosts {
			h.syncTime.Store(int64(sync))
		}
		slower := c.hosts[2]
		slower.syncTime.Store(int64(14 * time.Millisecond))
		// The follower applies the second entry after 32 ms, or after 38 if it gets it only at the end of the leader's sync.
		c.startWriteAfterAnother(leader, 35*time.Millisecond)
		if !slower.hasPending() {
			c.t.Error("the follower got the second entry only after the leader's sync")
		}
	})
}

// startWriteAfterAnother is startWrite, with another entry in flight when the write is proposed. after counts from
// the start of that entry.
func (c *cluster) startWriteAfterAnother(h *host, after time.Duration) {
	c.commit(1) // the log now knows how long a sync takes
	time.Sleep(time.Second)
	go c.write(h, 1)
	time.Sleep(time.Millisecond)
	c.startWrite(h, 1, after-time.Millisecond)
}
