package doctor

import (
	"fmt"
	"path"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// recovery reports what a metadata recovery or an unclean election has left to the operator.
func (a *advice) recovery() {
	if a.view.RetentionPaused() {
		a.addAboutNodes(adminapi.SeverityWarning, "Retention", "Retention and compaction are paused, as after every recovery, so disks are filling. "+
			"Run `barnabas cluster retention` to see what they would delete, then add --resume.")
	}
	backup := a.view.Backup()
	for _, lost := range backup.LostRecords {
		point := path.Base(lost.Point)
		restore := shell.Barnabas("topic restore", lost.Topic).With("--at", point).With("--as", lost.Topic+"-lost")
		a.add(adminapi.SeverityWarning, "Topic "+lost.Topic, "Partitions %v lost records that the backup still has. "+
			"Run %s to get them back, or %s to give them up. "+
			"Until then, that recovery point does not expire.", lost.Partitions, restore.Code(), shell.Barnabas("backup release", point).Code())
	}
	if n := len(a.view.LostTiers().GetPartitions()); n > 0 {
		a.add(adminapi.SeverityWarning, "Tiered storage",
			"The recovered metadata lacks the tiered records of %s. Their consumers wait until the backup "+
				"resumes: see `barnabas backup status`.", display.Count(n, "partition"))
	}
	a.view.Groups(func(g *state.Group) bool {
		lowered, first := 0, ""
		a.view.Offsets(g.Name, func(topic string, o *state.Offset) bool {
			// LoweredFrom is the offset that the group had committed before it was lowered.
			if o.LoweredFrom > 0 {
				if lowered++; first == "" {
					first = fmt.Sprintf("%s-%d from %d to %d", topic, o.Partition, o.LoweredFrom, o.Offset)
				}
			}
			return true
		})
		if lowered > 0 {
			a.add(adminapi.SeverityWarning, "Group "+g.Name,
				"It had consumed records that were lost, so its offset was lowered to the log end in %s (%s). "+
					"This warning ends with its next commit.", display.Count(lowered, "partition"), first)
		}
		return true
	})
}
