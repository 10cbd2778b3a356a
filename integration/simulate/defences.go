package main

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A client is harmed only when a defence fails and more faults strike just then. These rules do not wait for that: they look at the defences themselves.

// lastRecord is the last one that was promised of a partition. A log that has it has all before it.
type lastRecord struct {
	end   id.Offset // 0: none
	epoch id.LeaderEpoch
}

// keeps says whether a replica would have a record after a power cut.
func (s *replica) hasDurably(last lastRecord) bool {
	return last.end == 0 || s.log.SyncedEnd() >= last.end && s.log.EpochAt(last.end-1) == last.epoch
}

// mayLead: whoever may be elected has on disk all that was promised. Of a lost disk the metadata knows only when the next one has registered.
func (r *rules) checkElectable(w *world, p int32) {
	row := r.rows[p]
	for _, b := range slices.Concat(row.ISR, row.Eligible) {
		if n := w.cluster[b]; !n.replicas[p].hasDurably(r.last[p]) && n.knownTo(r.newest) {
			w.failf("acknowledged is kept: %s may lead partition %d (ISR %v, eligible %v), and does not have offset %d on disk", n.name, p, row.ISR, row.Eligible, r.last[p].end-1)
		}
	}
}

// copied: what a leader has written itself and promises outlives the loss of a disk.
func (r *rules) checkRedundancy(s *replica) {
	w, last, disks := s.n.w, r.last[s.partition], 0
	for _, b := range s.row.Replicas {
		if n := w.cluster[b]; n == w.wiped || n.replicas[s.partition].hasDurably(last) {
			disks++
		}
	}
	if disks < minISR && last.epoch == s.leads.epoch {
		w.failf("acknowledged is kept: %s promises offset %d of partition %d, which %d disk has", s.n.name, last.end-1, s.partition, disks)
	}
}

// fenced: a broker's lease has ended by then. Those who take its partitions do not wait for it.
func (w *world) fenced(b id.BrokerID, v *state.View) {
	n := w.cluster[b]
	row, _ := v.Broker(b)
	if until, held := n.lease.Held(n.clock()); held && n.up && n.self.Epoch == row.Epoch {
		w.failf("one leader: %s is fenced, and its lease lasts for %v more", n.name, until-n.clock())
	}
}

// registered: a broker epoch names one incarnation.
func (r *rules) registered(w *world, b id.BrokerID, v *state.View) {
	row, _ := v.Broker(b)
	if other, given := r.epochs[row.Epoch]; given && other != row.Nonce {
		w.failf("one order: %s gets broker epoch %d, which another incarnation had", w.cluster[b].name, row.Epoch)
	}
	r.epochs[row.Epoch] = row.Nonce
}

// reigns: a term of Raft has one leader.
func (r *rules) checkElectionSafety(n *node) {
	if other := r.terms[n.disk.term]; other != nil {
		n.w.failf("one order: %s and %s both lead the cluster in term %d", other.name, n.name, n.disk.term)
	}
	r.terms[n.disk.term] = n
}
