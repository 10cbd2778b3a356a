package zookeeper

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// batch collects the changes since the last publication, and decides when to publish them (publish.go). What is
// published is a generation, the snapshot of members and topics that consumers read. gen.row is the current one, and
// live.want the one that the registrations now call for. Their digests are equal if nothing has changed.
//
// Invariant: after a refresh, since is core.Never exactly if the published generation equals the wanted one.
type batch struct {
	scope
	sched    *schedule
	live     *membership
	gen      *generation
	mode     *mode
	requests *requests

	since         time.Duration  // time of the first change, or core.Never
	last          time.Duration  // time of the latest change other than a session expiry
	why           []reason       // for the history entry
	reported      int            // how many of why the last proposed generation covers
	hasExpiry     bool           // the changes include a session expiry
	expiredAt     time.Duration  // time of the latest expiry
	stillFetching string         // the member that last lost its registration while it may still be fetching
	urgent        bool           // publish without batching
	reconnecting  []id.SessionID // former sessions of kafka-node members; see mayBeReconnecting

	publishedAt    time.Duration         // last publication in this term, or core.Never
	interrupted    *state.ZooKeeperGroup // the generation before the interim ones, or nil if it is not known
	rejoinDueSince time.Duration         // start of the wait for a classic member to rejoin, or core.Never
	loneJoins      int                   // consecutive generations whose batching window caught only one join
}

// compare opens, extends or ends the batch after the wanted generation was recomputed. before is that
// generation's previous digest.
func (bt *batch) compare(before string) {
	justExpired := bt.hasExpiry && bt.expiredAt == bt.Now // see settlesAt for the wait after an expiry
	switch {
	case bt.live.want.digest == bt.gen.digest: // the changes, if any, have cancelled out
		bt.end()
		bt.why = nil
		return
	case bt.since == core.Never:
		bt.since = bt.Now
		bt.last = bt.Now
	case bt.live.want.digest != before && !justExpired:
		bt.last = bt.Now
	}
	if !bt.urgent {
		bt.urgent = bt.mustNotWait()
	}
}

// end forgets the timing of the pending changes, but not their reasons.
func (bt *batch) end() {
	bt.since = core.Never
	bt.hasExpiry = false
	bt.urgent = false
	bt.reconnecting = nil
}

// mustNotWait reports whether batching the pending changes would be useless or harmful.
func (bt *batch) mustNotWait() bool {
	switch {
	case bt.mode.coordinated:
		return true // with member views, a change interrupts only the members whose partitions move
	case bt.gen.row.HasMemberViews() && len(bt.live.want.members) > 0:
		return true // the group returns to the shared view, and nobody reconciles its member views meanwhile
	}
	return bt.delaySkipsRecords()
}

// delaySkipsRecords reports whether the next generation assigns a partition that has neither an owner nor
// a committed offset. Its consumer starts at the log end by default, and skips what arrives until then.
func (bt *batch) delaySkipsRecords() bool {
	for _, name := range bt.live.want.topics {
		t, ok := bt.View.Topic(name)
		if !ok || bt.live.want.isHidden(name) {
			continue
		}
		first := int32(0)
		published, _ := bt.gen.row.Topic(name)
		isRebalancing := published.ID == t.ID && !bt.gen.row.Complete
		if isRebalancing && !bt.gen.mayStayUnclaimed {
			first = published.Partitions // the current members are claiming these
		}
		for p := first; p < t.Partitions; p++ {
			if o, ok := bt.View.Offset(bt.name, name, p); ok && o.Offset >= 0 { // -1 means no offset
				continue
			}
			if has := bt.View.Holding(bt.name, name, p); has.Owner == nil && !has.ByMember() {
				return true
			}
		}
	}
	return false
}

// reason explains one change: cause is a metrics label, and text is for operators.
type reason struct {
	cause, text string
	routine     bool // see state.Rebalance.IsRoutine
}

var kafkaMembersChanged = reason{cause: "members", text: "the group's Kafka-protocol members changed", routine: true}

// maxReasons limits the reasons recorded per generation.
const maxReasons = 20

func (bt *batch) addReason(cause, text string) { bt.add(reason{cause: cause, text: text}) }

func (bt *batch) add(why reason) {
	if len(bt.why) < maxReasons {
		bt.why = append(bt.why, why)
	}
}

// isRoutine reports whether the next history entry has only a routine reason.
func (bt *batch) isRoutine() bool {
	return len(bt.why) == 1 && bt.why[0].routine && !bt.mode.isSwitching()
}

// memberRegistered records a new or changed registration as a reason for the next generation.
func (bt *batch) memberRegistered(memberID string, p parsed) {
	if p.subscriptionKey == bt.gen.publishedKey(memberID) {
		return
	}
	if memberID == bt.stillFetching {
		// It keeps fetching its former partitions until its registration returns. That justifies an
		// immediate generation, unless the others are still rebalancing.
		bt.stillFetching = ""
		if bt.gen.row != nil && bt.gen.row.Complete {
			bt.urgent = true
		}
	}
	member := bt.describeMember(memberID, p.reg, p.session)
	if bt.gen.row.Shows(memberID) == nil {
		bt.addReason("join", member+" joined")
		return
	}
	bt.gen.memberRegisteredAgain()
	bt.addReason("registration", member+" registered again")
}

// recordLeave records a deleted registration as a reason for the next generation.
func (bt *batch) recordLeave(memberID string, session id.SessionID, expired bool) {
	_, alive := bt.View.Session(session)
	switch {
	case alive:
		bt.addReason("leave", state.Clip(memberID)+" left")
		if bt.live.regs[memberID].reg.Dialect == state.DialectKafkaNode && bt.usesGenerations() {
			bt.reconnecting = append(bt.reconnecting, session) // see mayBeReconnecting
			bt.stillFetching = memberID
		}
	case expired:
		bt.addReason("expired", fmt.Sprintf("the session of %s expired", state.Clip(memberID)))
		bt.hasExpiry = true
		bt.expiredAt = bt.Now
		bt.stillFetching = memberID
	default:
		bt.addReason("leave", fmt.Sprintf("the session of %s ended", state.Clip(memberID)))
	}
}

// markReported notes that a proposed generation explains the changes so far.
func (bt *batch) markReported() { bt.reported = len(bt.why) }
