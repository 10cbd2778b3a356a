package console

import (
	"net/http"
	"time"

	"github.com/barnabas-mq/barnabas/internal/display"
)

// rebalances serves a group's recent rebalances, oldest first, from the local metadata.
func (c *Console) rebalances(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("group")
	row, ok := c.cfg.View().Group(name)
	if !ok {
		reply(w, http.StatusNotFound, map[string]string{"error": "unknown group " + name})
		return
	}
	out := display.RebalanceHistory{Group: name, Generation: row.Generation, Rebalances: []display.Rebalance{}}
	for _, r := range row.Rebalances {
		out.Rebalances = append(out.Rebalances, display.Rebalance{Time: time.UnixMilli(r.WallMs).UTC(), Generation: r.Generation,
			Cause: r.Cause, Why: r.Text, Before: r.Before, After: r.After, Joined: r.Joined, Left: r.Left,
			WaitedMs: r.WaitedMs, WaitedFor: r.WaitedFor, Kind: r.Kind, Holds: r.Holds, Moved: r.Moved})
	}
	if mode, reason := c.cfg.View().AssignedBy(name); mode != "" {
		out.Assignment = &display.Assignment{Mode: mode, Reason: reason}
	}
	reply(w, http.StatusOK, out)
}
