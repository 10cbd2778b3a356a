package lagwatch

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A group skips records when the log start overtakes it. There are two kinds of evidence:
//
//   - The log start advances past the committed offset (observeLoss). A running consumer may have received those
//     records already, so the decision then waits for its next commit.
//   - A consumer's fetch is out of range, and it continues at a later offset. That is a reset (countResets), and
//     the records that it jumps over count as skipped.
//
// Compaction does not move the log start, and an operator's offset reset causes neither event.
//
// A position is the progress of a group's side (its ZooKeeper-based or its Kafka-protocol members) in one partition.
// The tracker (tracker.go) looks for both events in each periodic sample of the local replicas.

// loss is a position that the log start has overtaken.
// It is compared with a watchedLog, whose start and previousStart are the log start at the last two samples.
// The tracker drops a loss that a visit of all groups misses.
type loss struct {
	topicID id.TopicID

	records   int64
	resets    int
	grewAt    time.Duration
	counted   id.Offset // no offset below it counts again
	resumedAt id.Offset // the target of the last reset

	// A loss is undecided while the offsets from undecidedFrom to the log start may have been read.
	undecided      bool
	undecidedFrom  id.Offset
	committed      id.Offset
	committedSince time.Duration
}

// report accepts nil.
func (l *loss) report(now time.Duration) *lag.Skipped {
	if l == nil || l.records == 0 {
		return nil
	}
	return &lag.Skipped{Records: l.records, Resets: l.resets, Ago: now - l.grewAt}
}

// lossOf returns nil unless a position has been overtaken in the present incarnation of its topic.
func (t *tracker) lossOf(key groupcoord.LagKey) *loss {
	l, known := t.losses.get(key)
	if !known {
		return nil
	}
	if log := t.log(key.TopicPartition); log == nil || log.topicID != l.topicID {
		return nil
	}
	return l
}

// countSkipped adds the offsets from from up to to, unless they have counted before.
func (t *tracker) countSkipped(key groupcoord.LagKey, l *loss, from, to id.Offset, now time.Duration) {
	if n := int64(to - max(from, l.counted)); n > 0 {
		l.records, l.counted, l.grewAt = l.records+n, to, now
		t.skipped[topicOf(key)] += n
	}
}

func (t *tracker) undecidedGroups() map[string]bool {
	groups := map[string]bool{}
	for key, e := range t.losses.all {
		if e.value.undecided {
			groups[key.Group] = true
		}
	}
	return groups
}

// observeLoss compares a committed offset with the log start. It counts only what is deleted while this broker
// watches, so that neither a restart nor a leader change counts a record again.
func (t *tracker) observeLoss(m *moment, side *groupcoord.LagSide, p *groupcoord.LagPartition, log *watchedLog, lastUse recency) {
	key := side.Key(p.TopicPartition)
	l := t.lossOf(key)
	// A group that has read everything can be one offset behind, because the last offset is a transaction
	// marker, or the application commits the offset of the record that it has processed.
	isOvertaken := p.Committed >= 0 && p.Committed+1 < log.start
	if l == nil {
		if !isOvertaken || log.start == log.previousStart {
			return
		}
		l = &loss{topicID: log.topicID}
	}
	if isOvertaken {
		t.decide(m, side, p, log, l)
	} else {
		l.undecided = false
	}
	if l.undecided {
		lastUse = inUse
	}
	t.losses.put(key, l, lastUse, t.samples)
}

// decide counts the deleted records of an overtaken position, unless they may have been read.
func (t *tracker) decide(m *moment, side *groupcoord.LagSide, p *groupcoord.LagPartition, log *watchedLog, l *loss) {
	if !l.undecided {
		l.undecidedFrom, l.committed, l.committedSince = log.previousStart, p.Committed, m.now
	}
	if l.committed != p.Committed {
		l.committed, l.committedSince = p.Committed, m.now
	}
	from := max(p.Committed, l.undecidedFrom, l.counted)
	l.undecided = from < log.start && mayHaveRead(m, side, p, log, m.now-l.committedSince)
	if !l.undecided {
		t.countSkipped(side.Key(p.TopicPartition), l, from, log.start, m.now)
	}
}

// mayHaveRead reports whether a consumer of a side may have received the deleted records, and not committed them
// yet. unchangedFor is how long the committed offset has stayed below the log start without moving.
func mayHaveRead(m *moment, side *groupcoord.LagSide, p *groupcoord.LagPartition, log *watchedLog, unchangedFor time.Duration) bool {
	if len(m.rangesIn(p.TopicPartition)) == 0 {
		return false
	}
	if side.Live {
		own := m.ownRange(side, p)
		hasPassed := own.fetched && own.slowest >= log.start
		return hasPassed || unchangedFor < commitInterval
	}
	if p.Commit == nil || m.commitAge(p) >= commitInterval || unchangedFor >= commitInterval {
		return false
	}
	committerIsKnown := strings.Contains(p.Commit.By, "@") // a znode write names no client
	return !committerIsKnown || m.ownRange(side, p).fetched
}

