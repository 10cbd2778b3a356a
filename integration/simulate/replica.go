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
	topic      = "t"
	partitions = 3
	copies     = 3
	minISR     = 2
	lagMax     = 3 * time.Second        // replica.lag.time.max.ms
	parkMost   = lease.Duration * 2 / 3 // how long a follower's fetch waits for news
	checkEvery = lagMax / 4             // how often leaders look for followers that lag
)

// replica is a broker's copy of a partition. Where package partition has goroutines and locks, this has events; both decide by package
// replication.
type replica struct {
	n         *node
	partition int32
	log       *log.Log
	row       *state.Partition // newest that the role is of
	hw        id.Offset
	past      lease.Following
	role      int // counts them: what an earlier one waited for is void
	leads     *leadership
	stamp     time.Duration // of the leader's last reply
	stamped   bool
}

// leadership is what only a leader has.
type leadership struct {
	epoch     id.LeaderEpoch
	took      id.Offset
	right     *lease.Leading
	followers map[id.BrokerID]*replication.Follower
	asked     []id.BrokerID // an ISR that was proposed
	parked    []*parked     // fetches of followers that have all
	acks      []ack         // producers that wait, in the order of their offsets
}

// dead takes in proof that a broker is.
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
		}
	})
}

func (n *node) clockMs() int64 { return epochMs + n.w.now.Milliseconds() }

