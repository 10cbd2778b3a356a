package faulttest

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/transport"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// grow adds all hosts as non-voters, then promotes the first few. It returns a write in between.
func (c *cluster) grow(voters int) (early string) {
	founder := c.hosts[0].process.Load()
	for _, h := range c.hosts[1:] {
		c.must(founder.AddNonvoter(c.within(time.Minute), h.Server))
	}
	early = c.commit(1)
	c.converge(time.Minute)
	for _, h := range c.hosts[1:voters] {
		c.must(founder.AddVoter(c.within(time.Minute), h.Server))
	}
	c.converge(time.Minute)
	return early
}

// corruptEntry flips a bit of the log entry that created a znode.
func (c *cluster) corruptEntry(h *host, path string) {
	found := false
	for _, name := range c.files(h) {
		c.rewrite(h, name, func(data []byte) []byte {
			if at := bytes.Index(data, []byte(path)); at >= 0 {
				data[at], found = data[at]^1, true
			}
			return data
		})
	}
	if !found {
		c.t.Fatalf("%s is not in the log of %s", path, h.ID)
	}
}

// founderTimesOutFirst decides which node would campaign first.
func founderTimesOutFirst(k *raftmeta.Config) {
	if k.ID != "n0" {
		k.HeartbeatTimeout = 5 * time.Second
	}
}

// The founder's truncated log names it as the sole voter. With two voters, it must also vote for a
// node that this log names as a non-voter.
func TestCorruptFounderDoesNotElectItself(t *testing.T) {
	for _, voters := range []int{2, 3} {
		simulate(t, 3, founderTimesOutFirst, func(c *cluster) {
			early := c.grow(voters)
			c.kill(c.hosts...)
			c.corruptEntry(c.hosts[0], early)
			c.start(c.hosts...)
			c.converge(time.Minute)
		})
	}
}

// The founder refetches its log from index 1, and the leader dies before the second voter appears in it.
func TestReplayThroughSoleVoterConfiguration(t *testing.T) {
	simulate(t, 3, founderTimesOutFirst, func(c *cluster) {
		founder := c.hosts[0]
		for range 2 * transport.MaxAppendEntries {
			c.commit(1)
		}
		c.grow(3)
		c.kill(founder)
		c.commit(1)
		c.must(vfs.RemoveAll(founder.disk, raftDir))
		c.connect(founder, link{delay: 100 * time.Millisecond})
		c.start(founder)
		p := founder.process.Load()
		c.await("the replay begins", time.Minute, func() bool { return len(p.Members()) == 1 })
		c.kill(c.leader())
		c.commit(1) // needs the founder's vote
		c.start(c.hosts...)
		c.converge(time.Minute)
	})
}

func TestFounderRestoredToSoleVoterFollows(t *testing.T) {
	simulate(t, 3, founderTimesOutFirst, func(c *cluster) {
		founder := c.hosts[0]
		c.grow(1)
		backup := founder.disk.CrashClone(rand.New(rand.NewPCG(1, 1)), vfs.Crash{Keep: 1})
		c.grow(3)
		c.kill(c.hosts...)
		founder.disk = backup
		c.start(c.hosts[1], c.hosts[2], founder)
		c.converge(time.Minute)
	})
}

func TestAcceptedLossDoesNotOverwriteAnIntactLog(t *testing.T) {
	simulate(t, 3, founderTimesOutFirst, func(c *cluster) {
		founder, early := c.hosts[0], c.grow(3)
		c.kill(c.hosts...)
		c.corruptEntry(founder, early)
		c.must(vfs.WriteFileAtomic(founder.disk, filepath.Join(raftDir, "accept-loss"), nil))
		c.hosts = c.hosts[:2] // the third is gone for good
		c.start(c.hosts[1], founder)
		c.converge(time.Minute)
	})
}

// The third voter was added without the second, and then the founder loses that entry.
func TestCorruptionDoesNotHideAVoter(t *testing.T) {
	simulate(t, 3, nil, func(c *cluster) {
		founder, second, third := c.hosts[0], c.hosts[1], c.hosts[2]
		early := c.grow(2)
		c.kill(second)
		c.must(founder.process.Load().AddVoter(c.within(time.Minute), third.Server))
		c.commit(1)
		c.kill(founder, third)
		c.corruptEntry(founder, early)
		c.start(founder, second)
		time.Sleep(8 * time.Second)
		if h := c.leader(); h != nil {
			c.t.Fatalf("%s leads without the only copy of a committed entry", h.ID)
		}
		if founder.process.Load().Prover.Vote() != 0 {
			c.t.Error("a recovering node confirms a term")
		}
		c.start(third)
		c.converge(time.Minute)
	})
}

func TestDeposedLeaderWithFullDisk(t *testing.T) {
	for full := int32(noNewFiles); full < diskStates; full++ {
		simulate(t, 3, nil, func(c *cluster) {
			c.grow(3)
			for range 30 {
				c.commit(1)
			}
			old := c.leader()
			p := old.process.Load()
			c.connect(old, link{down: true})
			uncommitted, _ := c.write(old, 1)
			c.commit(1)
			old.full.Store(full)
			c.net.heal()
			time.Sleep(30 * time.Second)
			if p.Full() == "" {
				c.t.Errorf("disk state %d is not reported", full)
			}
			old.full.Store(hasSpace)
			c.converge(3 * time.Second)
			if applied := p.has(uncommitted); applied || old.process.Load() != p || p.Full() != "" {
				c.t.Errorf("disk state %d: uncommitted write applied: %v; error: %v; %s", full, applied, p.Err(), p.Full())
			}
		})
	}
}

