package pages

import (
	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// stalledMembers reports the ZooKeeper-based consumers that do not follow the coordinator's assignment.
func (a *advice) stalledMembers(g *state.Legacy) {
	if !g.HasViews() {
		return
	}
	var stalled []string
	for _, m := range g.Members {
		if m.View != nil && m.View.Stalled {
			stalled = append(stalled, state.Clip(m.ID))
		}
	}
	if len(stalled) > 0 {
		a.add(severityWarning, "Group "+g.Group, "%s stalled and left partitions unread: %s. A consumer that has given up tries again when a member joins or leaves. "+
			"Check the log of each stalled consumer, and restart it.", display.Count(len(stalled), "member"), abbreviate(stalled))
	}
}
