package state

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Thousands of groups can have offsets in one topic. Removing them all in the entry that deletes the
// topic would stop every other client for seconds, so the controller purges the rest in later entries.
//
// Invariant: no topic has a name that is in the purges table. A new topic therefore never inherits
// the offsets of a deleted one.

// purgeStep is the number of offsets after which a command starts on no further group.
const purgeStep = 4000

// purgedGroupCost is what a group's znodes add to a step, in offsets.
const purgedGroupCost = 16

// purge marks the name of a deleted topic that has offsets. Its fields are zero unless an undelete is being
// prepared. The offsets are then exactly those of the first groups of that DeletedTopic. undelete is its ID,
// groups counts those that are restored, and the purge waits until heldUntilMs (topics_undelete_steps.go).
type purge struct {
	undelete    id.TopicID
	groups      int
	offsets     int64 // of those groups
	heldUntilMs int64 // cluster clock
}

// dropTopicOffsets removes the offsets of a topic that was just deleted, or begins to.
func (s *offsetsOwner) dropTopicOffsets(topic string, groups []*Group, zx id.ZXID) {
	if s.oldLevelPurgesAtOnce() {
		for _, g := range groups {
			s.dropOffsets(g.Name, topic, zx)
		}
		return
	}
	s.purgeSome(topic, zx)
}

// purgeSome removes one step's offsets of a deleted topic, and records whether any remain.
func (s *offsetsOwner) purgeSome(topic string, zx id.ZXID) {
	for cost := 0; cost < purgeStep; {
		key, found := s.offsets.index.firstSuffix(keyName(topic))
		if !found {
			s.purges.del(topic)
			return
		}
		group, _, _ := strings.Cut(key, "\x00")
		before := s.offsets.counted
		s.dropOffsets(group, topic, zx)
		cost += purgedGroupCost + before - s.offsets.counted
	}
	s.purges.put(topic, &purge{})
}

func (s *offsetsOwner) purgeOffsets() *statepb.Result {
	if topic := s.read.duePurge(s.meta.ClockMs); topic != "" {
		s.purgeSome(topic, s.zxid())
	}
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}

// finishPurge must precede the creation of a topic. Proposers wait for a purge that they know of, so
// it has work only after a race.
func (s *offsetsOwner) finishPurge(topic string) {
	for s.read.purging(topic) {
		s.purgeSome(topic, s.zxid())
	}
}

func (t *tables) purging(topic string) bool {
	_, pending := t.purges.get(topic)
	return pending
}

// Purging reports whether offsets of a deleted topic with this name are still being removed.
func (v *View) Purging(topic string) bool { return v.purging(topic) }

// PurgePending reports whether PurgeOffsets has work.
func (v *View) PurgePending() bool { return v.duePurge(v.meta.ClockMs) != "" }

// duePurge returns a name whose purge no undelete holds, or "".
func (t *tables) duePurge(clockMs int64) (topic string) {
	t.purges.rows.Scan(func(name string, p *purge) bool {
		if p.heldUntilMs <= clockMs {
			topic = name
		}
		return topic == ""
	})
	return topic
}
