package zkcompat

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/jvmconsumer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// consumerTracker follows the rebalances of a connection's client, in case it is a consumer with a
// member view. No other lock is taken while mu is held.
type consumerTracker struct {
	mu      sync.Mutex
	tracker jvmconsumer.Tracker
}

func (c *consumerTracker) with(do func(*jvmconsumer.Tracker)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do(&c.tracker)
}

// memberView returns the client's member view, if it has one.
func (c *conn) memberView(t Tree) (jvmconsumer.View, bool) {
	return ztree.New(t.State()).MemberView(c.observer())
}

// trackRead records a read. The caller holds Server.gate, so that no view changes between the read and
// its record.
func (c *conn) trackRead(op jute.Op, path string, data []byte) (viewFailed bool) {
	c.consumer.with(func(t *jvmconsumer.Tracker) {
		switch op {
		case jute.OpExists:
			t.Exists(path)
		case jute.OpGetChildren, jute.OpGetChildren2:
			t.Listed(path)
		case jute.OpGetData:
			viewFailed = t.Read(path, data)
		}
	})
	return viewFailed
}

// trackWrite records the result of a write.
func (c *conn) trackWrite(w *Write, code jute.Code) {
	missingParent := code == jute.NoNode // the client creates it and tries again
	if (w.Op == jute.OpCreate || w.Op == jute.OpSetData) && !missingParent {
		c.consumer.with(func(t *jvmconsumer.Tracker) { t.Wrote(w.Path, code == jute.OK) })
	}
}

// awaitHandover delays a rebalance's first read of the member view until the partitions that other
// members are releasing have entered it. It returns false if the connection closed.
func (c *conn) awaitHandover(path string) bool {
	hold := false
	c.consumer.with(func(t *jvmconsumer.Tracker) { hold = t.Hold(path) })
	if hold {
		c.awaitView(jvmconsumer.IdleHold, func(v jvmconsumer.View) bool { return !v.Empty || !v.Incoming() })
		c.awaitView(jvmconsumer.BusyHold, func(v jvmconsumer.View) bool { return !v.Incoming() })
	}
	return c.ctx.Err() == nil
}

// awaitView waits until the client's member view is ready or gone, or for limit.
func (c *conn) awaitView(limit time.Duration, ready func(jvmconsumer.View) bool) {
	ctx, cancel := context.WithTimeout(c.ctx, limit)
	defer cancel()
	_ = c.s.await(ctx, func(t Tree) bool { // after the limit, the client reads what there is
		v, ok := c.memberView(t)
		return !ok || ready(v)
	})
}

// leaveMemberView returns the client's group to the shared view, in time for the client's current
// attempt to rebalance. If that fails, its next retry asks again.
func (c *conn) leaveMemberView() {
	v, hasView := c.memberView(c.s.published())
	backend, hasGroups := c.s.cfg.Backend.(*StateBackend)
	if !hasView || !hasGroups {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, jvmconsumer.BusyHold)
	defer cancel()
	if backend.requestSharedView(ctx, c.caller, v.Group, v.Member) {
		c.awaitView(jvmconsumer.BusyHold, func(jvmconsumer.View) bool { return false })
	}
}

// memberListEvent returns the event of a watch on a group's member list after a publication, or 0.
// missed is the event that the znode's change calls for. The caller holds Server.gate for writing.
func (w *watch) memberListEvent(t Tree, path string, missed jute.EventType) jute.EventType {
	v, hasView := w.c.memberView(t)
	due := missed == jute.NodeChildrenChanged
	if !hasView || path != state.GroupDir(v.Group)+"/ids" || missed != 0 && !due {
		return missed
	}
	fire := false
	w.c.consumer.with(func(tracker *jvmconsumer.Tracker) { fire = tracker.Notify(v, due) })
	if fire {
		return jute.NodeChildrenChanged
	}
	since, _ := t.Gated(path, w.c.observer())
	w.zxid = max(w.zxid, int64(since))
	return 0
}

// hidesTopic reports whether a topic's znode is absent for the client, because that is a JVM consumer
// and may not consume the topic. NOAUTH would keep it from reading its other topics too.
func (c *conn) hidesTopic(t Tree, path string) bool {
	if c.s.cfg.Authorizer == nil || !jvmconsumer.IsTopic(path) {
		return false
	}
	by := c.asker(t)
	return ztree.New(t.State()).HidesTopic(&by, c.observer(), path[strings.LastIndexByte(path, '/')+1:])
}
