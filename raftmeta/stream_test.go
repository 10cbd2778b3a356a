package raftmeta

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// withWriter runs a test in which follower b has a sequence, and counts its calls of MethodForward.
func withWriter(t *testing.T, test func(c *virtualCluster, calls *atomic.Int64)) {
	withLeader(t, "abc", func(c *virtualCluster) {
		register := &statepb.RegisterBroker{DirectoryId: "b", Nonce: "1", WantedId: -1, MinLevel: state.MinLevel, MaxLevel: state.MaxLevel}
		r := c.commit(&statepb.Command{Level: 1, Body: &statepb.Command_RegisterBroker{RegisterBroker: register}})
		time.Sleep(settleTime)
		rafttest.Must(c.t, c.node("b").Proposer.StartSequence(id.BrokerEpoch(r.Epoch)))
		var calls atomic.Int64
		c.intercept(MethodForward, func(call rpc) ([]byte, error) {
			calls.Add(1)
			return call.deliver()
		})
		test(c, &calls)
	})
}

// write proposes a command on node b.
func (c *virtualCluster) write(command *statepb.Command) id.Index {
	r, err := c.node("b").Proposer.Propose(c.t.Context(), command)
	if err != nil {
		c.t.Error(err)
	}
	return id.Index(r.GetIndex())
}

func setZnode(path string, size int) *statepb.Command {
	return &statepb.Command{Level: 1, Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{Path: path, Data: make([]byte, size)}}}
}

func TestLargeCommandDoesNotOvertakeTheStream(t *testing.T) {
	withWriter(t, func(c *virtualCluster, calls *atomic.Int64) {
		const delay = 10 * time.Millisecond // calls are exempt
		c.net.Change(c.hosts["b"].Host, c.hosts["a"].Host, func(l *memnet.Link) { l.Delay = delay })
		before, began := c.node("a").View().Index(), time.Now()
		var wg sync.WaitGroup
		for _, size := range []int{1, streamWindow} {
			wg.Go(func() { c.write(setZnode("/x", size)) })
			synctest.Wait()
		}
		wg.Wait()
		c.write(setZnode("/x", 1))
		if entries := c.node("a").View().Index() - before; entries != 3 || calls.Load() != 2 || time.Since(began) > 3*delay {
			c.t.Errorf("three commands took %d entries, %d calls and %v", entries, calls.Load(), time.Since(began))
		}
		for range callsAfterWindow + 10 {
			c.write(setZnode("/x", 1))
		}
		if got := calls.Load(); got != 1+callsAfterWindow {
			c.t.Errorf("%d calls before the return to the stream, want %d", got, 1+callsAfterWindow)
		}
	})
}

func TestCommandLostWithItsStreamIsResentAtOnce(t *testing.T) {
	withWriter(t, func(c *virtualCluster, calls *atomic.Int64) {
		a, b := c.hosts["a"].Host, c.hosts["b"].Host
		c.net.Change(b, a, func(l *memnet.Link) { l.Cut = true })
		var wg sync.WaitGroup
		wg.Go(func() { c.write(createZnode("/x", false)) })
		time.Sleep(time.Millisecond)
		c.net.Reset(a, b)
		c.net.Change(b, a, func(l *memnet.Link) { l.Cut = false })
		time.Sleep(settleTime)
		if _, ok := c.node("a").View().Znode("/x"); !ok || calls.Load() != 1 {
			c.t.Errorf("applied: %t, after %d calls", ok, calls.Load())
		}
		wg.Wait()
	})
}

