package pages

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// recovery reports what a metadata recovery or an unclean election has left to the operator.
func (a *advice) recovery() {
	if a.view.RetentionPaused() {
		a.add(severityWarning, "Retention", "Retention and compaction are paused, as after every recovery, so disks are filling. "+
			"Run `barnabas cluster retention` to see what they would delete, then add --resume.")
	}
	a.view.Groups(func(g *state.Group) bool {
		lowered, first := 0, ""
		a.view.Offsets(g.Name, func(topic string, o *state.Offset) bool {
			if o.LoweredFrom > 0 {
				if lowered++; first == "" {
					first = fmt.Sprintf("%s-%d from %d to %d", topic, o.Partition, o.LoweredFrom, o.Offset)
				}
			}
			return true
		})
		if lowered > 0 {
			a.add(severityWarning, "Group "+g.Name, "It had consumed records that were lost, so its offset was lowered to the log end in %s (%s). "+
				"This warning ends with its next commit.", display.Count(lowered, "partition"), first)
		}
		return true
	})
}
