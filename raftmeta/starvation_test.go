package raftmeta

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// register registers a node as a broker, or as a controller without replicas.
func (c *virtualCluster) register(name id.DirectoryID, controllerOnly bool) *state.Broker {
	c.commit(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: string(name), Nonce: "n", WantedId: -1, MinLevel: state.MaxLevel, MaxLevel: state.MaxLevel,
		ControllerOnly: controllerOnly,
	}}})
	b, _ := c.node("a").View().BrokerByDirectory(name)
	return b
}

func (c *virtualCluster) fence(b *state.Broker) {
	fence := &statepb.FenceBroker{Broker: int32(b.ID), Epoch: uint64(b.Epoch)}
	c.commit(&statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: fence}})
}

func TestSuccessorIsABrokerThatWouldKeepLeading(t *testing.T) {
	withLeader(t, "a", func(c *virtualCluster) {
		c.register("live", false)
		c.register("controller", true)
		c.fence(c.register("fenced", false))
		slow := c.register("demoted", false)
		demote := &statepb.SetBrokerDemoted{Broker: int32(slow.ID), Epoch: uint64(slow.Epoch), Demoted: true}
		c.commit(&statepb.Command{Body: &statepb.Command_SetBrokerDemoted{SetBrokerDemoted: demote}})
		v := c.node("a").View()
		for member, want := range map[id.DirectoryID]struct{ live, successor bool }{
			"live":         {true, true},
			"unregistered": {false, true},
			"controller":   {true, false},
			"fenced":       {false, false},
			"demoted":      {true, false},
		} {
			if isLive(v, member) != want.live || wouldKeepLeading(v, member) != want.successor {
				c.t.Errorf("%s: live %t, successor %t", member, isLive(v, member), wouldKeepLeading(v, member))
			}
		}
	})
}

// failProbes makes node a fail to reach the given members with progress queries and link tests. It returns
// the number of link tests that node a has begun.
func (c *virtualCluster) failProbes(members ...id.DirectoryID) *atomic.Int32 {
	linkTests := new(atomic.Int32)
	c.intercept(methodProgress, func(call rpc) ([]byte, error) {
		if call.from == "a" && len(call.payload) == linkTestBytes {
			linkTests.Add(1)
		}
		if call.from == "a" && slices.Contains(members, call.to) {
			return nil, errCut
		}
		return call.deliver()
	})
	return linkTests
}

// Leader a does not reach c, but b does.
func TestLeaderHandsOverOnlyToAFitVoter(t *testing.T) {
	type watches = map[id.DirectoryID]*memberWatch
	type members = []id.DirectoryID
	current := watches{"b": {current: true}}
	for name, test := range map[string]struct {
		watches watches
		starved members
		prepare func(*virtualCluster)
		want    bool
	}{
		"fit":       {current, members{"c"}, nil, true},
		"unwatched": {nil, members{"c"}, nil, false},
		"behind":    {watches{"b": {}}, members{"c"}, nil, false},
		"starved":   {current, members{"b", "c"}, nil, false},
		"fenced":    {current, members{"c"}, func(c *virtualCluster) { c.fence(c.register("b", false)) }, false},
		"withdrawn": {current, members{"c"}, func(c *virtualCluster) { c.node("b").Withdraw(true) }, false},
		"malformed response": {current, members{"c"}, func(c *virtualCluster) {
			c.respond(methodTestLinks, []byte(`["b", "c", 1]`), nil)
		}, false},
		"the term has ended": {current, members{"c"}, func(c *virtualCluster) {
			c.before(methodTestLinks, func() { c.transfer("a", "c") })
		}, false},
	} {
		withLeader(t, "abc", func(c *virtualCluster) {
			a := c.node("a")
			c.failProbes("c")
			if test.prepare != nil {
				test.prepare(c)
			}
			tried := a.links.seekSuccessor(a.leaderTerm(), test.starved, test.watches)
			time.Sleep(settleTime)
			if leads := c.node("b").leaderTerm() != 0; tried != test.want || leads != test.want {
				c.t.Errorf("%s: tried to hand over: %t; b leads: %t", name, tried, leads)
			}
		})
	}
}

func TestLeaderPausesBetweenHandovers(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		c.failProbes("c")
		time.Sleep(2 * starvedChecks * progressInterval)
		c.transfer("b", "a")
		time.Sleep(handOverPause / 2)
		if c.node("a").leaderTerm() == 0 {
			c.t.Error("the leader handed over twice within the pause")
		}
		time.Sleep(handOverPause)
		if c.node("b").leaderTerm() == 0 {
			c.t.Error("the leader did not hand over after the pause")
		}
	})
}

func TestLeaderStepsDownAfterAFailedTransferOnlyIfItIsStuck(t *testing.T) {
	for name, test := range map[string]struct {
		prepare func(*virtualCluster)
		want    bool
	}{
		"stuck":                 {func(*virtualCluster) {}, true},
		"it reaches a majority": {func(c *virtualCluster) { c.failProbes("b") }, false},
		"it commits": {func(c *virtualCluster) {
			commit := sync.OnceFunc(func() { c.commit(createZnode("/x", false)) })
			c.intercept(methodProgress, func(call rpc) ([]byte, error) {
				if call.from == "a" && call.to == "b" {
					commit()
				}
				if call.from == "a" {
					return nil, errCut
				}
				return call.deliver()
			})
		}, false},
		"the successor has no majority": {func(c *virtualCluster) {
			c.respond(methodTestLinks, []byte(`["b"]`), nil)
		}, false},
		"the term has ended": {func(c *virtualCluster) {
			c.before(methodTestLinks, func() { c.transfer("a", "c") })
		}, false},
	} {
		withLeader(t, "abc", func(c *virtualCluster) {
			a := c.node("a")
			c.failProbes("b", "c")
			test.prepare(c)
			var handover sync.WaitGroup
			handover.Go(func() { a.links.handOver(a.leaderTerm(), Server{"b", "unreachable"}) })
			time.Sleep(progressInterval / 2)
			if a.SteppedDown() != test.want {
				c.t.Errorf("%s: stepped down: %t", name, a.SteppedDown())
			}
			c.stop("a")
			handover.Wait()
		})
	}
}

func TestDeposedLeaderTestsNoLinks(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		a := c.node("a")
		term := a.leaderTerm()
		c.transfer("a", "c")
		linkTests := c.failProbes()
		a.links.handOver(term, c.server("b"))
		if linkTests.Load() > 0 {
			c.t.Errorf("%d link tests", linkTests.Load())
		}
	})
}

func TestMalformedProgressCountsAsNoResponse(t *testing.T) {
	withLeader(t, "ab", func(c *virtualCluster) {
		c.respond(methodProgress, []byte("{"), nil)
		if got := c.node("a").links.askProgress([]id.DirectoryID{"b"}); got[0] != nil {
			c.t.Errorf("got %+v", got[0])
		}
	})
}

// A voter that gets no heartbeats elects another leader by itself, so it is no reason to step down.
func TestOnlyVotersThatAcknowledgeHeartbeatsAreIdle(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		c.respond(methodProgress, []byte("{}"), nil)
		allIdle := func() bool {
			time.Sleep(3 * progressInterval)
			return c.node("a").links.findIdleVoters(map[id.DirectoryID]followerProgress{}) == stepaside.Go
		}
		connected := allIdle()
		c.isolate("b")
		isolated := allIdle()
		if !connected || isolated {
			c.t.Errorf("idle while connected: %t; while b is isolated: %t", connected, isolated)
		}
	})
}