func TestStreamedBatchesAreBounded(t *testing.T) {
	withHosts(t, "a", func(c *virtualCluster) {
		n := c.create("a") // its combiner does not run
		raw, err := encodeCommand(setZnode("/x", streamWindow/2), entryMax)
		rafttest.Must(c.t, err)
		raw = appendUint(appendUint(raw, fieldBrokerEpoch, 9), fieldSeq, 1)
		request := encodeBatch(batch{sequence: 9, first: 1, last: 1, data: appendCommand(nil, raw, 0)})
		for range 3 * queueMaxBytes / len(request) {
			n.Proposer.acceptStreamed("b", request)
		}
		if n.Proposer.comb.bytes <= queueMaxBytes || n.Proposer.comb.bytes > 2*queueMaxBytes {
			c.t.Errorf("%d bytes are queued", n.Proposer.comb.bytes)
		}
	})
}

func TestReadsSeeDeferredOffsetCommits(t *testing.T) {
	for name, read := range map[string]func(*virtualCluster, *Node){
		"read": func(c *virtualCluster, n *Node) {
			n.Reads.AwaitReceived(c.t.Context(), c.clock.Boot(), func(*state.View, *statepb.Command) bool { return true })
		},
		"sync": func(c *virtualCluster, n *Node) { rafttest.Must(c.t, n.Reads.AwaitReadIndex(c.t.Context())) },
	} {
		withWriter(t, func(c *virtualCluster, _ *atomic.Int64) {
			var index id.Index
			for range 30 {
				time.Sleep(settleTime)
				index = c.write(setZnode("/consumers/g/offsets/t/0", 1))
			}
			third, began := c.node("c"), time.Now()
			if last := c.raft("c").LastIndex(); id.Index(last) >= index {
				c.t.Errorf("%s: entry %d was not deferred", name, index)
			}
			read(c, third)
			if got := third.View().Index(); got < index || time.Since(began) > 6*memnet.Latency {
				c.t.Errorf("%s: saw entry %d after %v, want %d", name, got, time.Since(began), index)
			}
		})
	}
}

func TestOnlyOffsetCommitsMayBeDeferred(t *testing.T) {
	from := func(origin id.DirectoryID, commands ...*statepb.Command) chunk {
		k := chunk{origin: origin, count: len(commands)}
		for _, c := range commands {
			k.data = appendCommand(k.data, mustMarshal(c), 0)
		}
		return k
	}
	offset := setZnode("/consumers/g/offsets/t/0", 1)
	v0 := &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{Group: "g"}}}
	for _, c := range []struct {
		chunks []chunk
		want   string
	}{
		{[]chunk{from("b", offset, v0), from("c", offset), from("b", offset), {localOnly: true, count: 1}}, "[b c] true"},
		{[]chunk{from("", v0)}, "[] false"}, // any node may wait for it
		{[]chunk{from("b", offset, createZnode("/x", false))}, "[] false"},
		{[]chunk{from("b", setZnode("/consumers/g/owners/offsets/0", 1))}, "[] false"},
		{[]chunk{from("b", setZnode("/offsets/t", 1))}, "[] false"},
	} {
		waiting, ok := offsetCommitters(c.chunks)
		if got := fmt.Sprint(waiting, ok); got != c.want {
			t.Errorf("%v: %s, want %s", c.chunks, got, c.want)
		}
	}
}

// A result may name its entry to a client, which may then ask a follower.
func TestCommitNotificationFollowsTheViewAndPrecedesTheResults(t *testing.T) {
	withLeader(t, "ab", func(c *virtualCluster) {
		a, applied := c.node("a"), func() bool { _, ok := c.node("b").View().Znode("/x"); return ok }
		_, cancel := a.Subscribe(func(Update) {
			time.Sleep(settleTime)
			if applied() {
				c.t.Error("the follower applied the entry before the leader's View showed it")
			}
		})
		defer cancel()
		commands := []*statepb.Command{createZnode("/x", false)}
		done := make(chan bool)
		a.Proposer.ProposeAllInTerm(a.Leader().Term, commands, func(int, int, []state.Settled, error) {
			time.Sleep(settleTime)
			done <- applied()
		})
		if !<-done {
			c.t.Error("the follower was not notified before the results")
		}
	})
}
