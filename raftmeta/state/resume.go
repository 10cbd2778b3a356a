package state

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// After the last entries of the log were lost for good, the numbers that they gave out are still in the hands of clients and in the logs of
// replicas. So a state that goes on without them counts from further on.
//
// Metadata may be lost more than once, and put back from the same backup each time, on a node that has seen nothing of the recoveries before. The clock
// tells them apart: each number is at least the seconds since 2026, and nothing is counted faster than that. Where a clock is behind, the numbers leap from the highest that are known.
const (
	leap         = 8192 // of epochs and terms
	counterShift = 20   // bits: what is counted by entries or clients grows by less than so many in a second

	IndexLeap = leap << counterShift // at least, of the log, and so of broker epochs
)

// fresh is where a recovered state goes on to count, in seconds.
type counterBase int64

// freshAt is after every recovery that an index or the time tells of.
func newCounterBase(known id.Index, now time.Time) counterBase {
	seconds := now.Unix() - time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).Unix()
	return counterBase(max(int64(known>>counterShift)+leap+1, min(seconds, math.MaxInt32/2))) // a clock that is decades ahead must not use the epochs up
}

func (f counterBase) epoch(old int32) int32 { return max(old+leap, int32(f)) }
func (f counterBase) number(old int64) int64 {
	return max(old+leap<<counterShift, int64(f)<<counterShift)
}

// Recoveries are the indexes at which a state has gone on after a loss, the oldest first.
type Recoveries []id.Index

// Recoveries are those that this state has gone through since RecoveriesLevel.
func (v *View) Recoveries() Recoveries { return v.meta.Recoveries }

// Overtaken reports whether the other state is of a later recovery, which knew nothing of this one's last.
func (r Recoveries) Overtaken(by Recoveries) bool {
	return len(r) > 0 && len(by) > 0 && slices.Max(by) > slices.Max(r) && !slices.Contains(by, slices.Max(r))
}

// Rivals reports whether each of two states has gone through a recovery that the other knows nothing of.
func (r Recoveries) Rivals(other Recoveries) bool { return r.Overtaken(other) || other.Overtaken(r) }

// Leapt reports whether metadata was lost between two leader epochs of a partition. Half a leap shows it: elections after the last backup may have raised
// the first epoch.
func Leapt(from, to id.LeaderEpoch) bool { return to-from >= leap/2 }

// Awaited reports whether a broker has not registered since metadata was lost. Its disk may have what no other has, until an operator unregisters it.
func (v *View) Awaited(b id.BrokerID) bool {
	row, ok := v.Broker(b)
	return ok && row.Liveness != Unregistered && v.index >= id.Index(row.Epoch)+IndexLeap
}

// Away reports whether a broker does not run, and is expected back with its disk.
func (v *View) Away(b id.BrokerID) bool {
	row, ok := v.Broker(b)
	return ok && row.Liveness != Live && row.Liveness != Unregistered
}

// Outdated says before Resume that the cluster has run on after this state, as after a backup. Markers that are missing here were most likely written.
// A second one would commit a later transaction of the same epoch, so what is open in that epoch is aborted.
func (s *State) Outdated() {
	s.view.Transactions(func(old *Transaction) bool {
		if old.MarkersMissing() && !old.hadOwnEpoch() {
			t := *old
			t.Phase = Aborted
			s.putTransaction(&t)
		}
		return true
	})
	s.view = s.freeze()
}

