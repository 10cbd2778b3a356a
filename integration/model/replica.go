package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	topic             = "t"
	partitions        = 3
	replicationFactor = 3
	minISR            = 2
	lagMax            = 3 * time.Second        // replica.lag.time.max.ms
	maxFetchWait      = lease.Duration * 2 / 3 // long-poll timeout of follower fetches
	checkEvery        = lagMax / 4             // how often leaders look for followers that lag
)

// replica is an event-driven model of a replica in package partition. Both leave their decisions to
// package replication.
type replica struct {
	n         *node
	partition int32
	log       *log.Log
	row       *state.Partition // latest metadata for the current role
	hw        id.Offset
	past      lease.Following
	role      int // incremented on role changes, to invalidate earlier callbacks
	leads     *leadership
	stamp     time.Duration // of the leader's last reply
	stamped   bool
}

// leadership is a partition leader's state for one leader epoch.
type leadership struct {
	epoch      id.LeaderEpoch
	epochStart id.Offset
	right      *lease.Leading
	followers  map[id.BrokerID]*replication.Follower
	pendingISR []id.BrokerID // an ISR that was proposed
	parked     []*parked     // fetches of caught-up followers
	acks       []ack         // producers that wait, in the order of their offsets
}

// dead informs the leader lease that a broker is proven dead.
func (r *replica) dead(m lease.Member) {
	if l := r.leads; l != nil {
		if row, ok := r.n.view.Broker(m.Broker); ok && row.Epoch <= m.Epoch {
			l.right.Gone(m.Broker)
		}
	}
}

type ack struct {
	need   id.Offset
	answer func(error)
}

func (n *node) openReplicas() {
	n.replicas = nil
	for p := range int32(partitions) {
		l, _, err := log.Open(n.files, fmt.Sprintf("%s-%d", topic, p), log.Config{SegmentBytes: 4 << 10}, n.clockMs())
		if err != nil {
			panic(err)
		}
		if _, err := l.Sync(); err != nil {
			panic(err)
		}
		n.replicas = append(n.replicas, &replica{n: n, partition: p, log: l, hw: l.LogStart(), past: lease.NewFollowing(n.clock())})
	}
	n.lag = replication.NewLagClock(n.clock(), 2*checkEvery)
	n.every(checkEvery, func() {
		n.lag.Check(n.clock())
		for _, r := range n.replicas {
			r.considerISR()
			r.leaveFullDisk()
		}
	})
}

func (n *node) clockMs() int64 { return epochMs + n.w.now.Milliseconds() }

// partitionsChanged reconciles the replicas with the metadata.
func (n *node) partitionsChanged(changes []state.Change) {
	for _, c := range changes { // a broker that registered again no longer holds its old leadership
		for _, r := range n.replicas {
			if l := r.leads; l != nil && c.Kind == state.BrokerRegistered {
				l.right.Gone(c.Broker)
			}
		}
		if c.Kind == state.MarkerDue {
			n.after(n.w.between(0, 5*time.Millisecond), func() { n.replicas[c.Partition].endTransactions(c.Name) })
		}
	}
	for _, r := range n.replicas {
		row, ok := n.view.Partition(topic, r.partition)
		if ok && n.self.Epoch != 0 && slices.Contains(row.Replicas, n.self.Broker) {
			r.follow(row)
		} else if r.row != nil {
			r.end()
			r.row = nil
		}
	}
}

// follow applies partition metadata, updating the current role or starting a new one.
func (r *replica) follow(row *state.Partition) {
	switch old := r.row; {
	case old != nil && old.Epoch == row.Epoch:
	case old != nil && old.LeaderEpoch == row.LeaderEpoch && (r.leads != nil) == (row.Leader == r.n.self.Broker):
		r.row = row
		if r.leads != nil {
			r.leads.pendingISR = nil
			d := r.decide()
			d.Track()
			r.advance()
			r.considerISR()
		}
	default:
		r.row, r.stamped = row, false
		r.end()
		switch row.Leader {
		case r.n.self.Broker:
			r.lead()
		case id.NoBroker:
		default:
			//plant:cut-at-mark _, _ = r.log.TruncateTo(r.hw)
			r.fetch(r.role)
		}
	}
}

