package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// An undelete must restore all positions before the topic appears, or consumers would reset. If they
// are many, its proposer first restores them in steps. Their name is in the purges table meanwhile, so
// the offsets of an abandoned undelete are removed again.

// undeleteHoldMs is how long a purge waits for the next step of an undelete.
const undeleteHoldMs = 30_000

// NeedsPreparation reports whether a topic has too many positions to undelete it in one entry.
func (v *View) NeedsPreparation(c *statepb.UndeleteTopic) bool {
	d := v.deletedTopic(c.TopicId)
	return d != nil && v.Level() >= OffsetStepsLevel && groupsInStep(d.groups) < len(d.groups)
}

func groupsInStep(groups []deletedPositions) (n int) {
	for cost := 0; cost < purgeStep && n < len(groups); n++ {
		cost += purgedGroupCost + len(groups[n].offsets.rows)
	}
	return n
}

// prepareUndelete takes one step. Its result's Value is the number of groups that remain.
func (s *topicsOwner) prepareUndelete(c *statepb.UndeleteTopic) *statepb.Result {
	d, refusal := s.vacateName(c)
	if refusal != nil {
		return refusal
	}
	name, zx := d.Topic.Name, s.zxid()
	next, begun := s.read.preparation(d)
	// Offsets of a deleted topic of this name remain, and must go before any are restored.
	if !begun && s.read.purging(name) {
		s.offsetsOwner.purgeSome(name, zx)
		return &statepb.Result{Zxid: int64(zx), Value: int64(len(d.groups))}
	}
	rest := d.groups[next.groups:]
	step := rest[:groupsInStep(rest)]
	next.offsets += s.offsetsOwner.restoreOffsets(&d.Topic, step, zx)
	next.groups += len(step)
	next.undelete, next.heldUntilMs = d.Topic.ID, s.meta.ClockMs+undeleteHoldMs
	s.offsetsOwner.holdPurge(name, next)
	return &statepb.Result{Zxid: int64(zx), Value: int64(len(rest) - len(step))}
}

// preparation returns the progress of d's undelete, which is zero unless it has begun.
func (t *tables) preparation(d *DeletedTopic) (progress purge, begun bool) {
	if p, ok := t.purges.get(d.Topic.Name); ok && p.undelete == d.Topic.ID && p.undelete != (id.TopicID{}) {
		return *p, true
	}
	return purge{}, false
}

// undeleting reports whether some of d's positions have been restored.
func (t *tables) undeleting(d *DeletedTopic) bool {
	_, begun := t.preparation(d)
	return begun
}