// partitionsChanged has the replicas follow the metadata.
func (n *node) partitionsChanged(changes []state.Change) {
	for _, c := range changes { // who is proven dead, or has begun anew, leads no more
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

// follow takes over a row: a new role, or news of the present one.
func (r *replica) follow(row *state.Partition) {
	switch old := r.row; {
	case old != nil && old.Epoch == row.Epoch:
	case old != nil && old.LeaderEpoch == row.LeaderEpoch && (r.leads != nil) == (row.Leader == r.n.self.Broker):
		r.row = row
		if r.leads != nil {
			r.leads.asked = nil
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

// end ends a role.
func (r *replica) end() {
	r.role++
	if l := r.leads; l != nil {
		r.leads = nil
		for _, a := range l.acks {
			a.answer(errNotLeader)
		}
		for _, p := range l.parked {
			p.answer(news{refused: true})
		}
	}
}

func (r *replica) lead() {
	if r.log.LatestEpoch() >= r.row.LeaderEpoch {
		r.n.w.breaks("%s is to lead partition %d at epoch %d, which its log already has", r.n.name, r.partition, r.row.LeaderEpoch)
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
		if r.n.lives(b) {
			from.Live = append(from.Live, b)
		}
	}
	r.leads = &leadership{epoch: r.row.LeaderEpoch, took: r.log.LogEnd(), right: lease.NewLeading(&r.past, from, r.n.clock()),
		followers: map[id.BrokerID]*replication.Follower{}}
	r.n.w.say("%s leads partition %d at epoch %d from %d on, ISR %v", r.n.name, r.partition, r.row.LeaderEpoch, r.log.LogEnd(), r.row.ISR)
	d := r.decide()
	d.Track()
	r.n.w.rules.tookOver(r)
	r.sync(r.role)
	r.advance()
	r.endHanging()
	r.endTransactions(r.owed()...)
}

func (n *node) lives(b id.BrokerID) bool {
	row, ok := n.view.Broker(b)
	return ok && row.Liveness == state.Live
}

// decide is what a leader decides on now.
func (r *replica) decide() replication.Leader {
	return replication.Leader{Self: r.n.self, Replicas: r.row.Replicas, ISR: r.row.ISR, Eligible: r.row.Eligible, Asked: r.leads.asked, Followers: r.leads.followers,
		Start: r.log.LogStart(), End: r.log.LogEnd(), Synced: r.log.SyncedEnd(), Took: r.leads.took,
		MinISR: minISR, Lag: r.n.lag.At(r.n.clock()), LagMax: lagMax, View: r.n.view}
}

// mayServe is the right to answer consumers.
func (r *replica) mayServe() bool {
	now, d := r.n.clock(), r.decide()
	_, may := r.leads.right.MayServe(now, r.n.lease, d.Members())
	return may
}

func (r *replica) serving() bool { return r.leads != nil && r.mayServe() && r.hw >= r.leads.took }

// advance raises the high watermark, and answers whom that concerns.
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
	r.tellFollowers()
}

// considerISR proposes another ISR, if there is to be one.
func (r *replica) considerISR() {
	if r.leads == nil || r.leads.asked != nil {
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
	l.asked = isr
	for _, b := range row.Replicas {
		switch was, is := slices.Contains(row.ISR, b), slices.Contains(isr, b); {
		case is && !was:
			r.n.w.happens(enlarges, r.n.number, int(b))
		case was && !is:
			r.n.w.happens(shrinks, r.n.number, int(b))
		}
	}
	r.n.propose(&statepb.Command{Body: &statepb.Command_AlterPartition{AlterPartition: c}}, func(res *statepb.Result) {
		if res != nil && res.Code != statepb.Code_OK && r.leads == l && r.row == row {
			r.n.after(200*time.Millisecond, func() { // nobody else changes it
				if r.leads == l && r.row == row {
					l.asked = nil
				}
			})
		}
	})
}

var topicID = []byte("simulated topic.")

func (n *node) syncTakes() time.Duration { return n.w.between(0, 8*time.Millisecond) + n.slow.disk }

// sync makes the log durable after a while, as a disk does.
func (r *replica) sync(role int) {
	end := r.log.LogEnd()
	r.n.after(r.n.syncTakes(), func() {
		if r.log.SyncedEnd() < end {
			if _, err := r.log.Sync(); err != nil {
				panic(err)
			}
		}
		if r.role == role && r.leads != nil {
			r.advance()
		}
	})
}

// ---- replication ----

// ask is what a follower says and wants.
type ask struct {
	epoch   id.LeaderEpoch
	offset  id.Offset
	last    id.LeaderEpoch // of the record before
	start   id.Offset
	stamp   time.Duration
	stamped bool
	sent    time.Duration
	hw      id.Offset // that it knows
}

// news is what a leader answers.
type news struct {
	refused bool
	stamp   time.Duration
	records []byte
	parted  *log.EpochEnd
	hw      id.Offset // -1: not known yet
}

// parked is a fetch that waits for news.
type parked struct {
	from   lease.Member
	ask    ask
	until  time.Duration
	answer func(news)
}

// fetch pulls from the leader, again and again: what it asks for says what is on disk here.
func (r *replica) fetch(role int) {
	if r.role != role {
		return
	}
	sync := r.log.Sync
	//plant:follower-unsynced sync = func() (id.Offset, error) { return r.log.LogEnd(), nil }
	offset, err := sync() // it may have led, and appended
	if err != nil {
		panic(err)
	}
	self, leader := r.n.self, r.n.w.cluster[r.row.Leader]
	a := ask{r.row.LeaderEpoch, offset, r.log.EpochAt(offset - 1), r.log.LogStart(), r.stamp, r.stamped, r.n.clock(), r.hw}
	if r.stamped {
		r.past.Sent(r.row.Leader, a.sent)
	}
	answered := false
	r.n.ask(&leader.machine, func(answer func(func())) {
		leader.replicas[r.partition].fetched(self, a, func(x news) {
			answer(func() {
				if answered || r.role != role {
					return
				}
				answered = true
				if x.refused {
					r.n.after(r.n.w.between(10*time.Millisecond, 250*time.Millisecond), func() { r.fetch(role) })
					return
				}
				r.stamp, r.stamped = x.stamp, true
				r.takeIn(x)
				r.n.after(r.n.syncTakes(), func() { r.fetch(role) })
			})
		})
	})
	r.n.after(2*parkMost, func() { // the connection is lost
		if !answered {
			answered = true
			r.fetch(role)
		}
	})
}

// takeIn appends what came, or cuts what the leader does not have.
func (r *replica) takeIn(x news) {
	if x.parted != nil {
		to := replication.CutAt(replication.EpochEnd(*x.parted), replication.EpochEnd(r.log.EndOffsetForEpoch(x.parted.Epoch)), r.log.LogEnd())
		if to < r.hw {
			r.n.w.breaks("%s cuts partition %d to %d, below its high watermark %d", r.n.name, r.partition, to, r.hw)
		}
		if _, err := r.log.TruncateTo(to); err != nil {
			panic(err)
		}
		return
	}
	if len(x.records) > 0 {
		if _, err := r.log.AppendAsFollower(slices.Clone(x.records), r.n.clockMs()); err != nil {
			panic(err)
		}
	}
	r.hw = max(r.hw, min(x.hw, r.log.LogEnd()))
}

// fetched takes in what a follower says, and answers when there is something new for it.
func (r *replica) fetched(from lease.Member, a ask, answer func(news)) {
	l := r.leads
	//plant:older-epoch if l != nil { a.epoch = max(a.epoch, l.epoch) }
	if l == nil || l.epoch != a.epoch || l.followers[from.Broker] == nil {
		answer(news{refused: true})
		return
	}
	f, now := l.followers[from.Broker], r.n.clock()
	if !f.Newer(from.Epoch, a.sent) {
		return
	}
	f.Start = a.start
	l.right.Fetched(from, a.stamp, a.stamped, now)
	if !r.parts(a) && a.offset <= r.log.LogEnd() {
		d := r.decide()
		d.Fetched(from, a.offset)
		r.advance()
		r.considerISR()
	}
	p := &parked{from, a, r.n.w.now + parkMost, answer}
	l.parked = append(l.parked, p)
	r.tellFollowers()
	r.n.after(parkMost, func() {
		if r.leads == l {
			r.tellFollowers()
		}
	})
}

func (r *replica) parts(a ask) bool {
	return replication.Parts(a.last, a.offset, replication.EpochEnd(r.log.EndOffsetForEpoch(a.last)))
}

// tellFollowers answers the fetches for which there is news, or whose time is over.
func (r *replica) tellFollowers() {
	l := r.leads
	l.parked = slices.DeleteFunc(l.parked, func(p *parked) bool {
		x := news{stamp: r.n.clock(), hw: -1}
		if r.hw >= l.took { // before, it does not say what is committed
			x.hw = r.hw
		}
		switch end := r.log.EndOffsetForEpoch(p.ask.last); {
		case r.parts(p.ask):
			if end.Epoch < 0 {
				end = log.EpochEnd{Epoch: r.log.LatestEpoch(), End: r.log.LogEnd()}
			}
			x.parted = &end
		case p.ask.offset < r.log.LogEnd():
			var err error
			if x.records, err = r.log.Read(log.Fetch{Offset: p.ask.offset, MaxBytes: 1 << 10, UpTo: log.All, MinOneBatch: true}); err != nil {
				panic(err)
			}
		case p.ask.offset > r.log.LogEnd():
			r.n.w.breaks("a follower of partition %d has %d records, its leader %s %d, and nothing tells where they part", r.partition, p.ask.offset, r.n.name, r.log.LogEnd())
		case x.hw > p.ask.hw:
		case r.n.w.now < p.until:
			return false
		default:
			d := r.decide()
			d.Parked(p.from, p.ask.sent)
		}
		p.answer(x)
		return true
	})
}

// produce appends a record with acks=all.
func (r *replica) produce(b recordBatch, answer func(error)) {
	if r.leads == nil || len(r.row.ISR) < minISR {
		answer(errNotLeader)
		return
	}
	out, err := r.log.AppendAsLeader(b.encode(), r.leads.epoch, r.n.clockMs())
	//plant:replaced-judges if err != nil { answer(err); return }
	if err != nil { // a verdict over a producer, which only a leader gives that surely is one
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
	r.tellFollowers()
	r.sync(r.role)
}

// makeTopic asks for the topic until it is there. All brokers must be, to be given replicas.
func (w *world) makeTopic() {
	l := w.leads()
	if l != nil {
		if _, ok := l.view.Topic(topic); ok {
			return
		}
		c := &statepb.CreateTopic{Name: topic, TopicId: topicID}
		for p := range partitions {
			a := &statepb.Assignment{}
			for i := range copies {
				a.Replicas = append(a.Replicas, int32((p+i)%len(w.cluster)))
			}
			c.Assignments = append(c.Assignments, a)
		}
		if len(l.view.LiveBrokers()) == len(w.cluster) {
			l.decree(&statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: c}}, func(*statepb.Result) {})
		}
	}
	w.after(200*time.Millisecond, w.makeTopic)
}