// end ends the current role and fails waiting produce and fetch requests.
func (r *replica) end() {
	r.role++
	if l := r.leads; l != nil {
		r.leads = nil
		for _, a := range l.acks {
			a.answer(errNotLeader)
		}
		for _, p := range l.parked {
			p.answer(r.notLeader())
		}
	}
}

func (r *replica) lead() {
	if r.log.LatestEpoch() >= r.row.LeaderEpoch {
		r.n.w.failf("%s is to lead partition %d at epoch %d, which its log already has", r.n.name, r.partition, r.row.LeaderEpoch)
		return
	}
	if err := r.log.BeginEpoch(r.row.LeaderEpoch); err != nil {
		panic(err)
	}
	from := lease.TakeoverFrom{Grace: r.row.GraceNeeded}
	for _, b := range r.row.Replicas {
		if b == r.n.self.Broker {
			continue
		}
		from.Others = append(from.Others, b)
		if r.n.isLive(b) {
			from.Live = append(from.Live, b)
		}
	}
	r.leads = &leadership{epoch: r.row.LeaderEpoch, epochStart: r.log.LogEnd(), right: lease.NewLeading(&r.past, from, r.n.clock()),
		followers: map[id.BrokerID]*replication.Follower{}}
	r.n.w.logf("%s leads partition %d at epoch %d from %d on, ISR %v", r.n.name, r.partition, r.row.LeaderEpoch, r.log.LogEnd(), r.row.ISR)
	d := r.decide()
	d.Track()
	r.n.w.rules.tookOver(r)
	r.sync(r.role)
	r.advance()
	r.endHanging()
	r.endTransactions(r.markersDue()...)
}

func (n *node) isLive(b id.BrokerID) bool {
	row, ok := n.view.Broker(b)
	return ok && row.Liveness == state.Live
}

// decide returns the current inputs of the leader's replication decisions.
func (r *replica) decide() replication.Leader {
	return replication.Leader{Self: r.n.self, Replicas: r.row.Replicas, ISR: r.row.ISR, Eligible: r.row.Eligible, Asked: r.leads.pendingISR, Followers: r.leads.followers,
		Start: r.log.LogStart(), End: r.log.LogEnd(), Synced: r.log.SyncedEnd(), Took: r.leads.epochStart,
		MinISR: minISR, Lag: r.n.lag.At(r.n.clock()), LagMax: replication.LagLimit(lagMax, r.n.lastSync), View: r.n.view}
}

// mayServe reports whether the leader lease allows serving consumers.
func (r *replica) mayServe() bool {
	now, d := r.n.clock(), r.decide()
	_, may := r.leads.right.MayServe(now, r.n.lease, d.Members())
	return may
}

func (r *replica) serving() bool { return r.leads != nil && r.mayServe() && r.hw >= r.leads.epochStart }

// advance raises the high watermark and completes the requests that waited for it.
func (r *replica) advance() {
	d := r.decide()
	if hw := d.HighWatermark(); hw > r.hw {
		r.hw = hw
	}
	for len(r.leads.acks) > 0 && r.leads.acks[0].need <= r.hw && d.Acknowledges() {
		a := r.leads.acks[0]
		r.leads.acks = r.leads.acks[1:]
		a.answer(nil)
	}
	r.completeFetches()
}

