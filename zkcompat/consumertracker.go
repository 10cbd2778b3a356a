package zkcompat

import (
	"context"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// consumerTracker follows the rebalances of a connection's client, in case it is a JVM consumer with a member
// view. It feeds reads and writes to a jvmconsumer.Tracker, which infers from them how far a rebalance has got
// (its progress), and acts on the decisions: it delays a read of a partition map, fires or mutes the watch on the
// member list, or asks the coordinator to give the group the shared view in place of member views. It stores the
// progress in the metadata, where that outlives the connection.
//
// A member view shows a consumer only itself and the partitions that the coordinator has assigned to it. In the shared
// view, all consumers read the same published members and topics (a generation), and assign for themselves.
//
// mu guards the fields below it. No other lock is taken while it is held.
type consumerTracker struct {
	c *conn

	mu      sync.Mutex
	tracker jvmconsumer.Tracker

	storing bool // storeProgress is running
	recheck bool // and must compare the tracker with the metadata once more
}

func (ct *consumerTracker) with(do func(*jvmconsumer.Tracker)) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	do(&ct.tracker)
}

// memberView returns the client's member view, if it has one.
func (ct *consumerTracker) memberView(t ztree.Tree) (jvmconsumer.MemberView, bool) {
	return t.MemberView(ct.c.observer())
}

// trackRead records a read. The caller holds Server.treeMu, so that no member view changes between the read and
// its record.
func (ct *consumerTracker) trackRead(tree ztree.Tree, op jute.Op, path string, data []byte) (request jvmconsumer.Request, progressed bool) {
	inMemberView := op == jute.OpGetData && jvmconsumer.IsTopic(path) && tree.OmitsPartitions(ct.c.observer())
	ct.with(func(t *jvmconsumer.Tracker) {
		before, _ := t.Progress()
		switch op {
		case jute.OpExists:
			t.Exists(path)
		case jute.OpGetChildren, jute.OpGetChildren2:
			t.Listed(path)
		case jute.OpGetData:
			request = t.Read(path, data, inMemberView)
		}
		after, _ := t.Progress()
		progressed = after != before
	})
	return request, progressed
}

