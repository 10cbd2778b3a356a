package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// countElections counts the partition leader elections that are applied while this node is the controller.
func (src *Sources) countElections(reg Registry) {
	all := prometheus.NewCounter(prometheus.CounterOpts{Name: "barnabas_leader_elections_total",
		Help: "Partition leader changes while this node was the controller."})
	unclean := prometheus.NewCounter(prometheus.CounterOpts{Name: "barnabas_unclean_leader_elections_total",
		Help: "Unclean leader elections, which can lose committed records, while this node was the controller."})
	reg.MustRegister(all, unclean)
	started := time.Now().UnixMilli()
	var previous *state.View
	previous, _ = src.Raft.Subscribe(func(u raftmeta.Update) {
		before := previous
		previous = u.View
		seen := map[*state.Partition]bool{} // one entry may change a partition several times
		for i := range u.Changes {
			c := &u.Changes[i]
			if c.Kind != state.PartitionChanged {
				continue
			}
			old, existed := before.Partition(c.Topic, c.Partition)
			p, exists := u.View.Partition(c.Topic, c.Partition)
			// Changes from before the start are replayed from the Raft log and have been counted already.
			if !existed || !exists || seen[p] || p.Leader == id.NoBroker || p.Mtime < started || !src.Peers.IsController() {
				continue
			}
			seen[p] = true
			if p.Leader != old.Leader {
				all.Inc()
				src.Activity.Count(activity.Elections, 1)
			}
			// Unclean stays set until the leader serves. A further change meanwhile counts only if the new
			// leader may lack committed records.
			if p.Unclean && (!old.Unclean || !old.HasCommitted(p.Leader)) {
				unclean.Inc()
				src.Activity.Count(activity.UncleanElections, 1)
			}
		}
	})
}
