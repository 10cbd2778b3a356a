// Package lease implements the lease rules that keep a deposed leader from serving
// (docs/dev/design/leases.md). Lease is a broker's lease, renewed by heartbeats (reports). Book is the
// Raft leader's record of those leases, and Proofs and Voting keep it valid across terms and
// membership changes. Leading and Following cover partition leaders, Session covers ZooKeeper
// sessions, and Read covers the Raft leader's reads of the metadata.
//
// Every time is a reading of the local CLOCK_BOOTTIME (clock.Clock.Boot), which includes suspend.
// Times from different machines are never compared. Clock rates may differ by one percent, so a
// successor always waits longer than the lease lasts.
//
// The types use no clocks, locks or goroutines; callers serialize access. A model test drives this
// code through pauses, network partitions and restarts.
//
// A vote in a heartbeat is the sender's confirmation that it is still in the Raft leader's term. A
// hold suspends a broker's lease grants while a command that deposes it is in flight. A stamp is
// the send time of a fetch response; the follower echoes it in its next fetch to extend the
// partition leader's lease. Grace is a new partition leader's wait for its predecessor's lease to
// expire. Comments that start with "plant:" define deliberate bugs for integration/plants.
package lease

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

const (
	// Duration is the length of a lease. A broker lease counts from the sending of an acknowledged
	// heartbeat, and a partition leader's from the sending of the response that a fetch
	// acknowledges.
	Duration = 1500 * time.Millisecond
	// ReportEvery is the broker heartbeat interval.
	ReportEvery = 200 * time.Millisecond
	// FenceAfter is the time without heartbeats after which the Raft leader treats a lease as
	// expired.
	FenceAfter = 2 * time.Second
	// Settle is the minimum wait before a Raft leader that was elected or paused fences a silent
	// broker: two heartbeats and a margin.
	Settle = 500 * time.Millisecond
	// TakeOver is how long a new partition leader waits after the last reply from an older one.
	TakeOver = Duration + 50*time.Millisecond
)

// Lease is a broker's own lease. The zero value holds nothing.
type Lease struct {
	granted bool
	sent    time.Duration
}

// Answered records a lease granted for the heartbeat sent at sent. Responses may be out of order.
func (l *Lease) Answered(sent time.Duration) {
	if !l.granted || sent > l.sent {
		l.granted, l.sent = true, sent
	}
}

// Held reports whether the lease lasts at now, and until when.
func (l Lease) Held(now time.Duration) (until time.Duration, held bool) {
	until = l.sent + Duration
	return until, l.granted && now < until
}

// Votes reports whether the next heartbeat may confirm the term (see Carried), which requires that
// the previous one, sent at last, was acknowledged. Confirming a frozen leader's term would make
// its successor wait for leases that were never granted.
func (l Lease) Votes(last time.Duration) bool { return l.granted && l.sent == last }

// LastSent returns when the latest acknowledged heartbeat was sent, or false if there is none.
func (l Lease) LastSent() (time.Duration, bool) { return l.sent, l.granted }

// Proofs records when a voter confirmed terms, in leadership checks or heartbeats (see Carried). It
// is not persisted, so a process assumes that it confirmed an older term just before starting.
type Proofs struct {
	since time.Duration // start of the process
	term  id.Term       // last confirmed
	at    time.Duration // when term was last confirmed
	older time.Duration // when a term before that was last confirmed; 0: not since the start
}

// NewProofs returns the record for a process that starts at now.
func NewProofs(now time.Duration) Proofs { return Proofs{since: now} }

// Confirm records a confirmation of term, and returns the time since an older term was confirmed.
// The caller must check the voter's term before and after the call, and discard the confirmation if
// it changed. A valid confirmation is thus recorded before any of a later term.
func (p *Proofs) Confirm(term id.Term, now time.Duration) (sinceOlder time.Duration) {
	if term > p.term {
		if p.term != 0 {
			p.older = p.at
		}
		p.term = term
	}
	p.at = max(p.at, now)
	return max(now-max(p.older, p.since), 0)
}

// Carried reports whether the term confirmation in a heartbeat, plus the leader's own, proves
// leadership without a round trip. voted is the term that the sender confirmed after its lease
// began to count, or 0, and leads is the leader's term.
//
// With up to three voters, sender and leader are a quorum. Both were in the term when the sender
// confirmed it, so no later term had a leader, and every later leader learns the lease's age from
// one of them.
func Carried[T comparable](voted, leads id.Term, sender, leader T, voters []T) bool {
	return voted != 0 && voted == leads && sender != leader && len(voters) <= 3 &&
		slices.Contains(voters, sender) && slices.Contains(voters, leader)
}

// Voting spaces out voter changes within a term. Quorums intersect across one change but not across
// two, so a new leader could miss leases confirmed by an older quorum. Those leases must expire
// before the next change.
type Voting struct {
	changed time.Duration
	free    bool // no lease rests on another quorum
}

// NewVoting starts a term, assuming that the previous leader has just changed the voters. A sole
// voter need not wait, since it is in every quorum before and after.
func NewVoting(now time.Duration, voters int) Voting { return Voting{changed: now, free: voters == 1} }

// MayChange reports whether one voter may be added or removed at now.
func (v Voting) MayChange(now time.Duration) bool { return v.free || now-v.changed >= FenceAfter }

// Changed records a voter change.
func (v *Voting) Changed(now time.Duration) { *v = Voting{changed: now} }

