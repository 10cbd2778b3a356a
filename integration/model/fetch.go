package main

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// fetchRequest is a follower's fetch for one partition.
type fetchRequest struct {
	replication.Position
	stamp   time.Duration
	stamped bool
	sent    time.Duration
	hw      id.Offset // the follower's high watermark
}

// fetchResponse is the leader's response. The follower echoes stamp to renew the leader's lease.
type fetchResponse struct {
	replication.Response
	stamp time.Duration
}

func (r *replica) notLeader() fetchResponse {
	res := replication.NewResponse(r.id())
	res.Code = kerr.NotLeaderForPartition.Code
	return fetchResponse{Response: res}
}

// parked is a fetch that waits at the leader for records or a new high watermark.
type parked struct {
	from   lease.Member
	ask    fetchRequest
	until  time.Duration
	answer func(fetchResponse)
}

// fetch runs the follower's fetch loop while role is current. It syncs first, because the fetch
// offset acknowledges everything below it.
func (r *replica) fetch(role int) {
	if r.role != role {
		return
	}
	sync := r.log.Sync
	//plant:follower-unsynced sync = func() (id.Offset, error) { return r.log.LogEnd(), nil }
	offset, err := sync() // also covers appends from an earlier leadership
	if err != nil {
		panic(err)
	}
	self, leader := r.n.self, r.n.w.cluster[r.row.Leader]
	pos := replication.Position{Key: r.id(), Epoch: r.row.LeaderEpoch, Offset: offset, LastEpoch: r.log.EpochAt(offset - 1), LogStart: r.log.LogStart()}
	pos.Limit(1<<10, replication.Health{DiskFull: r.n.diskFull > 0})
	a := fetchRequest{pos, r.stamp, r.stamped, r.n.clock(), r.hw}
	if r.stamped {
		r.past.Sent(r.row.Leader, a.sent)
	}
	answered := false
	r.n.ask(&leader.machine, func(answer func(func())) {
		leader.replicas[r.partition].handleFetch(self, a, func(x fetchResponse) {
			answer(func() {
				if answered || r.role != role {
					return
				}
				answered = true
				if !r.applyFetch(pos, &x.Response) {
					r.n.after(r.n.w.between(10*time.Millisecond, 250*time.Millisecond), func() { r.fetch(role) })
					return
				}
				r.stamp, r.stamped = x.stamp, true
				r.n.after(r.n.syncTakes(), func() { r.fetch(role) })
			})
		})
	})
	r.n.after(2*maxFetchWait, func() { // the connection is lost
		if !answered {
			answered = true
			r.fetch(role)
		}
	})
}

// applyFetch handles a fetch response as package replication decides. It returns false if the
// follower should back off.
func (r *replica) applyFetch(pos replication.Position, res *replication.Response) bool {
	d := replication.DecideFetch(replication.FollowerLog{Start: r.log.LogStart(), End: r.log.LogEnd(), FetchOffset: pos.Offset,
		EpochEnd: replication.EpochEnd(r.log.EndOffsetForEpoch(res.Diverging.Epoch)), ReplacedBy: r.log.ReplacedBy(), Electable: r.row.HasCommitted(r.n.self.Broker)}, res)
	var err error
	switch d.Action {
	case replication.Retry:
		return false
	case replication.Truncate:
		if d.Offset < r.hw {
			r.n.w.failf("%s truncates partition %d to %d, below its high watermark %d", r.n.name, r.partition, d.Offset, r.hw)
		}
		_, err = r.log.TruncateTo(d.Offset)
	case replication.Append, replication.NoRecords:
		if d.Action == replication.Append && r.n.diskFull == 0 {
			_, err = r.log.AppendAsFollower(slices.Clone(res.Records), r.n.clockMs())
		}
		r.hw, _ = res.Committed(r.hw, r.log.LogEnd())
	default: // only retention, compaction or lost metadata justify the others
		r.n.w.failf("%s discards its log of partition %d: %+v", r.n.name, r.partition, d)
	}
	if err != nil {
		panic(err)
	}
	return true
}

// handleFetch records a follower's position and parks its fetch until there is something to return.
func (r *replica) handleFetch(from lease.Member, a fetchRequest, answer func(fetchResponse)) {
	l := r.leads
	//plant:older-epoch if l != nil { a.Epoch = max(a.Epoch, l.epoch) }
	if l == nil || l.epoch != a.Epoch || l.followers[from.Broker] == nil {
		answer(r.notLeader())
		return
	}
	f, now := l.followers[from.Broker], r.n.clock()
	if !f.Newer(from.Epoch, a.sent) {
		return
	}
	f.Describe(&a.Position)
	l.right.Fetched(from, a.stamp, a.stamped, now)
	if !r.diverges(a) && a.Offset <= r.log.LogEnd() {
		d := r.decide()
		d.Fetched(from, a.Offset)
		r.advance()
		r.considerISR()
	}
	p := &parked{from, a, r.n.w.now + maxFetchWait, answer}
	l.parked = append(l.parked, p)
	r.completeFetches()
	r.n.after(maxFetchWait, func() {
		if r.leads == l {
			r.completeFetches()
		}
	})
}

func (r *replica) diverges(a fetchRequest) bool {
	return replication.Parts(a.LastEpoch, a.Offset, replication.EpochEnd(r.log.EndOffsetForEpoch(a.LastEpoch)))
}

// completeFetches responds to the parked fetches that have new data or have timed out.
func (r *replica) completeFetches() {
	l := r.leads
	l.parked = slices.DeleteFunc(l.parked, func(p *parked) bool {
		x := fetchResponse{replication.NewResponse(r.id()), r.n.clock()}
		x.LogStart = r.log.LogStart()
		if r.hw >= l.epochStart { // until then, a new leader's high watermark may be stale
			x.HighWatermark = r.hw
		}
		switch end := r.log.EndOffsetForEpoch(p.ask.LastEpoch); {
		case r.diverges(p.ask):
			if end.Epoch < 0 {
				end = log.EpochEnd{Epoch: r.log.LatestEpoch(), End: r.log.LogEnd()}
			}
			x.Diverging = replication.EpochEnd(end)
		case p.ask.Offset < r.log.LogEnd() && p.ask.MaxBytes > 0:
			var err error
			if x.Records, err = r.log.Read(log.Fetch{Offset: p.ask.Offset, MaxBytes: int(p.ask.MaxBytes), UpTo: log.All, MinOneBatch: true}); err != nil {
				panic(err)
			}
		case p.ask.Offset > r.log.LogEnd():
			r.n.w.failf("a follower of partition %d is at offset %d and its leader %s at %d, but no diverging epoch was found", r.partition, p.ask.Offset, r.n.name, r.log.LogEnd())
		case min(x.HighWatermark, p.ask.Offset) > p.ask.hw:
		case r.n.w.now < p.until:
			return false
		case p.ask.MaxBytes > 0:
			d := r.decide()
			d.Parked(p.from, p.ask.sent)
		}
		p.answer(x)
		return true
	})
}
