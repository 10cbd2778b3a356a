package zkcompat_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
)

func multiRead(op jute.Op, paths ...string) rawRequest {
	var parts []jute.Part
	for _, path := range paths {
		parts = append(parts, jute.Part{Op: op, Record: &jute.PathWatch{Path: path}})
	}
	return rawRequest{jute.OpMultiRead, &jute.Multi{Parts: parts}}
}

// In each case the node has received, but not applied, a write to /a/b.
func TestReadWaitsOnlyForReceivedWritesThatConcernIt(t *testing.T) {
	received := &statepb.Command{Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{Path: "/a/b"}}}
	awaitReceived := func(c *zkcompat.Config) {
		c.AwaitReceived = func(_ context.Context, _ time.Duration, affects func(*state.View, *statepb.Command) bool) {
			if affects(state.New().View(), received) {
				time.Sleep(time.Second)
			}
		}
	}
	onVirtualNode(t, nodeOptions{server: awaitReceived}, func(t *testing.T, n *virtualNode) {
		client := n.session()
		for name, c := range map[string]struct {
			request rawRequest
			waits   bool
		}{
			"the znode":              {rawRequest{jute.OpExists, pathWatch("/a/b")}, true},
			"its parent":             {rawRequest{jute.OpGetData, pathWatch("/a")}, false},
			"count of its subtree":   {rawRequest{jute.OpDescendants, &jute.Path{Path: "/a"}}, true},
			"count of another":       {rawRequest{jute.OpDescendants, &jute.Path{Path: "/c"}}, false},
			"multiRead of the znode": {multiRead(jute.OpGetData, "/c", "/a/b"), true},
			"multiRead of others":    {multiRead(jute.OpGetData, slices.Repeat([]string{"/c"}, 100)...), false},
			"large multiRead":        {multiRead(jute.OpGetData, slices.Repeat([]string{"/c"}, 101)...), true},
		} {
			began := time.Now()
			client.call(c.request.op, c.request.rec)
			if waited := time.Since(began); (waited >= time.Second) != c.waits {
				t.Errorf("%s waited for %v", name, waited)
			}
		}
	})
}

func publishGeneration(generation int32, members ...string) *statepb.Command {
	return &statepb.Command{Body: &statepb.Command_PublishGeneration{PublishGeneration: &statepb.PublishGeneration{
		Group: "g", Generation: generation, Members: members, Topics: []string{"t"},
	}}}
}

const offsetPath = "/consumers/g/offsets/t/0"

// successor returns a member of a new generation. A member of the previous one still owns partition 0.
func (n *virtualNode) successor() *rawClient {
	owner, successor := n.session(), n.session()
	n.f.group(n.t, owner)
	owner.create(offsetPath, "5", 0)
	owner.create(memberList+"/a", string(jvmRegistration("t")), jute.FlagEphemeral)
	n.apply(publishGeneration(1, "a"))
	owner.create(ownerPath, "a-0", jute.FlagEphemeral)
	successor.create(memberList+"/b", string(jvmRegistration("t")), jute.FlagEphemeral)
	n.apply(publishGeneration(2, "a", "b"))
	return successor
}

func TestOffsetReadIncludesThePreviousOwnersLastCommit(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.successor()
		nextEntry := n.f.view().Index() + 1
		n.interceptCoordinator(func(context.Context, *statepb.Command) (*statepb.Result, error) {
			return &statepb.Result{Index: uint64(nextEntry)}, nil
		})
		c.send(jute.OpGetData, pathWatch(offsetPath))
		c.wantSilence(time.Second)
		n.apply(&statepb.Command{Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{Path: offsetPath, Data: []byte("9"), Version: -1}}})
		d := jute.NewDecoder(c.next().body)
		if offset := d.String(); offset != "9" {
			t.Errorf("read the offset %q", offset)
		}
		n.wantLog("served without waiting", false)
	})
}

func TestOnlyTheReadOfAContestedOffsetWaitsForTheCoordinator(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c, tool := n.successor(), n.session()
		n.interceptCoordinator(until(nil))
		tool.must(jute.OpGetData, pathWatch(offsetPath))
		c.must(jute.OpExists, pathWatch(offsetPath))
		c.must(jute.OpGetData, pathWatch(ownerPath))
		c.want(jute.NoNode, jute.OpGetData, pathWatch("/consumers/g/offsets/t/1"))
		listing, read := multiRead(jute.OpGetChildren, offsetPath), multiRead(jute.OpGetData, offsetPath)
		c.must(listing.op, listing.rec)

		c.send(read.op, read.rec)
		c.wantSilence(time.Second)
		_ = c.nc.Close()
		n.wantLog("served without waiting", false)
	})
}

func TestOffsetReadProceedsWithoutTheCoordinator(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.successor()
		n.interceptCoordinator(always(nil, errUnknown))
		c.must(jute.OpGetData, pathWatch(offsetPath))
		n.wantLog("served without waiting", true)
	})
	withoutCoordinator := func(c *zkcompat.BackendConfig) { c.Coordinator = nil }
	onVirtualNode(t, nodeOptions{backend: withoutCoordinator}, func(_ *testing.T, n *virtualNode) {
		n.successor().must(jute.OpGetData, pathWatch(offsetPath))
	})
}

