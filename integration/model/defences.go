package main

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Internal invariants. Violating one harms clients only if more faults follow at the right time, so
// they are checked directly.

// lastRecord identifies a partition's last promised record. A log that has it has all earlier ones.
type lastRecord struct {
	end   id.Offset // 0: none
	epoch id.LeaderEpoch
}

// hasDurably reports whether the record would survive a power failure on this replica.
func (s *replica) hasDurably(last lastRecord) bool {
	return last.end == 0 || s.log.SyncedEnd() >= last.end && s.log.EpochAt(last.end-1) == last.epoch
}

// checkElectable checks that every electable replica has all promised records on disk. A wiped node
// is exempt until its new disk registers, since the metadata cannot know earlier.
func (r *rules) checkElectable(w *world, p int32) {
	row := r.rows[p]
	for _, b := range slices.Concat(row.ISR, row.Eligible) {
		if n := w.cluster[b]; !n.replicas[p].hasDurably(r.last[p]) && n.knownTo(r.newest) {
			w.failf("durability: %s is electable for partition %d (ISR %v, eligible %v), but lacks offset %d on disk", n.name, p, row.ISR, row.Eligible, r.last[p].end-1)
		}
	}
}

// checkRedundancy checks that a promised record of the leader's own epoch is on at least minISR
// disks.
func (r *rules) checkRedundancy(s *replica) {
	w, last, disks := s.n.w, r.last[s.partition], 0
	for _, b := range s.row.Replicas {
		if n := w.cluster[b]; n == w.wiped || n.replicas[s.partition].hasDurably(last) {
			disks++
		}
	}
	if disks < minISR && last.epoch == s.leads.epoch {
		w.failf("durability: %s committed offset %d of partition %d with only %d durable replicas", s.n.name, last.end-1, s.partition, disks)
	}
}

// fenced checks that a fenced broker's lease has expired, because new leaders do not wait for it.
func (w *world) fenced(b id.BrokerID, v *state.View) {
	n := w.cluster[b]
	row, _ := v.Broker(b)
	if until, held := n.lease.Held(n.clock()); held && n.up && n.self.Epoch == row.Epoch {
		w.failf("one leader: %s is fenced, and its lease lasts for %v more", n.name, until-n.clock())
	}
}

// registered checks that no two incarnations get the same broker epoch.
func (r *rules) registered(w *world, b id.BrokerID, v *state.View) {
	row, _ := v.Broker(b)
	if other, given := r.epochs[row.Epoch]; given && other != row.Nonce {
		w.failf("consistency: %s registered with reused broker epoch %d", w.cluster[b].name, row.Epoch)
	}
	r.epochs[row.Epoch] = row.Nonce
}

// checkElectionSafety checks that a Raft term has at most one leader.
func (r *rules) checkElectionSafety(n *node) {
	if other := r.terms[n.disk.term]; other != nil {
		n.w.failf("election safety: %s and %s are both Raft leader in term %d", other.name, n.name, n.disk.term)
	}
	r.terms[n.disk.term] = n
}