// suspect is a position whose consumer may have caused a reset.
type suspect struct {
	key       groupcoord.LagKey
	recency   recency
	committed id.Offset // before the reset; -1: none
}

// suspects holds positions by their partition, and by each sender that can be their reader.
type suspects map[id.TopicPartition]map[sender][]suspect

// countResets attributes each reset to one group. Clients of several groups may have the same ID and address.
func (t *tracker) countResets(s *sample) {
	resets := slices.DeleteFunc(s.resets, func(r lag.Reset) bool {
		log := t.log(r.TopicPartition)
		return log == nil || !log.leads || r.From >= log.start
	})
	if len(resets) == 0 {
		return
	}
	all := t.suspectsOf(s, resets)
	for _, r := range resets {
		if likeliest := t.likeliestSuspect(s, r, all); likeliest != nil {
			t.countReset(likeliest.key, r, s.now)
		}
	}
}

func (t *tracker) countReset(key groupcoord.LagKey, r lag.Reset, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	log, l := t.log(r.TopicPartition), t.lossOf(key)
	// Otherwise the offset was out of range before the consumer was told to start there.
	wasOvertaken := r.WasReading || r.From >= log.previousStart || l.isOpen(log)
	if !wasOvertaken {
		return
	}
	if l == nil {
		l = &loss{topicID: log.topicID}
	}
	l.resets, l.resumedAt = l.resets+1, r.To
	t.countSkipped(key, l, r.From, r.To, now)
	t.losses.put(key, l, inUse, t.samples)
}

// isOpen reports whether the position was below the log start at the previous sample. It accepts nil.
func (l *loss) isOpen(log *watchedLog) bool {
	if l == nil {
		return false
	}
	return l.undecided || l.counted >= log.previousStart
}

// suspectsOf returns the positions that the clients of the resets can own.
func (t *tracker) suspectsOf(s *sample, resets []lag.Reset) suspects {
	all := suspects{}
	for _, r := range resets {
		if all[r.TopicPartition] == nil {
			all[r.TopicPartition] = map[sender][]suspect{}
		}
		for _, from := range s.owners.sendersOf(client{r.ClientID, r.Host}) {
			all[r.TopicPartition][from] = nil
		}
	}
	walker := groupcoord.LagWalker{View: s.view}
	for g := range s.view.Groups {
		for _, side := range walker.Sides(g) {
			t.addSuspects(all, s, &side)
		}
	}
	return all
}

// addSuspects adds a side's positions under the partitions and senders that all has already.
func (t *tracker) addSuspects(all suspects, s *sample, side *groupcoord.LagSide) {
	lastUse := recencyOf(side)
	for n := range side.Partitions {
		p := &side.Partitions[n]
		bySender, key := all[p.TopicPartition], side.Key(p.TopicPartition)
		if bySender == nil {
			continue
		}
		for from := range s.owners.ownSenders(side, p) {
			if others, wasReset := bySender[from]; wasReset {
				bySender[from] = append(others, suspect{key, lastUse, t.earlierCommit(key, p.Committed)})
			}
		}
	}
}

// likeliestSuspect chooses among the positions that a reset's client can own, and whose commit had not passed it. It
// returns nil if there is none.
func (t *tracker) likeliestSuspect(s *sample, r lag.Reset, all suspects) (likeliest *suspect) {
	for _, from := range s.owners.sendersOf(client{r.ClientID, r.Host}) {
		candidates := all[r.TopicPartition][from]
		for i, c := range candidates {
			wasThere := c.committed >= 0 || r.WasReading
			if !wasThere || c.committed > r.From {
				continue
			}
			if likeliest == nil || t.compareSuspects(r, c, *likeliest) < 0 {
				likeliest = &candidates[i]
			}
		}
	}
	return likeliest
}

// earlierCommit returns the lowest of a position's present offset and those of the last samples, because the consumer
// may have committed since its reset. It is -1 if the position had none.
func (t *tracker) earlierCommit(key groupcoord.LagKey, lowest id.Offset) id.Offset {
	hadCommit := false
	for _, v := range t.views {
		if v == nil {
			continue
		}
		var o *state.Offset
		var exists bool
		if key.ZooKeeper {
			o, exists = groupcoord.LaterCommit(v, key.Group, key.Topic, key.Partition)
		} else {
			o, exists = v.Offset(key.Group, key.Topic, key.Partition)
		}
		if exists && o.Offset >= 0 {
			lowest, hadCommit = min(lowest, o.Offset), true
		}
	}
	if !hadCommit {
		return -1
	}
	return lowest
}

// compareSuspects puts the likelier first: one that has not jumped past the offset already, that has members, that
// has a commit, that has committed later, and that is further behind.
func (t *tracker) compareSuspects(r lag.Reset, a, b suspect) int {
	doubts := func(s suspect) (n int) {
		if l := t.lossOf(s.key); l != nil && l.resumedAt > r.From {
			n += 4
		}
		if s.recency != inUse {
			n += 2
		}
		if s.committed < 0 {
			n++
		}
		return n
	}
	return cmp.Or(cmp.Compare(doubts(a), doubts(b)), cmp.Compare(b.recency, a.recency), cmp.Compare(a.committed, b.committed))
}
