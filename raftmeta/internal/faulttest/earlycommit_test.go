package faulttest

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// withVoters runs a test on an idle cluster that the first host leads.
func withVoters(t *testing.T, hosts, voters int, test func(c *cluster, leader *host)) {
	noTicks := func(k *raftmeta.Config) { k.TickEvery = 10 * time.Second }
	simulate(t, hosts, noTicks, func(c *cluster) {
		c.grow(voters)
		c.commit(1)
		time.Sleep(2 * time.Second) // for heartbeats that measure the round trips without a dial
		test(c, c.hosts[0])
	})
}

const pending = offsetsDir + "/0"

// startWrite creates the znode pending in the background, and returns when after has passed.
func (c *cluster) startWrite(h *host, size int, after time.Duration) {
	p := h.process.Load()
	write := createZnode(pending, 1)
	write.GetCreateZnode().Principal = strings.Repeat("x", size)
	go func() { _, _ = p.ProposeInTerm(c.within(time.Minute), p.Leader().Term, write) }()
	time.Sleep(after)
}

func (h *host) hasPending() bool { return h.process.Load().has(pending) }

// Large entries are not sent ahead, and carry the commit index themselves.
func TestVotersCommitBeforeTheLeaderHasTheirResponse(t *testing.T) {
	for _, size := range []int{1, 20_000} {
		withVoters(t, 4, 3, func(c *cluster, leader *host) {
			c.delayAcknowledgements(leader, 100*time.Millisecond)
			c.startWrite(leader, size, 20*time.Millisecond)
			for i, h := range c.hosts {
				isVotingFollower := i == 1 || i == 2
				if h.hasPending() != isVotingFollower {
					c.t.Errorf("%d bytes: %s has applied the entry: %t", size, h.ID, !isVotingFollower)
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

func TestNearFollowerDoesNotCommitBeforeADistantOneHasTheEntry(t *testing.T) {
	withVoters(t, 3, 3, func(c *cluster, leader *host) {
		c.connect(c.hosts[1], link{delay: 10 * time.Millisecond})
		c.connect(c.hosts[2], link{delay: 25 * time.Millisecond})
		time.Sleep(4 * time.Second)
		c.commit(1)
		time.Sleep(200 * time.Millisecond)
		c.startWrite(leader, 1, 25*time.Millisecond)
		if c.hosts[1].hasPending() {
			c.t.Error("a read on the distant follower would miss an acknowledged write")
		}
	})
}

func TestEarlyCommitNeedsAMajority(t *testing.T) {
	withVoters(t, 5, 5, func(c *cluster, leader *host) {
		for _, h := range c.hosts[2:] {
			c.connect(h, link{down: true})
		}
		c.startWrite(leader, 1, 100*time.Millisecond)
		if c.hosts[1].hasPending() {
			c.t.Error("an entry that two of five voters have was applied")
		}
	})
}

func TestEarlyCommitNeedsTheLeadersSync(t *testing.T) {
	withVoters(t, 3, 3, func(c *cluster, leader *host) {
		c.connect(c.hosts[2], link{down: true})
		leader.syncTime.Store(int64(100 * time.Millisecond))
		c.startWrite(leader, 1, 90*time.Millisecond)
		if c.hosts[1].hasPending() {
			c.t.Error("an entry that one of three voters has synced was applied")
		}
	})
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

// The leader never learns that its entry was committed, and the only follower that has it is away for the
// next election.
func TestEarlyCommitSurvivesItsLeader(t *testing.T) {
	withVoters(t, 3, 3, func(c *cluster, leader *host) {
		witness := c.hosts[1]
		c.connect(c.hosts[2], link{down: true})
		c.net.set(witness.ID, leader.ID, link{down: true})
		c.startWrite(leader, 1, 20*time.Millisecond)
		if !witness.hasPending() || leader.hasPending() {
			c.t.Fatal("the entry was not committed early")
		}
		c.kill(witness)
		c.powerCut(rand.New(rand.NewPCG(1, 0)), leader, vfs.Crash{})
		c.net.heal()
		c.start(leader)
		c.commit(1)
		c.start(witness)
		c.converge(time.Minute)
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

// ZooKeeper clients often read without a sync. The followers take longer than a read is ever held.
func TestLocalReadOnTheLeaderWaitsForAnEarlyCommit(t *testing.T) {
	withVoters(t, 3, 3, func(c *cluster, leader *host) {
		c.delayAcknowledgements(leader, 100*time.Millisecond)
		c.hosts[1].syncTime.Store(int64(400 * time.Millisecond))
		c.hosts[2].syncTime.Store(int64(400 * time.Millisecond))
		c.startWrite(leader, 1, 420*time.Millisecond)
		if !c.hosts[1].hasPending() || leader.hasPending() {
			c.t.Fatal("the entry was not committed early")
		}
		leader.process.Load().AwaitReceived(c.t.Context(), c.clock.Boot(), anyCommand)
		if !leader.hasPending() {
			c.t.Error("the read missed a write that a follower has acknowledged")
		}
	})
}

func TestUnaffectedReadDoesNotWaitForAnEarlyCommit(t *testing.T) {
	withVoters(t, 3, 3, func(c *cluster, leader *host) {
		c.delayAcknowledgements(leader, 100*time.Millisecond)
		c.startWrite(leader, 1, 20*time.Millisecond)
		err := leader.process.Load().ProveCurrent(c.t.Context(), func(*state.View, *statepb.Command) bool { return false })
		if err != nil || leader.hasPending() {
			c.t.Errorf("it waited for the entry: %v", err)
		}
	})
}

func TestReadStopsWaitingWhenItsLeaderIsDeposed(t *testing.T) {
	withVoters(t, 3, 3, func(c *cluster, leader *host) {
		c.delayAcknowledgements(leader, time.Hour)
		c.startWrite(leader, 1, 20*time.Millisecond)
		time.AfterFunc(20*time.Millisecond, func() { c.connect(leader, link{down: true}) }) // after the proof
		var reads sync.WaitGroup
		p := leader.process.Load()
		for _, barrier := range []func(context.Context) error{p.proveCurrent, p.AwaitReadIndex} {
			reads.Go(func() {
				err := barrier(c.within(10 * time.Second))
				if !errors.Is(err, raftmeta.ErrNotLeader) {
					c.t.Errorf("got %v", err)
				}
			})
		}
		reads.Wait()
	})
}

// Without early commits a read needs no disk. It must stay so where a commit takes long or cannot happen.
func TestReadsDoNotWaitForImpairedFollowers(t *testing.T) {
	for name, impair := range map[string]func(c *cluster){
		"both are slow": func(c *cluster) {
			c.hosts[1].syncTime.Store(int64(time.Second))
			c.hosts[2].syncTime.Store(int64(time.Second))
			c.commit(1)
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
			err := leader.process.Load().proveCurrent(c.within(20 * time.Millisecond))
			if err != nil || leader.hasPending() {
				c.t.Errorf("%s: %v; the write is applied: %t", name, err, leader.hasPending())
			}
		})
	}
}