// Resume readies the state for a cluster that goes on after later entries were lost. after and term are the last index and term that are known to
// have been used here. All brokers have to register again; the ISRs stay as they were known last, and the first leaders compare their logs.
func (s *State) Resume(after id.Index, term id.Term, now time.Time) *Snapshot {
	next := newCounterBase(max(s.index, after), now)
	// Two nodes may be recovered in the same second. Raft would take their states for the same if both had one index and term.
	apart := id.Index(now.Nanosecond() % (1 << counterShift / 2))
	s.index, s.term, s.changes = id.Index(next.number(0))+apart, max(max(s.term, term)+leap, id.Term(next)), nil
	zx := s.zxid()
	if s.meta.Level >= RecoveriesLevel {
		s.meta.Recoveries = append(slices.Clip(s.meta.Recoveries), s.index)
	}
	s.meta.NextProducer = next.number(s.meta.NextProducer)
	s.meta.NextSession = next.number(s.meta.NextSession)
	s.meta.ControllerEpoch = next.epoch(s.meta.ControllerEpoch) // logs refuse markers of a controller before the last one that they know
	clear(s.sequences)
	for _, b := range s.view.LiveBrokers() {
		fenced := *b
		fenced.Liveness = Fenced
		s.brokers.put(keyU32(uint32(b.ID)), &fenced)
	}
	resume := func(p *Partition) {
		p.Leader, p.GraceNeeded = id.NoBroker, true
		p.Unsure = s.meta.Level >= UnsureLevel
		p.MetadataLost = p.Unsure
		p.LeaderEpoch = id.LeaderEpoch(next.epoch(int32(p.LeaderEpoch)))
		p.Epoch = id.PartitionEpoch(next.epoch(int32(p.Epoch)))
		p.clearEligible() // the ISR may have done so since
	}
	s.eachPartition(func(t *Topic, n int32, old *Partition) {
		p := *old
		resume(&p)
		s.putPartition(t, n, &p, zx)
	})
	s.changeDeletedPartitions(resume)
	s.writeConfig("brokers", AllBrokers, []*statepb.ConfigEntry{{Name: RetentionPaused, Value: "true"}}, false)
	s.view.Groups(func(old *Group) bool {
		if old.Generation > 0 {
			s.putGroupRow(old.advanceEpochs(next.epoch(old.Generation) - old.Generation))
		}
		return true
	})
	// Producers get new ids, for their epochs cannot leap. Partition leaders end what an old id has open in their logs.
	s.view.Transactions(func(old *Transaction) bool {
		t := *old
		if t.Phase == Ongoing {
			s.finishTransaction(&t, false, true)
		} else if t.MarkersMissing() && t.hadOwnEpoch() {
			t.Marker = t.Former // the next transaction may be open in the logs, with the next epoch
		}
		t.Producer, t.Former = ProducerEpoch{ID: s.newProducerID()}, ProducerEpoch{ID: -1}
		s.putTransaction(&t)
		return true
	})
	// A session may have lost what it was told that it has: a lock, or a partition. Its client hears that it is over, and begins anew.
	s.view.Sessions(func(old *Session) bool {
		s.closeSession(&statepb.CloseSession{Session: int64(old.ID), AttachEpoch: old.AttachEpoch}, false)
		return true
	})
	s.changes = nil
	s.view = s.freeze()
	return s.Snapshot()
}

// leapt is the group in a generation that no member knows, by generations later. Its members are as far behind it as they were.
func (g *Group) advanceEpochs(by int32) *Group {
	next := *g
	next.Generation += by
	next.Members = make([]*Member, len(g.Members))
	for i, old := range g.Members {
		m := *old
		if old.Consumer != nil {
			part := *old.Consumer
			m.Consumer, part.Epoch, part.Previous = &part, advanceEpoch(part.Epoch, by), advanceEpoch(part.Previous, by)
		}
		if old.Streams != nil {
			part := *old.Streams
			m.Streams, part.Epoch, part.Previous = &part, advanceEpoch(part.Epoch, by), advanceEpoch(part.Previous, by)
		}
		next.Members[i] = &m
	}
	return &next
}

func advanceEpoch(epoch, by int32) int32 {
	if epoch < 0 { // StaticLeft
		return epoch
	}
	return epoch + by
}

// RetentionPaused is the cluster-wide setting that stops retention, compaction and the expiry of
// deleted topics. Resume sets it, because outdated settings could delete the only copy of records.
const RetentionPaused = "barnabas.retention.paused"

// RetentionPaused reports the setting of that name.
func (v *View) RetentionPaused() bool { return v.retentionPaused() }

func (t *tables) retentionPaused() bool {
	text, _ := t.brokerSettings(id.NoBroker).Get(RetentionPaused)
	return strings.EqualFold(strings.TrimSpace(text), "true")
}

// recoveredEpoch is the first leader epoch of a partition that is added to a topic, if the topic
// went through a recovery, and otherwise 0. The lost metadata may have had that partition, so its
// leader must look for existing logs, in an epoch above theirs.
func (s *State) recoveredEpoch(t *Topic) id.LeaderEpoch {
	first, ok := s.partition(t.Name, 0)
	if !ok || s.meta.Level < Release03Level || len(s.meta.Recoveries) == 0 || t.Mirror != "" || !Leapt(0, first.LeaderEpoch) {
		return 0
	}
	return first.LeaderEpoch
}
