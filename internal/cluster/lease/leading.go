package lease

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A partition leader may serve once its predecessors' leases have expired, and for as long as it has a lease
// itself. Following and NewLeading decide the first condition, and Fetched and Held the second. Duration is
// the length of a lease, and TakeOver is Duration plus a margin for clock drift.

// Member is an ISR member, with its broker epoch according to the leader's metadata.
type Member struct {
	Broker id.BrokerID
	Epoch  id.BrokerEpoch
}

// Following records, for the life of the process, when a replica last extended each leader's lease.
type Following struct {
	since   time.Duration
	replied map[id.BrokerID]time.Duration
}

// NewFollowing returns the record for a process whose port was accepting connections by since.
func NewFollowing(since time.Duration) Following { return Following{since: since} }

// Sent must be called before sending a fetch that echoes a leader's timestamp. received is when the
// response with that timestamp arrived. Fetches without a timestamp extend no lease.
func (f *Following) Sent(leader id.BrokerID, received time.Duration) {
	if f.replied == nil {
		f.replied = map[id.BrokerID]time.Duration{}
	}
	f.replied[leader] = max(f.replied[leader], received)
}

// TakeoverFrom describes the possible predecessors of a newly elected leader.
type TakeoverFrom struct {
	// Grace means that an earlier leader may still be serving (state.Partition.GraceNeeded).
	Grace bool
	// Others are the partition's other replicas.
	Others []id.BrokerID
	// Live lists the Others that were not fenced at the election. After a planned move, the old
	// leader's broker lease may have been renewed until now.
	Live []id.BrokerID
}

// Leading is a partition leader's lease for one leader epoch. It guards responses to consumers,
// high watermark advances and ISR expansions. Read the data first and check the lease just before
// responding: the data was then valid at some moment during the request.
type Leading struct {
	waits    map[id.BrokerID]time.Duration // until when each earlier leader may be serving
	fetchers map[id.BrokerID]*fetcher
}

// fetcher is the latest stamp that a follower has echoed in its newest broker epoch. stamp is valid only if
// stamped.
type fetcher struct {
	epoch   id.BrokerEpoch
	stamped bool
	stamp   time.Duration
}

// NewLeading starts a leader epoch at now.
//
// An earlier leader may serve until Duration after the last timestamp that this replica echoed.
// That timestamp came in a response, so it suffices to wait TakeOver from the response's arrival.
// An unfenced leader may also hold a broker lease granted until now. Any evidence it has that this
// replica's previous process died predates this process, and lasts no longer than a fetch.
func NewLeading(past *Following, from TakeoverFrom, now time.Duration) *Leading {
	l := &Leading{waits: map[id.BrokerID]time.Duration{}, fetchers: map[id.BrokerID]*fetcher{}}
	//plant:no-grace condition true
	if !from.Grace {
		return l
	}
	for _, b := range from.Others {
		l.waits[b] = max(past.since, past.replied[b]) + TakeOver
	}
	for _, b := range from.Live {
		l.waits[b] = max(l.waits[b], now+TakeOver)
	}
	return l
}

// Gone records that b cannot be serving an older leader epoch: its port refuses connections, it
// shut down, it registered again, or it fetches from this leader in this epoch.
func (l *Leading) Gone(b id.BrokerID) { delete(l.waits, b) }

// ServesFrom returns when all earlier leaders' leases have expired, or 0 if there are none.
func (l *Leading) ServesFrom() time.Duration {
	if len(l.waits) == 0 { // cheaper than starting an iteration, for each partition of a fetch
		return 0
	}
	var from time.Duration
	for _, t := range l.waits {
		from = max(from, t)
	}
	return from
}

// Waits returns the brokers that ServesFrom waits for, which the caller may probe.
func (l *Leading) Waits() []id.BrokerID {
	var bs []id.BrokerID
	for b := range l.waits {
		bs = append(bs, b)
	}
	slices.Sort(bs)
	return bs
}

// Fetched records a follower's fetch in this leader epoch. stamp is the leader's Boot time of the
// last response that the follower received, echoed in the fetch. stamped is false in the first
// fetch, which extends no lease.
//
// The lease counts from stamp because the fetch was certainly sent after it. Counting from arrival
// would be unsafe: a fetch can wait in a socket while either process is paused.
func (l *Leading) Fetched(m Member, stamp time.Duration, stamped bool, now time.Duration) {
	l.Gone(m.Broker)
	f := l.fetchers[m.Broker]
	switch {
	case f == nil || f.epoch < m.Epoch:
		f = &fetcher{epoch: m.Epoch}
		l.fetchers[m.Broker] = f
	case f.epoch > m.Epoch:
		return // stale broker epoch
	}
	//plant:fetch-receipt stamp, stamped = now, true
	if stamped && stamp <= now && (!f.stamped || stamp > f.stamp) {
		f.stamped, f.stamp = true, stamp
	}
}

// MayServe reports whether the leader may serve at now, and until when. It needs either the
// broker's lease or recent fetches from all others, the rest of the maximal ISR, which includes
// replicas whose addition or removal is pending.
func (l *Leading) MayServe(now time.Duration, broker Lease, others []Member) (until time.Duration, may bool) {
	if len(l.waits) > 0 && now < l.ServesFrom() {
		return 0, false
	}
	return l.Held(now, broker, others)
}

// Held is MayServe without the wait for earlier leaders, which only reads need.
func (l *Leading) Held(now time.Duration, broker Lease, others []Member) (until time.Duration, held bool) {
	until = now + Duration
	for _, m := range others {
		f := l.fetchers[m.Broker]
		switch {
		// This member has not extended the lease lately in its current broker epoch, so only the
		// broker's lease protects the leader.
		case f == nil || !f.stamped || f.epoch < m.Epoch || now >= f.stamp+Duration:
			return broker.Held(now)
		default:
			until = min(until, f.stamp+Duration)
		}
	}
	if ends, ok := broker.Held(now); ok {
		until = max(until, ends)
	}
	return until, true
}

// ReplacedAfter returns how long a partition leader must have been without a lease before it assumes
// that it was replaced. By then the controller has fenced an isolated broker. And if the controller
// itself was silent, its successor grants leases again: Raft's randomized timer starts an election
// within three heartbeat timeouts. Zero selects the shortest timeout.
func ReplacedAfter(sessionTimeout, raftHeartbeatTimeout time.Duration) time.Duration {
	return max(IsolatedAfter(sessionTimeout, raftHeartbeatTimeout), 3*raftHeartbeatTimeout-Duration)
}

// IsolatedAfter is ReplacedAfter for a broker that finds no other node without a lease. The fault is then
// probably its own, so it does not wait for the election of another controller.
func IsolatedAfter(sessionTimeout, raftHeartbeatTimeout time.Duration) time.Duration {
	fenced := max(sessionTimeout, FenceAfter) + Settle
	return max(fenced, raftHeartbeatTimeout) - Duration
}

// ReconnectAfter returns how long heartbeats may go without a response before they use a new connection:
// two thirds of the session timeout, as in ZooKeeper's client. It is 0, meaning never, for the
// shortest timeout, which leaves no time for that.
func ReconnectAfter(sessionTimeout time.Duration) time.Duration {
	if sessionTimeout <= FenceAfter {
		return 0
	}
	return sessionTimeout * 2 / 3
}