// Book is the Raft leader's record of broker leases during one term.
//
// It decides when a broker may be granted a lease (MayGrant), and when a silent one is fenced (SilentAt). A
// broker is not fenced for silence before its lease has expired, even if an earlier Raft leader granted it.
type Book struct {
	// SessionTimeout replaces FenceAfter if it is longer.
	SessionTimeout time.Duration
	// Predecessor is the controller of the previous term, or id.NoBroker. See SilentAt.
	Predecessor id.BrokerID

	began   time.Duration // the start of the term
	started time.Duration // since when this leader can receive heartbeats
	floor   time.Duration // no lease of an earlier leader comes from a report sent after this
	barrier id.Index      // a broker that has not applied this may not know elections of earlier terms
	entries map[id.BrokerID]*entry
}

type entry struct {
	heard   time.Duration // last heartbeat; 0 if none in this term
	applied id.Index
	need    id.Index // no lease before the broker has applied this
	holds   int      // commands under way that take leadership from the broker
}

// NewBook starts a term's record. now is when the leader began accepting heartbeats. youngest is
// the age of the latest confirmation of an earlier term within a quorum that includes this node, as
// of each voter's response. barrier is the term's first index.
func NewBook(now, youngest time.Duration, barrier id.Index) *Book {
	//plant:former-leases youngest = FenceAfter
	return &Book{
		Predecessor: id.NoBroker, began: now, started: now, floor: now - youngest, barrier: barrier,
		entries: map[id.BrokerID]*entry{},
	}
}

// entry returns a broker's record, and creates it if there is none.
func (b *Book) entry(broker id.BrokerID) *entry {
	e := b.entries[broker]
	if e == nil {
		e = &entry{need: b.barrier}
		b.entries[broker] = e
	}
	return e
}

// Heard records a heartbeat from a broker's current epoch. applied is the metadata index that the
// broker's partitions have acted on.
func (b *Book) Heard(broker id.BrokerID, applied id.Index, now time.Duration) {
	e := b.entry(broker)
	e.heard, e.applied = max(e.heard, now), max(e.applied, applied)
}

// MayGrant reports whether a heartbeat response may grant a lease: the broker must have applied
// every election that deposed it, and none may be pending. The caller must have confirmed its
// leadership since the heartbeat arrived.
func (b *Book) MayGrant(broker id.BrokerID, applied id.Index) bool {
	e := b.entry(broker)
	//plant:lease-replaced return e.holds == 0
	return e.holds == 0 && applied >= e.need
}

// Hold suspends lease grants before a command that deposes or fences the broker is proposed. Call
// done with the command's index, or with 0 if it will certainly never be applied.
func (b *Book) Hold(broker id.BrokerID) (done func(applied id.Index)) {
	e := b.entry(broker)
	e.holds++
	ended := false
	return func(applied id.Index) {
		if ended {
			return
		}
		ended = true
		e.holds--
		e.need = max(e.need, applied)
	}
}

// Need stops leases of a broker until it has applied an index: an entry there took leadership from it.
func (b *Book) Need(broker id.BrokerID, index id.Index) {
	e := b.entry(broker)
	e.need = max(e.need, index)
}

// SilentAt returns when a broker that sends no further heartbeat is to be fenced.
//
// A broker needs time to find a new controller, so it has a whole timeout from the start of the
// term. The exception is the predecessor, whose silence has probably caused the election. It is
// fenced as soon as that is safe.
//
// That wait adds at most FenceAfter to a broker's silence. Otherwise a long session timeout would
// prolong the loss of a quorum, for the partitions of a node that has not returned.
func (b *Book) SilentAt(broker id.BrokerID) time.Duration {
	//plant:hasty-term condition true
	if broker == b.Predecessor {
		return b.ExpiredAt(broker)
	}
	expired := b.ExpiredAt(broker)
	wholeTimeout := b.began + b.timeout()
	return max(expired, min(wholeTimeout, expired+FenceAfter))
}

// ExpiredAt returns the earliest time at which a broker that sends no further heartbeat could safely
// be fenced.
func (b *Book) ExpiredAt(broker id.BrokerID) time.Duration {
	return max(b.HeardFrom(broker)+b.timeout(), b.started+Settle)
}

func (b *Book) timeout() time.Duration { return max(FenceAfter, b.SessionTimeout) }

// Silent reports whether the time of SilentAt has come.
func (b *Book) Silent(broker id.BrokerID, now time.Duration) bool { return now >= b.SilentAt(broker) }

// Applied returns the highest index that a broker reported in this term; false when it has not reported.
func (b *Book) Applied(broker id.BrokerID) (id.Index, bool) {
	e := b.entries[broker]
	if e == nil || e.heard == 0 {
		return 0, false
	}
	return e.applied, true
}

// Registered records a broker's registration, which counts as a heartbeat with applied index 0.
func (b *Book) Registered(broker id.BrokerID, now time.Duration) {
	e := b.entry(broker)
	e.heard, e.applied = max(e.heard, now), 0
}

// HeardFrom returns the time of a broker's last heartbeat in this term or, if there is none, the
// latest time from which an earlier leader's lease can count.
func (b *Book) HeardFrom(broker id.BrokerID) time.Duration {
	if e := b.entries[broker]; e != nil && e.heard > 0 {
		return e.heard
	}
	return b.floor
}

// Restart gives all brokers Settle to send a heartbeat, after this leader was paused until now.
func (b *Book) Restart(now time.Duration) { b.started = max(b.started, now) }
