package zookeeper

import (
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// awaitOffsets holds an offset read until the partitions' owners from earlier generations have
// committed and released them.
func (rq *requests) awaitOffsets(h *parked) (isParked bool) {
	if len(rq.readBlockers(h)) == 0 {
		rq.Do(core.Action{Request: h.req.ID, Reply: &statepb.Result{Index: uint64(rq.View.Index())}})
		return false
	}
	bound := ClaimBound
	if h.session == 0 {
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

func (rq *requests) turnReads() {
	for _, h := range slices.Clone(rq.reads) {
		if h.until > rq.Now && !rq.takeDue(h) {
			rq.sched.wake(h.until)
			continue
		}
		by := rq.readBlockers(h)
		if !h.aborts && slices.ContainsFunc(by, func(s id.SessionID) bool { return s != 0 }) {
			rq.limitHandover(h)
		}
		if len(by) > 0 && h.until <= rq.Now && rq.abortFor(h, h.req.Command.GetAwaitOffsets().GetPartitions()...) {
			continue
		}
		if len(by) > 0 && h.until > rq.Now {
			rq.sched.wake(h.until)
			h.waited = true
			continue
		}
		if i := slices.Index(rq.reads, h); i >= 0 {
			rq.reads = slices.Delete(rq.reads, i, i+1)
			rq.answer(h, &statepb.Result{})
		}
	}
}
