package coordinator

import (
	"maps"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// conflictReportInterval is the least time between two log lines about one group.
const conflictReportInterval = time.Hour

// reportConflicts logs the groups in which Kafka commits keep replacing a non-member's znode writes. A
// non-member is a ZooKeeper client that writes a group's offset znodes without being registered in it. Apply
// detects the conflict and reports it as a change.
func (c *Coordinator) reportConflicts(changes []state.Change) {
	isOld := func(_ string, reportedAt time.Duration) bool { return c.Now-reportedAt >= conflictReportInterval }
	for i := range changes {
		ch := &changes[i]
		if ch.Kind != state.OffsetConflict {
			continue
		}
		if at, reported := c.conflictsReported[ch.Group]; reported && !isOld(ch.Group, at) {
			continue
		}
		advice := c.View.OffsetConflict(ch.Group)
		if advice == "" { // a later entry has ended it
			continue
		}
		maps.DeleteFunc(c.conflictsReported, isOld)
		c.conflictsReported[ch.Group] = c.Now
		c.Do(core.Action{Warning: core.NewNote("Kafka commits keep replacing offsets that a non-member wrote to ZooKeeper",
			"group", ch.Group, "topic", ch.Topic, "partition", ch.Partition, "advice", advice)})
	}
}