// The library adopts a configuration that it failed to store. Here that would make a sole voter.
func TestUnstoredConfigurationIsNotUsed(t *testing.T) {
	simulate(t, 2, nil, func(c *cluster) {
		c.grow(2)
		founder, p := c.hosts[0], c.hosts[0].process.Load()
		founder.full.Store(noLogWrites)
		if p.RevokeVote(c.within(time.Minute), c.hosts[1].ID) == nil {
			c.t.Fatal("a configuration was committed on a full disk")
		}
		c.kill(c.hosts[1])
		founder.full.Store(hasSpace)
		time.Sleep(10 * time.Second)
		if c.leader() != nil {
			c.t.Fatalf("one of two voters leads alone, with members %v", p.Members())
		}
		c.start(c.hosts...)
		c.converge(time.Minute)
	})
}

func TestNonvotingLeaderKeepsFollowing(t *testing.T) {
	simulate(t, 3, nil, func(c *cluster) {
		c.grow(3)
		c.must(c.hosts[0].process.Load().RevokeVote(c.within(time.Minute), c.hosts[0].ID))
		c.converge(10 * time.Second)
	})
}

func TestStuckLeadershipTransferEnds(t *testing.T) {
	simulate(t, 3, nil, func(c *cluster) {
		c.grow(3)
		c.kill(c.hosts[2])
		for range 5 {
			c.commit(1)
		}
		for range 2 {
			if c.hosts[0].process.Load().TransferTo(c.within(time.Minute), c.hosts[2].Server) == nil {
				c.t.Fatal("leadership was transferred to a dead node")
			}
			time.Sleep(time.Second)
		}
		c.commit(1)
	})
}

func TestCatchUpOverSlowLink(t *testing.T) {
	const count, size, rate = 4, 900_000, 50_000
	for name, snapshotBytes := range map[string]int64{"entries": 1 << 30, "snapshot": 3 << 20} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 2, func(k *raftmeta.Config) { k.SnapshotBytes, k.TrailingBytes = snapshotBytes, 1 }, func(c *cluster) {
				for range count {
					c.commit(size)
				}
				time.Sleep(5 * time.Second)
				leader, follower := c.hosts[0].process.Load(), c.hosts[1]
				c.must(leader.AddNonvoter(c.within(time.Minute), follower.Server))
				c.connect(follower, link{rate: rate})
				c.must(follower.process.Load().WaitIndex(c.within(3*count*size/rate*time.Second), leader.View().Index()))
			})
		})
	}
}

func TestLargeProposalOverSlowLinkIsSentOnce(t *testing.T) {
	const size = 900_000
	simulate(t, 2, nil, func(c *cluster) {
		c.grow(2)
		p := c.hosts[1].process.Load()
		r, err := p.Proposer.ProposeRaw(c.within(time.Minute), &statepb.Command{Level: 1, Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
			DirectoryId: "n1", Nonce: "1", WantedId: -1, MinLevel: state.MinLevel, MaxLevel: state.MaxLevel}}})
		c.must(err)
		c.must(p.Proposer.StartSequence(id.BrokerEpoch(r.Epoch)))
		c.connect(c.hosts[1], link{rate: 100_000})
		_, err = p.Proposer.Propose(c.within(time.Minute), createZnode("/large", size))
		c.must(err)
		time.Sleep(20 * time.Second)
		if c.net.Sent() > 2*size {
			c.t.Errorf("replication sent %d bytes", c.net.Sent())
		}
	})
}

func TestLostVoteIsNotCastAgain(t *testing.T) {
	simulate(t, 3, nil, func(c *cluster) {
		c.grow(3)
		voter, rival := c.hosts[1], c.hosts[2].process.Load()
		c.kill(voter)
		c.must(voter.disk.Remove(filepath.Join(raftDir, "vote")))
		c.start(voter)
		c.converge(time.Minute)
		c.connect(c.hosts[0], link{down: true})
		sender := raft.NewNetworkTransport(dialOnly{rival.endpoint}, 0, time.Second, io.Discard)
		defer sender.Close()
		for later, term := range []id.Term{rival.Leader().Term, rival.Leader().Term + 1} {
			var r raft.RequestVoteResponse
			c.must(sender.RequestVote("n1", "n1", &raft.RequestVoteRequest{
				ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n2"), Addr: []byte("n2"),
				Term: uint64(term), LastLogTerm: uint64(term), LastLogIndex: 1 << 20, LeadershipTransfer: true}, &r))
			if r.Granted != (later == 1) {
				c.t.Errorf("vote granted %d terms after the loss: %v", later, r.Granted)
			}
		}
	})
}

type dialOnly struct{ *endpoint }

func (dialOnly) Accept() (net.Conn, error) { return nil, net.ErrClosed }
