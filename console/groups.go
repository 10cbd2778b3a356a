package console

import (
	"net/http"
	"time"
)

// rebalance describes one rebalance and its cause.
type rebalance struct {
	Time       time.Time `json:"time"`
	Generation int32     `json:"generation"`
	Cause      string    `json:"cause"`
	Why        string    `json:"why"`
	Before     int32     `json:"membersBefore"`
	After      int32     `json:"membersAfter"`
	Joined     []string  `json:"joined,omitempty"`
	Left       []string  `json:"left,omitempty"`
	WaitedMs   int64     `json:"waitedMs"`
	WaitedFor  string    `json:"waitedFor,omitempty"`
	Kind       string    `json:"kind,omitempty"`  // "legacy" for ZooKeeper-based consumers
	Holds      []string  `json:"holds,omitempty"` // requests delayed by this rebalance
}

// rebalances serves a group's recent rebalances, oldest first, from the local metadata.
func (c *Console) rebalances(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("group")
	row, ok := c.cfg.View().Group(name)
	if !ok {
		reply(w, http.StatusNotFound, map[string]string{"error": "unknown group " + name})
		return
	}
	out := struct {
		Group      string      `json:"group"`
		Generation int32       `json:"generation"`
		Rebalances []rebalance `json:"rebalances"`
	}{name, row.Generation, []rebalance{}}
	for _, r := range row.Rebalances {
		out.Rebalances = append(out.Rebalances, rebalance{time.UnixMilli(r.WallMs).UTC(), r.Generation, r.Cause, r.Text, r.Before, r.After,
			r.Joined, r.Left, r.WaitedMs, r.WaitedFor, r.Kind, r.Holds})
	}
	reply(w, http.StatusOK, out)
}
