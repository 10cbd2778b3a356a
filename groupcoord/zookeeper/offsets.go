package zookeeper

import (
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The broker that serves an offset read sends an AwaitOffsets command first, and reads the offset itself once
// that is answered. The response here therefore carries no offset, and never an error. View.OffsetWaits
// decides which partitions must wait.

// awaitOffsets parks an offset read until the partitions' owners from earlier generations have
// committed and released them. The reader would otherwise repeat their last records.
func (rq *requests) awaitOffsets(h *parked) (isParked bool) {
	if len(rq.readBlockers(h)) == 0 {
		rq.Do(core.Action{Request: h.req.ID, Reply: &statepb.Result{Index: uint64(rq.View.Index())}})
		return false
	}
	bound := ClaimBound
	if h.session == 0 { // an OffsetFetch request
		bound = FetchBound
	}
	h.until = rq.deadline(h, bound)
	rq.park(&rq.reads, h)
	return true
}

// readBlockers lists what a read waits for: owners' sessions, 0 for a transaction or reservation.
func (rq *requests) readBlockers(h *parked) []id.SessionID {
	var by []id.SessionID
	for _, p := range h.req.Command.GetAwaitOffsets().GetPartitions() {
		if s, waits := rq.View.OffsetWaits(h.session, rq.name, p.Topic, p.Partition); waits {
			by = append(by, s)
		}
	}
	return by
}

// recheckReads answers the offset reads that need not or cannot wait any longer. Either way, the client then
// reads the current offset.
func (rq *requests) recheckReads() {
	for _, h := range slices.Clone(rq.reads) {
		keepsWaiting := rq.recheckRead(h)
		if keepsWaiting {
			continue
		}
		if i := slices.Index(rq.reads, h); i >= 0 {
			rq.reads = slices.Delete(rq.reads, i, i+1)
			rq.answer(h, &statepb.Result{})
		}
	}
}

// recheckRead reports whether an offset read stays parked, and if so schedules its next check.
func (rq *requests) recheckRead(h *parked) (keepsWaiting bool) {
	isDue := h.until <= rq.Now || rq.takeDue(h)
	if !isDue {
		rq.sched.wake(h.until)
		return true
	}
	blockers := rq.readBlockers(h)
	if len(blockers) == 0 {
		return false
	}
	awaitsConsumer := slices.ContainsFunc(blockers, func(s id.SessionID) bool { return s != 0 })
	if awaitsConsumer && !h.hasAborted { // the time for an abort must not be cut short
		rq.limitHandover(h)
	}
	if h.until <= rq.Now {
		return rq.abortFor(h, h.req.Command.GetAwaitOffsets().GetPartitions()...)
	}
	rq.sched.wake(h.until)
	h.waited = true
	return true
}
