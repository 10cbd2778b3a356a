package state

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// When the log's tail is permanently lost, clients and replica logs still hold the epochs and IDs
// that it issued, so a recovered state skips ahead of them, by at least leap.
//
// The same backup may be restored repeatedly, on nodes that know nothing of earlier recoveries. The
// wall clock separates them: each counter restarts at no less than the seconds since 2026 (scaled
// by counterShift for fast counters), and none grows faster than that. If the clock is behind,
// counters jump from their highest known values.
const (
	leap         = 8192 // minimum jump of epochs and terms
	counterShift = 20   // indexes and IDs grow by less than 1<<counterShift per second

	IndexLeap = leap << counterShift // minimum jump of the log index, and so of broker epochs
)

var counterEpoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// counterBase is the point from which a recovered state's counters continue, in seconds.
type counterBase int64

// newCounterBase returns a base beyond any recovery implied by the known index or the time.
func newCounterBase(known id.Index, now time.Time) counterBase {
	seconds := now.Unix() - counterEpoch.Unix()
	// A clock that is decades ahead must not use the epochs up.
	return counterBase(max(int64(known>>counterShift)+leap+1, min(seconds, math.MaxInt32/2)))
}

// epoch returns the value at which an epoch continues, whose last known one is old.
func (f counterBase) epoch(old int32) int32 { return max(old+leap, int32(f)) }

// number is epoch for the fast counters: log indexes, producer IDs and session IDs.
func (f counterBase) number(old int64) int64 {
	return max(old+leap<<counterShift, int64(f)<<counterShift)
}

// Recoveries lists the log indexes at which a state resumed after metadata loss, oldest first.
type Recoveries []id.Index

// Recoveries returns the recoveries recorded since RecoveriesLevel.
func (v *View) Recoveries() Recoveries { return v.meta.Recoveries }

// Overtaken reports whether by has a later recovery and lacks r's last one.
func (r Recoveries) Overtaken(by Recoveries) bool {
	return len(r) > 0 && len(by) > 0 && slices.Max(by) > slices.Max(r) && !slices.Contains(by, slices.Max(r))
}

// Rivals reports whether two recovery histories have diverged.
func (r Recoveries) Rivals(other Recoveries) bool { return r.Overtaken(other) || other.Overtaken(r) }

// Leapt reports whether metadata was lost between two leader epochs of a partition. Half a leap
// shows it: elections after the last backup may have raised the first epoch.
func Leapt(from, to id.LeaderEpoch) bool { return to-from >= leap/2 }

// Awaited reports whether a broker has not registered since metadata was lost. Its disk may have what no other
// has, until an operator unregisters it. A broker epoch follows the log index of its registration, so one that
// is a whole leap behind predates the loss.
func (v *View) Awaited(b id.BrokerID) bool {
	row, ok := v.Broker(b)
	return ok && row.Liveness != Unregistered && v.index >= id.Index(row.Epoch)+IndexLeap
}

// Away reports whether a broker does not run, and is expected back with its disk.
func (v *View) Away(b id.BrokerID) bool {
	row, ok := v.Broker(b)
	return ok && row.Liveness != Live && row.Liveness != Unregistered
}

// Outdated must precede Resume if the cluster ran on after this state, as with a backup. Pending
// markers were then probably written, and a second commit marker would commit a later transaction
// of the same producer epoch. They are therefore turned into aborts.
func (s *State) Outdated() {
	s.transactionsOwner.abortOutdated(s.view)
	s.view = s.freeze()
}

// Resume prepares the state for use after later entries were lost. after and term are the highest
// index and term known to have been used. All brokers must register again. ISRs keep their last
// known members, and the first leaders compare logs.
func (s *State) Resume(after id.Index, term id.Term, now time.Time) *Snapshot {
	next := newCounterBase(max(s.index, after), now)
	// Two nodes may be recovered in the same second. Raft would take their states for the same if
	// both had one index and term.
	apart := id.Index(now.Nanosecond() % (1 << counterShift / 2))
	s.index, s.term, s.changes = id.Index(next.number(0))+apart, max(max(s.term, term)+leap, id.Term(next)), nil
	zx := s.zxid()
	s.clusterOwner.recordRecovery()
	s.transactionsOwner.raiseNextProducer(next.number(s.meta.NextProducer))
	s.znodesOwner.raiseNextSession(next.number(s.meta.NextSession))
	s.clusterOwner.raiseControllerEpoch(next.epoch(s.meta.ControllerEpoch))
	s.backupOwner.resumeBackup(s.view)
	clear(s.sequences)
	s.brokersOwner.resumeBrokers(s.view)
	s.topicsOwner.resumePartitions(next, zx)
	s.configsOwner.pauseRetention()
	s.groupsOwner.resumeGroups(s.view, next)
	s.transactionsOwner.resumeTransactions(s.view)
	// A session may have lost an acknowledged lock or claim, so its client must start a new one.
	s.view.Sessions(func(old *Session) bool {
		s.znodesOwner.closeSession(&statepb.CloseSession{Session: int64(old.ID), AttachEpoch: old.AttachEpoch}, false)
		return true
	})
	s.changes = nil
	s.view = s.freeze()
	return s.Snapshot()
}

// RetentionPaused is the cluster-wide setting that stops retention, compaction and the expiry of
// deleted topics. Resume sets it, because outdated settings could delete the only copy of records.
const RetentionPaused = setting.RetentionPausedKey

// RetentionPaused reports the setting of that name.
func (v *View) RetentionPaused() bool { return v.retentionPaused() }

func (t *tables) retentionPaused() bool {
	text, _ := t.brokerSettings(id.NoBroker).Get(RetentionPaused)
	return strings.EqualFold(strings.TrimSpace(text), "true")
}
