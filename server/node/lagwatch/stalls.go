// Package stall finds the partitions in which records wait for a live group, and that have no owner, or an
// owner that moves in none of its partitions. It checks owners because a client with a backlog drains one
// partition at a time. It only reports. The package does no I/O and reads no clock.
//
// A partition's owner is the group member to which it is assigned, or which has claimed it in ZooKeeper. An
// owner moves when it fetches from a new offset or commits one. A position is one group's progress in one
// partition (position.go), and a sample is what a broker knows at one time. A fetch names no group, so it
// is attributed through its sender: its client ID and address (fetches.go). The sides of a group are its
// ZooKeeper-based members and its Kafka-protocol members; separate sides share neither partitions nor offsets.
//
// Each broker checks the partitions that it leads. The cost of a sample is linear in the subscriptions,
// assignments and fetch positions.
package stall

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The rule is position.isStalled. A position is idle while records wait in it and its owner does not move,
// and idleSince is when that began. It is stalled after stalledAfter of idleness, or once it has been both
// idle and abandoned for abandonedAfter. It is abandoned if it is known to have no owner, or its owner has
// stopped its fetchers for a rebalance. Any other known owner is active. Check advances idleSince for moves
// in the owner's other partitions before it applies the rule.
//
// An Owner is one stream (thread) of a member. Moves at this broker count for the whole member, but other
// brokers are asked about the Owner. Times are values of Sample.Now, and a movedAt of 0 means never.

const (
	// SampleInterval is the time between calls of Detector.Check.
	SampleInterval = lag.HistoryInterval
	// stalledAfter exceeds the 60 s between a JVM consumer's automatic commits. A slow consumer with a full
	// buffer shows no other sign of life.
	stalledAfter = lag.StalledAfter
	// abandonedAfter applies if the partition has no owner, or its owner has stopped its fetchers.
	abandonedAfter = 30 * time.Second
	// askAfter is when the other brokers are first asked about an owner. It leaves time for failed requests.
	askAfter = stalledAfter / 2
)

// Fetch is a connection's position in a partition.
type Fetch struct {
	ClientID, Host string
	Offset         id.Offset // -1: it reads from another replica
}

// Log is the readable range of a partition.
type Log struct{ Start, LastStable, HighWatermark id.Offset }

// Move says how long ago an owner last fetched or committed a new offset in one broker's partitions.
type Move struct {
	Owner
	Ago time.Duration `json:"agoNs"`
}

// Sample is what one broker knows at one time.
type Sample struct {
	Now     time.Duration // monotonic, and not negative
	Date    time.Time     // only dates the commits in the history
	View    *state.View
	Fetches map[id.TopicPartition][]Fetch // the detector keeps it until the next sample
	// Log returns false for a partition that this broker does not serve as the leader.
	Log func(id.TopicPartition) (Log, bool)
	// Begin returns lag.Position.Begin for a side of a group. It may be nil.
	Begin func(group string, zooKeeper bool, tp id.TopicPartition) id.Offset
	// MovesElsewhere returns Detector.Moves of the other brokers that respond. It is called at most once.
	MovesElsewhere func([]Owner) []Move
}

// Detector compares consecutive samples. The zero value is ready for use. Check must not be called
// concurrently with itself.
type Detector struct {
	mu        sync.Mutex                    // guards the map of positions, their history and the recorder, for History
	positions map[groupPartition]*position  // of the previous sample
	fetches   map[id.TopicPartition][]Fetch // of the previous sample
	last      atomic.Pointer[outcome]
	recorder
}

// outcome is the immutable result of a sample.
type outcome struct {
	stalls  []display.Stall
	movedAt map[Owner]time.Duration // the owner's last move in the partitions led here; absent if none was seen
}

// Found returns the stalls as of the last sample, ordered by group, topic and partition. The result is shared.
func (d *Detector) Found() []display.Stall {
	if last := d.last.Load(); last != nil {
		return last.stalls
	}
	return nil
}

// Moves returns the last move of those owners that have moved in the partitions led here.
func (d *Detector) Moves(now time.Duration, owners []Owner) (moves []Move) {
	last := d.last.Load()
	if last == nil {
		return nil
	}
	for _, o := range owners {
		if at := last.movedAt[o]; at > 0 {
			moves = append(moves, Move{o, now - at})
		}
	}
	return moves
}