// viewer returns a starting consumer whose member view has the assigned partitions of topic t.
// Both partitions are its target, and have offsets.
func (n *virtualNode) viewer(assigned ...int32) *jvmConsumer {
	c := &jvmConsumer{rawClient: n.session(), id: "g_1"}
	n.f.group(n.t, c.rawClient)
	for p := range 2 {
		c.create(fmt.Sprint("/consumers/g/offsets/t/", p), "5", 0)
	}
	c.create(memberList+"/"+c.id, string(jvmRegistration("t")), jute.FlagEphemeral)
	topic, _ := n.f.view().Topic("t")
	n.apply(&statepb.Command{Body: &statepb.Command_PublishViews{PublishViews: &statepb.PublishViews{
		Group: "g",
		Next:  &statepb.PublishGeneration{Members: []string{c.id}, Topics: []string{"t"}},
		Views: []*statepb.MemberView{{
			Id:       c.id,
			Assigned: []*statepb.TopicPartitions{{TopicId: topic.ID[:], Partitions: assigned}},
			Target:   []*statepb.TopicPartitions{{TopicId: topic.ID[:], Partitions: []int32{0, 1}}},
		}},
	}}})
	c.subscribe()
	return c
}

func TestReadOfAViewWaitsForOneLimitOnly(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.viewer(0)
		c.release()
		began := time.Now()
		partitions := c.readView()
		waited := time.Since(began).Truncate(time.Second / 10)
		if waited != jvmconsumer.StartHold || !slices.Equal(partitions, []int{0}) {
			t.Errorf("read %v after %v", partitions, waited)
		}
	})
}

func TestProgressIsProposedOnlyWhenItHasChanged(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.viewer(0, 1)
		var reports atomic.Int32
		n.interceptProposals(func(_ context.Context, cmd *statepb.Command) (*statepb.Result, error) {
			if cmd.GetReportRebalance() != nil {
				reports.Add(1)
			}
			return nil, nil
		})
		c.rebalance() // the steps of a starting consumer are Unknown until the last
		settle()
		if reports.Load() != 1 {
			t.Errorf("%d reports, want 1", reports.Load())
		}
	})
}

func TestFailureToStoreProgressDoesNotDisturbTheConsumer(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.viewer(0, 1)
		c.release()
		c.claim(c.readView())
		n.interceptProposals(always(nil, errUnknown))
		c.listBrokers()
		n.wantLog("was not stored", true)

		// The next publication makes it try again.
		n.interceptProposals(nil)
		row, _ := n.f.view().ZooKeeperGroup("g")
		n.apply(&statepb.Command{Body: &statepb.Command_PublishViews{PublishViews: &statepb.PublishViews{
			Group: "g", Generation: row.Number, Revision: row.Revision,
		}}})
		row, _ = n.f.view().ZooKeeperGroup("g")
		if got := row.MemberViewOf(c.id).Progress; got != state.RebalanceFinished {
			t.Errorf("the stored progress is %v", got)
		}
	})
}

// A starting consumer that repeats an attempt after its claims has failed in its listener.
func TestConsumerWaitsForTheSharedViewOnlyIfThatWasGranted(t *testing.T) {
	for name, c := range map[string]struct {
		coordinator interceptor
		want        time.Duration
	}{
		"granted":  {withCode(statepb.Code_OK), 2 * jvmconsumer.BusyHold},
		"rejected": {withCode(statepb.Code_STALE), 0},
		"failed":   {always(nil, errUnknown), 0},
	} {
		inVirtualTime(t, name, nodeOptions{}, func(t *testing.T, n *virtualNode) {
			consumer := n.viewer(0, 1)
			consumer.release()
			consumer.claim(consumer.readView())
			n.interceptCoordinator(c.coordinator)
			began := time.Now()
			consumer.release()
			if waited := time.Since(began).Truncate(time.Second / 10); waited != c.want {
				t.Errorf("waited for %v", waited)
			}
		})
	}
}

func TestConsumerThatAlsoFailsInTheSharedViewWithdrawsItsRequest(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.viewer(0, 1)
		requests := make(chan *statepb.ExplainSharedView, 10)
		n.interceptCoordinator(func(_ context.Context, cmd *statepb.Command) (*statepb.Result, error) {
			request := cmd.GetExplainSharedView()
			if request == nil {
				return nil, nil
			}
			requests <- request
			return n.f.apply(publishGeneration(2, c.id)), nil
		})
		for range 3 {
			c.release()
			c.claim(c.readView())
		}
		if len(requests) != 2 || (<-requests).Nonconforming != c.id || (<-requests).WithdrawnBy != c.id {
			t.Error("want a request for the shared view, and then its withdrawal")
		}
	})
}

func TestGateCountsOnlyInterventions(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		c.create("/a", "", 0)
		c.want(jute.BadVersion, jute.OpDelete, &jute.PathVersion{Path: "/a", Version: 9})
		c.want(jute.NoNode, jute.OpDelete, &jute.PathVersion{Path: "/none", Version: -1})
		for _, r := range []*statepb.Result{{Parts: []*statepb.Result{{Code: statepb.Code_OFFSET_STALE}}}, {Text: "a remark"}, {Text: "another"}} {
			n.interceptProposals(always(r, nil))
			c.must(jute.OpSetData, &jute.SetDataRequest{Path: "/a", Version: -1})
		}
		counts := n.b.GateCounts()
		if counts[state.GateCommit] != 1 || counts[state.GateDelete] != 0 {
			t.Error(counts)
		}
	})
}
