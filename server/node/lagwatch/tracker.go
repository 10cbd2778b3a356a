package lagwatch

import (
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The tracker follows this broker's replicas through periodic samples, to tell how old a group's lag is and whether
// retention has overtaken it (losses.go). A moment is the metadata and the consumers' latest fetches at one time, and a
// sample adds the replicas' offsets to it. A side is a group's ZooKeeper-based or Kafka-protocol members, or both if
// they share offsets, and a position is its progress in one partition. Where it has no commit, its lag counts from its
// begin, the offset at which it started to read.

const (
	// maxIdlePositions limits the positions that are not inUse, in each of tracker.readers and tracker.losses.
	maxIdlePositions = 50_000
	// commitInterval exceeds the 60 s between a ZooKeeper-based JVM consumer's automatic commits.
	commitInterval = lag.StalledAfter
	// pruneEvery is the number of samples after which all groups are visited, to forget deleted ones.
	pruneEvery = 60
)

// watchedLog is a replica on this broker. Followers are watched too, so that ages survive a leader change.
// arrivals maps each offset to the time at which the high watermark passed it. Below its unseenBelow, the replica
// was not watched or not in sync, so those ages are lower bounds.
type watchedLog struct {
	topicID              id.TopicID
	leads, inSync        bool
	start, previousStart id.Offset // the log start at the last two samples
	arrivals             arrivals
	seenAt               int // the number of the last sample that had it
}

// readOffsets describes a consumer of a partition in which its group has no commit. It is kept after the consumer stops.
type readOffsets struct {
	begin, reached id.Offset
	topicID        id.TopicID
}

// tracker is safe for concurrent use, but observe must not be called concurrently with itself. The zero value is ready.
//
// Only observe changes the fields, so it may read them without mu. The lock is held for one side at a time, because a
// visit of all groups can take longer than another node waits for a response.
type tracker struct {
	mu      sync.Mutex
	samples int
	views   [2]*state.View           // of the last two samples, oldest first
	logs    map[string][]*watchedLog // by topic and partition; nil: no replica is here
	readers positions[readOffsets]
	losses  positions[*loss]
	skipped map[topicKey]int64 // only grows while the side has the topic
}

// topicKey identifies a side's positions in a topic.
type topicKey struct {
	group     string
	zooKeeper bool
	topic     string
}

func topicOf(k groupcoord.LagKey) topicKey { return topicKey{k.Group, k.ZooKeeper, k.Topic} }

func (t *tracker) log(tp id.TopicPartition) *watchedLog {
	if logs := t.logs[tp.Topic]; int(tp.Partition) < len(logs) {
		return logs[tp.Partition]
	}
	return nil
}

// arrivalsAround returns what the samples of a replica show about the time at.
func (t *tracker) arrivalsAround(tp id.TopicPartition, topic id.TopicID, now, at time.Duration) partition.Arrivals {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.log(tp); l != nil && l.topicID == topic {
		return l.arrivals.around(now, at)
	}
	return partition.NoArrivals
}

// eachLed yields those of a topic's partitions that this broker led at the last sample.
func (t *tracker) eachLed(topic string, partitions []groupcoord.LagPartition) iter.Seq2[*groupcoord.LagPartition, *watchedLog] {
	return func(yield func(*groupcoord.LagPartition, *watchedLog) bool) {
		logs := t.logs[topic]
		for i := range partitions {
			p := &partitions[i]
			if p.Gone || int(p.Partition) >= len(logs) {
				return
			}
			if l := logs[p.Partition]; l != nil && l.leads && !yield(p, l) {
				return
			}
		}
	}
}

// observe applies a sample. It visits the groups without members only if they may have lost records.
func (t *tracker) observe(s *sample) {
	deleted := t.observeLogs(s)
	t.countResets(s)
	visitsAll := deleted || t.samples%pruneEvery == 0
	undecided := t.undecidedGroups()
	counted := map[topicKey]bool{}
	walker := groupcoord.LagWalker{View: s.view}
	for g := range s.view.Groups {
		if !visitsAll && !undecided[g.Name] && !s.view.GroupActive(g.Name) {
			continue
		}
		for _, side := range walker.Sides(g) {
			t.observeSide(&s.moment, &side, counted)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if visitsAll {
		t.readers.prune(t.samples)
		t.losses.prune(t.samples)
		maps.DeleteFunc(t.skipped, func(k topicKey, _ int64) bool { return !counted[k] })
	}
	t.views = [2]*state.View{t.views[1], s.view}
}

// observeSide also adds the side's keys in t.skipped to counted.
func (t *tracker) observeSide(m *moment, side *groupcoord.LagSide, counted map[topicKey]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	lastUse := recencyOf(side)
	for topic, partitions := range side.EachTopic {
		for p, l := range t.eachLed(topic, partitions) {
			if p.Committed < 0 {
				t.observeReader(m, side, p, l, lastUse)
			}
			t.observeLoss(m, side, p, l, lastUse)
		}
		if k := topicOf(side.Key(partitions[0].TopicPartition)); t.skipped[k] > 0 {
			counted[k] = true
		}
	}
}

// observeLogs begins a sample. It updates t.logs, and reports whether the log start of a partition led here has advanced.
func (t *tracker) observeLogs(s *sample) (deleted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.logs == nil {
		t.logs, t.skipped = map[string][]*watchedLog{}, map[topicKey]int64{}
		t.readers, t.losses = newPositions[readOffsets](), newPositions[*loss]()
	}
	t.samples++
	for _, r := range s.replicas {
		l := t.log(r.TopicPartition)
		if l == nil || l.topicID != r.TopicID {
			l = t.watch(r)
		}
		wasInSync := l.inSync
		l.leads, l.inSync = r.Leads, r.Leads
		if !r.Leads {
			row, exists := s.view.Partition(r.Topic, r.Partition)
			l.inSync = exists && slices.Contains(row.ISR, s.self)
		}
		if !wasInSync || !l.inSync {
			l.arrivals.unseenBelow = r.LogEnd
		}
		l.previousStart, l.start, l.seenAt = min(l.start, r.LogStart), r.LogStart, t.samples
		l.arrivals.add(s.now, r.LogStart, r.HighWatermark, r.LastEpoch)
		if l.leads && l.start > l.previousStart {
			deleted = true
		}
	}
	for topic, logs := range t.logs {
		for n, l := range logs {
			if l != nil && l.seenAt != t.samples {
				logs[n] = nil
			}
		}
		if !slices.ContainsFunc(logs, func(l *watchedLog) bool { return l != nil }) {
			delete(t.logs, topic)
		}
	}
	return deleted
}

// watch begins to watch a replica. Its past is unknown, unless its partition was created since the last sample.
func (t *tracker) watch(r partition.ReplicaMarks) *watchedLog {
	l := &watchedLog{topicID: r.TopicID, start: r.LogStart}
	if last := t.views[1]; last != nil {
		topic, existed := last.TopicByID(r.TopicID)
		l.inSync = !existed || r.Partition >= topic.Partitions
	}
	logs := t.logs[r.Topic]
	for len(logs) <= int(r.Partition) {
		logs = append(logs, nil)
	}
	logs[r.Partition], t.logs[r.Topic] = l, logs
	return l
}

// observeReader notes how far a running member has read a partition in which its group has no commit.
func (t *tracker) observeReader(m *moment, side *groupcoord.LagSide, p *groupcoord.LagPartition, l *watchedLog, lastUse recency) {
	key := side.Key(p.TopicPartition)
	r, known := t.readerOf(key)
	var own fetchRange
	if side.Live {
		own = m.ownRange(side, p)
	}
	if own.fetched {
		r = readOffsets{begin: own.begin, reached: max(own.furthest, own.begin), topicID: l.topicID}
	}
	if known || own.fetched {
		t.readers.put(key, r, lastUse, t.samples)
	}
}

// details returns the positions of some groups that have a Detail. It looks at
// the present fetches only for the readers that no sample has found yet.
func (t *tracker) details(m *moment, groups []string) map[groupcoord.LagKey]groupcoord.LagDetail {
	details := map[groupcoord.LagKey]groupcoord.LagDetail{}
	walker := groupcoord.LagWalker{View: m.view}
	for _, name := range groups {
		g, exists := m.view.Group(name)
		if !exists {
			continue
		}
		for _, side := range walker.Sides(g) {
			t.addDetails(details, m, &side)
		}
	}
	return details
}

func (t *tracker) addDetails(details map[groupcoord.LagKey]groupcoord.LagDetail, m *moment, side *groupcoord.LagSide) {
	t.mu.Lock()
	defer t.mu.Unlock()
	lastCommit := m.lastCommit(side)
	for i := range side.Partitions {
		p := &side.Partitions[i]
		key := side.Key(p.TopicPartition)
		d := groupcoord.LagDetail{Begin: t.beginOf(m, side, p), Skipped: t.lossOf(key).report(m.now)}
		d.HasBegin = p.Stopped && t.hasBegin(key, lastCommit)
		if d != (groupcoord.LagDetail{}) {
			details[key] = d
		}
	}
}

// lastCommit returns the time of a side's latest commit on the scale of m.now.
func (m *moment) lastCommit(side *groupcoord.LagSide) time.Duration {
	return m.now - m.date.Sub(time.UnixMilli(latestCommitMs(side)))
}

// latestCommitMs returns the date of a side's latest commit, or 0.
func latestCommitMs(side *groupcoord.LagSide) (latest int64) {
	for i := range side.Partitions {
		if c := side.Partitions[i].Commit; c != nil {
			latest = max(latest, c.Mtime)
		}
	}
	return latest
}

// hasBegin reports whether it is known where a stopped group began in a partition without a commit: a sample saw its
// reader, or all records have arrived since its last commit.
func (t *tracker) hasBegin(key groupcoord.LagKey, lastCommit time.Duration) bool {
	if _, known := t.readerOf(key); known {
		return true
	}
	if l := t.log(key.TopicPartition); l != nil {
		return l.arrivals.allSince(lastCommit, l.start)
	}
	if t.views[1] == nil {
		return false
	}
	_, existed := t.views[1].Partition(key.Topic, key.Partition) // at the last sample
	return !existed
}

// beginOf returns lag.Position.Begin.
func (t *tracker) beginOf(m *moment, side *groupcoord.LagSide, p *groupcoord.LagPartition) id.Offset {
	if p.Committed >= 0 {
		return 0
	}
	if r, known := t.readerOf(side.Key(p.TopicPartition)); known || !side.Live {
		return r.begin
	}
	return m.ownRange(side, p).begin
}

// sampledBegin returns lag.Position.Begin as of the last sample.
func (t *tracker) sampledBegin(key groupcoord.LagKey) id.Offset {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, _ := t.readerOf(key)
	return r.begin
}

func (t *tracker) readerOf(key groupcoord.LagKey) (readOffsets, bool) {
	r, known := t.readers.get(key)
	if l := t.log(key.TopicPartition); known && l != nil && l.topicID == r.topicID {
		return r, true
	}
	return readOffsets{}, false
}

// timings describes each side with a partition that is led here, or with skipped records.
func (t *tracker) timings(m *moment) (all []groupcoord.LagTiming) {
	walker := groupcoord.LagWalker{View: m.view}
	for g := range m.view.Groups {
		for _, side := range walker.Sides(g) {
			all = t.appendTimings(all, m, &side)
		}
	}
	return all
}

// appendTimings gives a topic an age of its own only if a running side lags in it, so that the number of series does
// not follow the number of stored offsets.
func (t *tracker) appendTimings(all []groupcoord.LagTiming, m *moment, side *groupcoord.LagSide) []groupcoord.LagTiming {
	t.mu.Lock()
	defer t.mu.Unlock()
	isRunning, lastCommit := side.IsRunning(m.view), m.lastCommit(side)
	none := groupcoord.LagTiming{Group: side.Group.Name, Kind: side.Kind, Seconds: -1}
	rest := none
	for topic, partitions := range side.EachTopic {
		own := none
		own.Topic, own.Skipped = topic, t.skipped[topicOf(side.Key(partitions[0].TopicPartition))]
		for age, isLowerBound := range t.eachAge(m, side, partitions, lastCommit) {
			into := &rest
			if isRunning && age > 0 {
				into = &own
			}
			into.Seconds, into.IsLowerBound = max(into.Seconds, age.Seconds()), into.IsLowerBound || isLowerBound
		}
		if own.Seconds >= 0 || own.Skipped > 0 {
			all = append(all, own)
		}
	}
	if rest.Seconds >= 0 {
		all = append(all, rest)
	}
	return all
}

// eachAge yields ageOf for those of a topic's partitions that are led here and count for a side's lag.
func (t *tracker) eachAge(m *moment, side *groupcoord.LagSide, partitions []groupcoord.LagPartition, lastCommit time.Duration) iter.Seq2[time.Duration, bool] {
	return func(yield func(time.Duration, bool) bool) {
		for p, l := range t.eachLed(partitions[0].Topic, partitions) {
			if p.Stopped && !t.hasBegin(side.Key(p.TopicPartition), lastCommit) {
				continue
			}
			if !yield(t.ageOf(m, side, p, l)) {
				return
			}
		}
	}
}

// ageOf returns how long the first record that a side has yet to process has been in a partition. It overwrites
// p.Start and, if there is no commit, p.Begin.
func (t *tracker) ageOf(m *moment, side *groupcoord.LagSide, p *groupcoord.LagPartition, l *watchedLog) (_ time.Duration, isLowerBound bool) {
	p.Start = l.start
	if p.Committed < 0 { // only the fetches show its progress, because it may never commit
		r, known := t.readerOf(side.Key(p.TopicPartition))
		p.Begin = r.reached
		if !known {
			p.Begin = t.beginOf(m, side, p)
		}
	}
	next := p.Next()
	age, isLowerBound := l.arrivals.age(m.now, next)
	if age > 0 && p.Commit != nil && next == p.Committed && l.arrivals.endsSpan(next) && leftOnPurpose(side.Live, m.commitAge(p), age, isLowerBound) {
		return l.arrivals.age(m.now, next+1)
	}
	return age, isLowerBound
}

// leftOnPurpose reports whether a group committed the last offset of a log after that had arrived. The offset is
// then a transaction marker, or the application commits the record that it has processed instead of the next one.
// Its age would grow for as long as the partition is idle. A running member may commit before the marker is written.
func leftOnPurpose(live bool, commitAge, age time.Duration, isLowerBound bool) bool {
	if live {
		return isLowerBound || commitAge <= age+commitInterval
	}
	return commitAge <= age
}