// considerISR proposes an ISR change if one is needed.
func (r *replica) considerISR() {
	if r.leads == nil || r.leads.pendingISR != nil {
		return
	}
	d, row := r.decide(), r.row
	isr := d.NextISR(r.hw, r.mayServe)
	waited, alone := row.GraceNeeded && r.mayServe(), d.GoesAlone(isr, r.hw, 0)
	if slices.Equal(isr, row.ISR) && !waited && !alone {
		return
	}
	c := &statepb.AlterPartition{TopicId: topicID, Partition: r.partition, Broker: int32(r.n.self.Broker), BrokerEpoch: uint64(r.n.self.Epoch),
		LeaderEpoch: int32(row.LeaderEpoch), PartitionEpoch: int32(row.Epoch), Waited: waited, Alone: alone || len(isr) >= minISR}
	for i, epoch := range d.Epochs(isr) {
		c.Isr, c.IsrEpochs = append(c.Isr, int32(isr[i])), append(c.IsrEpochs, uint64(epoch))
	}
	l := r.leads
	l.pendingISR = isr
	for _, b := range row.Replicas {
		switch was, is := slices.Contains(row.ISR, b), slices.Contains(isr, b); {
		case is && !was:
			r.n.w.fire(enlarges, r.n.number, int(b))
		case was && !is:
			r.n.w.fire(shrinks, r.n.number, int(b))
		}
	}
	r.n.propose(&statepb.Command{Body: &statepb.Command_AlterPartition{AlterPartition: c}}, func(res *statepb.Result) {
		if res != nil && res.Code != statepb.Code_OK && r.leads == l && r.row == row {
			r.n.after(200*time.Millisecond, func() { // no metadata update will clear the rejected proposal
				if r.leads == l && r.row == row {
					l.pendingISR = nil
				}
			})
		}
	})
}

var topicID = []byte("simulated topic.")

func (n *node) syncTakes() time.Duration { return n.w.between(0, 8*time.Millisecond) + n.slow.disk }

// sync makes the log durable after a while, as a disk does.
func (r *replica) sync(role int) {
	end, took := r.log.LogEnd(), r.n.syncTakes()
	r.n.after(took, func() {
		if r.log.SyncedEnd() < end {
			r.n.lastSync = took
			if _, err := r.log.Sync(); err != nil {
				panic(err)
			}
		}
		if r.role == role && r.leads != nil {
			r.advance()
		}
	})
}

// produce appends a record with acks=all.
func (r *replica) produce(b recordBatch, answer func(error)) {
	if r.leads == nil || len(r.row.ISR) < minISR || r.n.diskFull > 0 {
		answer(errNotLeader)
		return
	}
	out, err := r.log.AppendAsLeader(b.encode(), r.leads.epoch, r.n.clockMs())
	//plant:replaced-judges if err != nil { answer(err); return }
	if err != nil { // confirm leadership first: a deposed leader's producer state may be stale
		l := r.leads
		r.n.propose(&statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}}, func(res *statepb.Result) {
			if res == nil || r.leads != l {
				err = errNotLeader
			}
			answer(err)
		})
		return
	}
	r.leads.acks = append(r.leads.acks, ack{out.Last + 1, func(err error) {
		if err == nil {
			r.n.w.rules.acknowledged(r, out.Base, b.value)
		}
		answer(err)
	}})
	r.completeFetches()
	r.sync(r.role)
}

// makeTopic retries creating the topic until it exists. It waits until all brokers are live, so
// that they can be assigned replicas.
func (w *world) makeTopic() {
	l := w.controllerNode()
	if l != nil {
		if _, ok := l.view.Topic(topic); ok {
			return
		}
		c := &statepb.CreateTopic{Name: topic, TopicId: topicID}
		for p := range partitions {
			a := &statepb.Assignment{}
			for i := range replicationFactor {
				a.Replicas = append(a.Replicas, int32((p+i)%len(w.cluster)))
			}
			c.Assignments = append(c.Assignments, a)
		}
		if len(l.view.LiveBrokers()) == len(w.cluster) {
			l.proposeInTerm(&statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: c}}, func(*statepb.Result) {})
		}
	}
	w.after(200*time.Millisecond, w.makeTopic)
}
