package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// rules tracks the invariants that must hold under all faults (docs/ARCHITECTURE.md, Promises).
type rules struct {
	hashes         []uint64    // state hash by index, from the first node to apply the entry
	newest         *state.View // most advanced view on any node
	promised       [][]uint64  // acknowledged or visible record by partition and offset; 0 if none
	highWatermarks []id.Offset // highest exposed to consumers, by partition
	leaders        []*replica  // scratch space for check

	rows   [partitions]*state.Partition // of newest
	last   [partitions]lastRecord
	terms  map[int]*node             // Raft leader by term
	epochs map[id.BrokerEpoch]string // registration nonce by broker epoch

	stable       [partitions]stable
	transactions map[uint64]*transaction // by transaction number and by record value
	offsets      map[string]decided      // by transactional id
}

// stable tracks what read_committed consumers could see of a partition.
type stable struct {
	end    id.Offset      // the highest last stable offset
	rose   time.Duration  // when end last advanced
	leader id.LeaderEpoch // epoch of the leader last checked
}

// applied checks the invariants after a node has applied an entry.
func (r *rules) applied(n *node, a state.Applied) {
	i, hash := a.View.Index(), n.state.Hash()
	for id.Index(len(r.hashes)) <= i {
		r.hashes = append(r.hashes, 0)
	}
	if r.hashes[i] != 0 {
		if r.hashes[i] != hash {
			n.w.failf("consistency: after entry %d the state of %s differs from the other nodes", i, n.name)
		}
		return
	}
	r.hashes[i], r.newest = hash, a.View
	for _, c := range a.Changes {
		switch c.Kind {
		case state.SessionEnded:
			n.w.sessionEnded(c.Session, a.View)
		case state.ZnodeDeleted:
			if _, lives := a.View.Session(c.Session); c.Session != 0 && lives && !strings.HasPrefix(c.Path, ownerDir) { // consumers delete owner znodes themselves
				n.w.failf("ZooKeeper guarantee: %s was deleted while its session is alive", c.Path)
			}
		case state.TransactionChanged:
			n.w.offsetsDecided(c.Name, a.View)
		case state.BrokerFenced:
			n.w.fenced(c.Broker, a.View)
		case state.BrokerRegistered:
			r.registered(n.w, c.Broker, a.View)
		}
	}
	for p := range int32(partitions) {
		old := r.rows[p]
		row, ok := a.View.Partition(topic, p)
		if !ok {
			return
		}
		r.rows[p] = row
		r.checkElectable(n.w, p)
		if old != nil && old.Leader != row.Leader && old.Leader != id.NoBroker && row.Leader != id.NoBroker {
			n.w.fire(replaced, int(row.Leader), int(old.Leader))
		}
	}
	if w := n.w; w.wiped != nil && w.wiped.refilled() {
		w.wiped = nil
	}
}

// sessionEnded checks that the session's ephemeral znodes are gone, and that its client had no
// recent response from a broker.
func (w *world) sessionEnded(s id.SessionID, v *state.View) {
	if left := v.Ephemerals(s); len(left) > 0 {
		w.failf("ZooKeeper guarantee: %v outlived their session", left)
	}
	for _, c := range w.clients {
		if c.up && c.session == s && w.now-c.heard < c.timeout/4 {
			w.failf("ZooKeeper guarantee: the session of %s expired %v after a successful request (timeout %v)", c.name, w.now-c.heard, c.timeout)
		}
	}
}

// checkSingleOwner checks that no two current group members consume the same partition.
func (w *world) checkSingleOwner(v *state.View) {
	row, ok := v.Group(group)
	if !ok {
		return
	}
	var reads [partitions]*machine
	for _, m := range w.members {
		if !m.up || row.Member(m.id) == nil {
			continue
		}
		for _, p := range m.owned {
			if reads[p] != nil {
				w.failf("one owner: partition %d is read by %s and by %s", p, reads[p].name, m.name)
			}
			reads[p] = &m.machine
		}
	}
	for _, o := range w.oldConsumers {
		if _, lives := v.Session(o.session); !o.up || !lives {
			continue // its partitions are withheld until it must have noticed the expiry
		}
		for _, p := range o.owned {
			if reads[p] != nil {
				w.failf("one owner: partition %d is read by %s and by %s", p, reads[p].name, o.name)
			}
			reads[p] = &o.machine
		}
	}
}

// check runs after every event. It verifies ownership, and that each partition has at most one
// serving leader.
func (r *rules) check(w *world) {
	if r.newest != nil {
		w.checkSingleOwner(r.newest)
	}
	for p := range int32(partitions) {
		r.leaders = r.leaders[:0]
		for _, n := range w.cluster {
			if n.up && !n.stopped && n.replicas[p].leads != nil {
				r.leaders = append(r.leaders, n.replicas[p])
			}
		}
		if len(r.leaders) == 1 && r.leaders[0].hw == r.highWatermarks[p] && r.leaders[0].leads.epoch == r.stable[p].leader { // nothing changed, so skip the lease check
			continue
		}
		var serves *replica
		for _, l := range r.leaders {
			switch {
			case !l.mayServe():
			case serves != nil:
				w.failf("one leader: %s and %s both serve partition %d, at epochs %d and %d", serves.n.name, l.n.name, p, serves.leads.epoch, l.leads.epoch)
			default:
				serves = l
			}
		}
		if serves != nil && serves.hw >= serves.leads.epochStart {
			r.checkVisible(serves)
			r.checkStable(serves)
		}
	}
}

