package zookeeper

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A small registration with a filter produces a generation that lists every topic. That counts toward
// max.metadata.bytes only once published, and thousands of groups could register in the meantime,
// so the space is reserved on admission.
//
// A generation is the list of members and topics that a group's consumers are shown for one rebalance. rq.gen is
// the published one, and its row is what the metadata stores of it. rq.live.want is the one that the current
// registrations call for.

// filters tracks the groups that have reserved metadata space.
type filters struct {
	reserved map[string]bool
	size     int      // bytes per reservation
	sizeAt   id.Index // log index at which size was computed
}

func (f *filters) reserve(group string) { f.reserved[group] = true }

func (f *filters) release(group string) { delete(f.reserved, group) }

// bytesWithAnother returns the space that the reservations would take with one more.
func (f *filters) bytesWithAnother(v *state.View) int {
	if f.sizeAt != v.Index() {
		f.size = v.FilterSize()
		f.sizeAt = v.Index()
	}
	return (len(f.reserved) + 1) * f.size
}

// listsAllTopics reports whether the published generation is already charged for a filter.
func (gn *generation) listsAllTopics() bool { return gn.row != nil && gn.row.AllTopics }

// checkFilterSpace returns why a registration with a filter does not fit in the metadata, or "". h is the
// consumer's request to create its registration znode, and h.reg is that znode, parsed.
func (rq *requests) checkFilterSpace(h *parked) string {
	f := &rq.filters
	isAccountedFor := rq.gen.listsAllTopics() || f.reserved[rq.name]
	if !hasFilter(h.reg.reg) || isAccountedFor {
		return ""
	}
	if why := rq.View.FullForGroup(rq.name, f.bytesWithAnother(rq.View), rq.cfg.MaxMetadata); why != "" {
		return "cannot register a topic filter: " + why
	}
	return ""
}

// reserveFilterSpace reserves space for a registration that is about to be proposed, if it has a filter.
func (rq *requests) reserveFilterSpace(znode *parsed) {
	if znode.ok && hasFilter(znode.reg) { // ok: its data is a valid registration
		rq.filterPendingUntil = rq.Now + pendingJoinTimeout
		rq.updateFilterReservation()
	}
}

// updateFilterReservation makes, keeps or releases the group's reservation. That lasts until the generation is
// published or the registration has failed to appear.
func (rq *requests) updateFilterReservation() {
	if rq.gen.listsAllTopics() {
		rq.filterPendingUntil = 0
	}
	switch {
	case rq.filterPendingUntil > rq.Now:
		rq.filters.reserve(rq.name)
		rq.sched.wake(rq.At(rq.filterPendingUntil))
	case rq.live.want.hasFilter && !rq.gen.listsAllTopics():
		rq.filters.reserve(rq.name)
	default:
		rq.filters.release(rq.name)
	}
}