// Check compares a sample with the previous one.
func (d *Detector) Check(s Sample) {
	d.mu.Lock()
	positions := d.advance(s)
	d.mu.Unlock()
	result := &outcome{movedAt: map[Owner]time.Duration{}}
	for _, p := range positions {
		if p.movedAt > result.movedAt[p.reader.Owner] {
			result.movedAt[p.reader.Owner] = p.movedAt
		}
	}
	suspects := creditLocalMoves(s.Now, positions)
	creditMovesElsewhere(s, suspects)
	for _, p := range positions {
		if p.isStalled(s.Now) {
			result.stalls = append(result.stalls, display.Stall{
				Group:     p.group,
				Topic:     p.Topic,
				Partition: p.Partition,
				Lag:       p.lag,
				Seconds:   int64((s.Now - p.idleSince).Seconds()),
				Owner:     state.Clip(p.reader.Member),
				Unowned:   p.reader.unowned,
			})
		}
	}
	d.last.Store(result)
}

// advance returns each live group's position in each subscribed partition that is led here, in order. It
// omits the groups whose positions are all at rest, because finding their readers is most of the cost.
// A position is at rest if everything readable is committed and it has not moved within stalledAfter.
func (d *Detector) advance(s Sample) []*position {
	fetches := newFetchIndex(s, d.fetches)
	ordered := make([]*position, 0, len(d.positions))
	if d.positions == nil {
		d.positions = map[groupPartition]*position{}
		d.recorder = recorder{partitions: map[id.TopicPartition]*endHistory{}, activeAt: map[string]time.Duration{},
			hadMembers: map[string]bool{}}
	}
	for g := range s.View.Groups {
		subscribed := subscribedPartitions(s.View, g)
		if len(subscribed) == 0 {
			d.recordWithoutMembers(s, g, fetches)
			continue
		}
		d.activeAt[g.Name], d.hadMembers[g.Name] = s.Now, true
		first := len(ordered) // where this group's positions begin
		atRest := true
		for _, tp := range subscribed {
			led := fetches.partition(tp)
			if led == nil {
				continue
			}
			p := d.positionOf(groupPartition{g.Name, tp}, s.Now)
			atRest = atRest && p.isAtRest(s, led.log)
			ordered = append(ordered, p)
		}
		if atRest {
			ordered = ordered[:first]
			continue
		}
		readers := readersOf(s.View, g, fetches)
		for _, p := range ordered[first:] {
			r := readers.of(p.TopicPartition)
			p.advance(s, fetches.partition(p.TopicPartition).log, fetches.activityOf(p.TopicPartition, r.senders), r)
		}
	}
	d.fetches = s.Fetches
	d.finishSample(s, fetches)
	maps.DeleteFunc(d.positions, func(_ groupPartition, p *position) bool { return !d.isKept(p, s.Now) })
	return ordered
}

// positionOf returns a position, which may be new, and keeps it beyond this sample.
func (d *Detector) positionOf(key groupPartition, now time.Duration) *position {
	p := d.positions[key]
	if p == nil {
		p = &position{groupPartition: key, fetchedTo: -1}
		d.positions[key] = p
	}
	p.sampledAt, p.isMemberless = now, false
	d.noteRead(key.TopicPartition, now)
	return p
}

// creditLocalMoves counts a member's move for all of its partitions at this broker. That includes those of
// its other streams, because they wait for the same fetcher.
//
// It returns the positions that remain idle, and that a move at another broker would explain. Nothing
// explains a member that fetches no partition from this broker: it may be unable to connect.
func creditLocalMoves(now time.Duration, positions []*position) (suspects []*position) {
	type member struct{ group, id string }
	type progress struct {
		movedAt time.Duration
		fetched bool
	}
	members := map[member]progress{}
	for _, p := range positions {
		if p.hasActiveOwner() {
			key := member{p.group, p.reader.Member}
			m := members[key]
			members[key] = progress{max(m.movedAt, p.movedAt), m.fetched || p.fetched}
		}
	}
	for _, p := range positions {
		m := members[member{p.group, p.reader.Member}]
		p.idleSince = max(p.idleSince, m.movedAt)
		if m.fetched && now-p.idleSince >= askAfter {
			suspects = append(suspects, p)
		}
	}
	return suspects
}

// creditMovesElsewhere counts an owner's move at another broker for its partitions at this one.
func creditMovesElsewhere(s Sample, suspects []*position) {
	if len(suspects) == 0 {
		return
	}
	movedAt := map[Owner]time.Duration{}
	for _, p := range suspects {
		movedAt[p.reader.Owner] = 0
	}
	for _, m := range s.MovesElsewhere(slices.Collect(maps.Keys(movedAt))) {
		movedAt[m.Owner] = max(movedAt[m.Owner], s.Now-m.Ago)
	}
	for _, p := range suspects {
		p.idleSince = max(p.idleSince, movedAt[p.reader.Owner])
	}
}