// checkVisible checks that the high watermark has not decreased, and promises the newly visible
// records.
func (r *rules) checkVisible(s *replica) {
	switch was := r.highWatermarks[s.partition]; {
	case s.hw < was:
		s.n.w.failf("monotonic offsets: %s exposes partition %d up to high watermark %d, previously %d", s.n.name, s.partition, s.hw, was)
	case s.hw > was:
		r.highWatermarks[s.partition] = s.hw
		for i, value := range s.values(was, s.hw) {
			r.promise(s, was+id.Offset(i), value)
		}
	}
}

func (r *rules) acknowledged(s *replica, at id.Offset, value uint64) { r.promise(s, at, value) }

// promise registers a record that must never be lost, changed or duplicated.
func (r *rules) promise(s *replica, at id.Offset, value uint64) {
	for id.Offset(len(r.promised[s.partition])) <= at {
		r.promised[s.partition] = append(r.promised[s.partition], 0)
	}
	if was := &r.promised[s.partition][at]; *was == 0 {
		if before := slices.Index(r.promised[s.partition], value); before >= 0 {
			s.n.w.failf("duplicate: record %d is in partition %d at %d and at %d", value, s.partition, before, at)
		}
		*was = value
	} else if *was != value {
		s.n.w.failf("durability: offset %d of partition %d held record %d, but %s has %d there", at, s.partition, *was, s.n.name, value)
	}
	if at >= r.last[s.partition].end {
		r.last[s.partition] = lastRecord{at + 1, s.log.EpochAt(at)}
		r.checkElectable(s.n.w, s.partition)
		r.checkRedundancy(s)
	}
}

// tookOver checks that a new leader has all promised records. It skips a lagging node that is
// applying a superseded leader epoch.
func (r *rules) tookOver(s *replica) {
	if r.rows[s.partition].LeaderEpoch != s.row.LeaderEpoch {
		return
	}
	end := s.log.LogEnd()
	values := s.values(0, end)
	for at, value := range r.promised[s.partition] {
		if value != 0 && (id.Offset(at) >= end || values[at] != value) {
			s.n.w.failf("durability: %s leads partition %d, but lacks record %d at offset %d; its log ends at %d", s.n.name, s.partition, value, at, end)
			return
		}
	}
}

// values returns the identifiers of the records in [from, to).
func (s *replica) values(from, to id.Offset) (all []uint64) {
	s.read(from, to, func(b record.Batch) { all = append(all, uint64(b.BaseTimestamp())) })
	return all
}

// read visits the batches in [from, to). Each has one record.
func (s *replica) read(from, to id.Offset, each func(record.Batch)) {
	for from < to {
		run, err := s.log.Read(log.Fetch{Offset: from, MaxBytes: 1 << 20, UpTo: to, MinOneBatch: true})
		if err != nil || len(run) == 0 {
			panic(fmt.Sprintf("%s cannot read partition %d at %d of %d: %v", s.n.name, s.partition, from, to, err))
		}
		for len(run) > 0 {
			var b record.Batch
			if b, run, err = record.Next(run); err != nil {
				panic(err)
			}
			each(b)
			from = b.LastOffset() + 1
		}
	}
}

// checkLiveness checks that the cluster and all clients have recovered after the faults.
func (w *world) checkLiveness() {
	l := w.controllerNode()
	if l == nil {
		w.failf("no node leads the cluster %v after the last fault", recoveryPeriod)
		return
	}
	for _, n := range w.cluster {
		if _, held := n.lease.Held(n.clock()); !held {
			w.failf("%s has no lease %v after the last fault", n.name, recoveryPeriod)
		}
	}
	for _, c := range w.clients {
		if c.at == nil || w.now-c.heard > c.timeout {
			w.failf("%s has no session %v after the last fault", c.name, recoveryPeriod)
		}
		if !slices.Contains(l.view.Ephemerals(c.session), "/"+c.name) {
			w.failf("%s does not have its node %v after the last fault, but %v", c.name, recoveryPeriod, l.view.Ephemerals(c.session))
		}
	}
	read := 0
	for _, m := range w.members {
		read += len(m.owned)
	}
	for _, o := range w.oldConsumers {
		read += len(o.owned)
	}
	if read != partitions {
		if row, ok := l.view.Group(group); ok {
			w.logf("group: generation %d, consumer %v, state %v", row.Generation, row.Consumer, row.State)
			for _, m := range row.Members {
				w.logf("  member %s: %+v", m.ID, m.Consumer)
			}
		}
		for _, m := range w.members {
			w.logf("%s: id %q, epoch %d, reads %v, assigned %v, settled %v, asked %d", m.name, m.id, m.epoch, m.owned, m.assigned, m.settled, m.asked)
		}
		for _, o := range w.oldConsumers {
			w.logf("%s: id %q, reads %v, is to read %v, %d attempts", o.name, o.id, o.owned, o.want, o.attempts)
		}
		w.failf("%d of %d partitions are read by the group %v after the last fault", read, partitions, recoveryPeriod)
	}
	w.checkTransactionLiveness()
	for p := range int32(partitions) {
		row, _ := l.view.Partition(topic, p)
		if row == nil || row.Leader == id.NoBroker || !w.cluster[row.Leader].replicas[p].serving() || len(row.ISR) < replicationFactor {
			w.failf("partition %d is not served, or not by all replicas, %v after the last fault: %+v", p, recoveryPeriod, row)
		}
	}
	w.checkReaders()
}