// reportProgress stores the client's progress in the background, so that no rebalance waits for it.
func (ct *consumerTracker) reportProgress() {
	c := ct.c
	running := false
	ct.with(func(*jvmconsumer.Tracker) {
		running, ct.storing, ct.recheck = ct.storing, true, true
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	if !running && !c.closed {
		c.wg.Go(ct.storeProgress)
	}
}

// storeProgress proposes the tracker's latest progress, one command at a time. After a failure, the next
// step of the client or publication of its group tries again.
func (ct *consumerTracker) storeProgress() {
	c := ct.c
	for {
		var progress jvmconsumer.Progress
		var due, observed bool
		ct.with(func(t *jvmconsumer.Tracker) {
			due = ct.recheck
			ct.storing, ct.recheck = due, false
			progress, observed = t.Progress()
		})
		if !due {
			return
		}
		tree := c.s.published()
		v, hasMemberView := ct.memberView(tree)
		if !observed || !hasMemberView || v.Progress == progress {
			continue
		}
		index, err := c.s.cfg.Backend.reportRebalance(c.ctx, c.caller, v, progress)
		if err == nil {
			err = c.s.awaitIndex(c.ctx, index)
		}
		if err != nil && c.ctx.Err() == nil {
			c.warn("the progress of a consumer's rebalance was not stored", "group", v.Group, "error", err)
		}
	}
}

// trackWrite records the result of a write.
func (ct *consumerTracker) trackWrite(w *ztree.Write, code jute.Code) {
	missingParent := code == jute.NoNode // the client creates it and tries again
	if (w.Op == jute.OpCreate || w.Op == jute.OpSetData) && !missingParent {
		ct.with(func(t *jvmconsumer.Tracker) { t.Wrote(w.Path, code == jute.OK) })
	}
}

// awaitHandover delays a rebalance's first read of the member view until the partitions that other
// members are releasing have entered it. It returns false if the connection closed.
func (ct *consumerTracker) awaitHandover(path string) bool {
	var hold jvmconsumer.Hold
	held := false
	ct.with(func(t *jvmconsumer.Tracker) { hold, held = t.Hold(path) })
	if held {
		ct.awaitGeneration()
		// hold.Limit says which limit applies to the current member view, or 0 if the read need not wait. Each pass
		// waits until a shorter one applies.
		for _, limit := range []time.Duration{jvmconsumer.LongHold, jvmconsumer.StartHold, jvmconsumer.BusyHold} {
			inTime := ct.awaitMemberView(limit, func(v jvmconsumer.MemberView) bool { return hold.Limit(v) < limit })
			if !inTime { // the client reads what there is
				break
			}
		}
	}
	return ct.c.ctx.Err() == nil
}

// awaitGeneration waits while the client is a consumer that its mixed group's generation lacks. It would
// compute an assignment that conflicts with those of the others.
func (ct *consumerTracker) awaitGeneration() {
	ct.awaitGroup(jvmconsumer.LongHold, func(t ztree.Tree) bool { // after the limit, the client reads what there is
		return !t.AwaitsGeneration(ct.c.observer())
	})
}

// awaitMemberView waits until the client's member view is ready or gone, or for limit.
func (ct *consumerTracker) awaitMemberView(limit time.Duration, ready func(jvmconsumer.MemberView) bool) (inTime bool) {
	return ct.awaitGroup(limit, func(t ztree.Tree) bool {
		v, ok := ct.memberView(t)
		return !ok || ready(v)
	})
}

// groupRecheckInterval is how soon awaitGroup notices a change other than a publication for its own client.
const groupRecheckInterval = 100 * time.Millisecond

// awaitGroup waits until ready is true of the published tree, or for limit. ready may visit all of a member's
// partitions, and a rebalance has a log entry for each partition, so it must not run in Server.apply.
func (ct *consumerTracker) awaitGroup(limit time.Duration, ready func(ztree.Tree) bool) (inTime bool) {
	c := ct.c
	ctx, cancel := context.WithTimeout(c.ctx, limit)
	defer cancel()
	for ctx.Err() == nil {
		t := c.s.published()
		if ready(t) {
			return true
		}
		republished := t.Republished(c.observer())
		interval, stop := context.WithTimeout(ctx, groupRecheckInterval)
		_ = c.s.await(interval, func(t ztree.Tree) bool { return republished(t) }) // or the interval ends
		stop()
	}
	return false
}

// requestSharedView passes the tracker's request to the coordinator. registration is the path of the client's
// own. The shared view arrives in time for its current attempt, or else its next retry asks again.
func (ct *consumerTracker) requestSharedView(request jvmconsumer.Request, registration string) {
	c := ct.c
	member := state.ParsePath(registration)
	own, _ := c.s.published().State().MemberOf(c.caller.Session, member.Group)
	if own == "" {
		return
	}
	backend := c.s.cfg.Backend
	ctx, cancel := context.WithTimeout(c.ctx, 2*jvmconsumer.BusyHold)
	defer cancel()
	if request == jvmconsumer.WithdrawSharedView {
		backend.explainSharedView(ctx, c.caller, &statepb.ExplainSharedView{Group: member.Group, WithdrawnBy: own})
	} else if backend.explainSharedView(ctx, c.caller, &statepb.ExplainSharedView{Group: member.Group, Nonconforming: own}) {
		_ = c.s.await(ctx, func(t ztree.Tree) bool { // after the limit, the client reads its member view again
			return !t.OmitsPartitions(c.observer())
		})
	}
}

// memberListEvent returns the event of a watch on a group's member list after a publication, or 0. missed is
// the event that the znode's change calls for. For a client with a member view, the tracker decides instead,
// and a muted watch has its zxid advanced so that it does not report the same change later. The call may also
// start storeProgress. The caller holds Server.treeMu for writing.
func (w *watch) memberListEvent(t ztree.Tree, path string, missed jute.EventType) jute.EventType {
	v, hasMemberView := w.c.consumer.memberView(t)
	due := missed == jute.NodeChildrenChanged
	if !hasMemberView || path != state.GroupDir(v.Group)+"/ids" || missed != 0 && !due {
		return missed
	}
	var fire, unstored bool
	w.c.consumer.with(func(tracker *jvmconsumer.Tracker) {
		fire = tracker.Notify(v, due)
		progress, observed := tracker.Progress()
		unstored = observed && progress != v.Progress
	})
	if unstored { // for example, this is its first member view
		w.c.consumer.reportProgress()
	}
	if fire {
		return jute.NodeChildrenChanged
	}
	since, _ := t.GenerationZxid(path, w.c.observer())
	w.zxid = max(w.zxid, int64(since))
	return 0
}
