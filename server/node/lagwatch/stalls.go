package lagwatch

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// Each broker gives the verdict on the partitions that it leads (verdict.go). This file collects an owner's progress
// for that. An Owner is one stream (thread) of a member. Progress at this broker counts for the whole member, but
// other brokers are asked about the Owner. A position is a group's progress in one partition, a move is a fetch or a
// commit of a new offset, and a sample is this broker's periodic reading of its replicas and their fetches.

// askAfter is when the other brokers are first asked about an idle owner. It leaves time for failed requests.
const askAfter = stalledAfter / 2

// Move is an owner's progress in one broker's partitions, as it is sent to another.
type Move struct {
	Owner
	Ago     time.Duration `json:"agoNs"`             // progress.movedAt
	Commits *commitTimes  `json:"commits,omitempty"` // nodes up to version 0.11.0 omit it
}

// commitTimes has the other times of a progress. Each is counted back from now.
type commitTimes struct{ CommittedAgo, KeptUpAgo, DueAgo time.Duration }

func moveOf(o Owner, p progress, now time.Duration) Move {
	ago := func(at time.Duration) time.Duration {
		const never = 100 * 365 * 24 * time.Hour // the receiver's clock may have started earlier
		if at == 0 {
			return never
		}
		return now - at
	}
	return Move{o, ago(p.movedAt), &commitTimes{ago(p.committedAt), ago(p.keptUpAt), ago(p.dueAt)}}
}

func (m Move) progress(now time.Duration) progress {
	if m.Commits == nil { // the move may have been a commit
		return progress{movedAt: now - m.Ago, committedAt: now - m.Ago}
	}
	return progress{now - m.Ago, now - m.Commits.CommittedAgo, now - m.Commits.KeptUpAgo, now - m.Commits.DueAgo}
}

// detector compares consecutive samples. The zero value is ready for use. check must not be called
// concurrently with itself.
type detector struct {
	mu        sync.Mutex                    // guards the map of positions, their history and the recorder, for history
	positions map[groupPartition]*position  // of the previous sample
	fetches   map[id.TopicPartition][]fetch // of the previous sample
	last      atomic.Pointer[outcome]
	recorder
}

// outcome is the immutable result of a sample.
type outcome struct {
	stalls   []display.Stall
	progress map[Owner]progress // in the partitions led here; absent if no move was seen
}

// found returns the stalls as of the last sample, ordered by group, topic and partition. The result is shared.
func (d *detector) found() []display.Stall {
	if last := d.last.Load(); last != nil {
		return last.stalls
	}
	return nil
}

// moves describes those owners that have moved in the partitions led here.
func (d *detector) moves(now time.Duration, owners []Owner) (moves []Move) {
	last := d.last.Load()
	if last == nil {
		return nil
	}
	for _, o := range owners {
		if p, hasMoved := last.progress[o]; hasMoved {
			moves = append(moves, moveOf(o, p, now))
		}
	}
	return moves
}

// check compares a sample with the previous one.
func (d *detector) check(s *sample) {
	d.mu.Lock()
	positions := d.advance(s)
	d.mu.Unlock()
	suspects := creditLocalProgress(s.now, positions)
	creditProgressElsewhere(s, suspects)
	result := &outcome{progress: map[Owner]progress{}}
	for _, p := range positions {
		p.paused = p.paused || p.idleSince() < s.now
		if p.own.movedAt > 0 {
			result.progress[p.reader.Owner] = result.progress[p.reader.Owner].with(p.own)
		}
		if stall, isStalled := p.verdict(s.now); isStalled {
			result.stalls = append(result.stalls, stall)
		}
	}
	d.last.Store(result)
}

// advance returns each live group's position in each subscribed partition that is led here, in order. It
// omits the groups whose positions are all at rest, because finding their readers is most of the cost.
// A position is at rest if everything readable is committed and it has not moved within stalledAfter.
func (d *detector) advance(s *sample) []*position {
	led := &ledPartitions{sample: s, fetches: s.fetches(), previous: d.fetches, known: map[id.TopicPartition]*ledPartition{}}
	ordered := make([]*position, 0, len(d.positions))
	if d.positions == nil {
		d.positions = map[groupPartition]*position{}
		d.recorder = recorder{partitions: map[id.TopicPartition]*endHistory{}, activeAt: map[string]time.Duration{},
			hadMembers: map[string]bool{}}
	}
	for g := range s.view.Groups {
		subscribed := subscribedPartitions(s.view, g)
		if len(subscribed) == 0 {
			d.recordWithoutMembers(s, g, led)
			continue
		}
		d.activeAt[g.Name], d.hadMembers[g.Name] = s.now, true
		first := len(ordered) // where this group's positions begin
		atRest := true
		for _, tp := range subscribed {
			partition := led.get(tp)
			if partition == nil {
				continue
			}
			p := d.positionOf(groupPartition{g.Name, tp}, s.now)
			atRest = atRest && p.isAtRest(s, partition.log)
			ordered = append(ordered, p)
		}
		if atRest {
			ordered = ordered[:first]
			continue
		}
		readers := s.owners.readersOf(g)
		for _, p := range ordered[first:] {
			r := readers.of(p.TopicPartition)
			p.advance(s, led.get(p.TopicPartition).log, d.partitions[p.TopicPartition].ends, led.activityOf(p.TopicPartition, r.senders), r)
		}
	}
	d.fetches = led.fetches
	d.finishSample(s, led)
	maps.DeleteFunc(d.positions, func(_ groupPartition, p *position) bool { return !d.isKept(p, s.now) })
	return ordered
}

// positionOf returns a position, which may be new, and keeps it beyond this sample.
func (d *detector) positionOf(key groupPartition, now time.Duration) *position {
	p := d.positions[key]
	if p == nil {
		p = &position{groupPartition: key, fetchedTo: -1}
		d.positions[key] = p
	}
	p.sampledAt, p.isMemberless = now, false
	d.noteRead(key.TopicPartition, now)
	return p
}

// creditLocalProgress counts a member's progress for all of its partitions at this broker. That includes those of
// its other streams, because they wait for the same fetcher.
//
// It returns the positions whose verdict may depend on progress at another broker. Nothing there
// explains a member that fetches no partition from this broker: it may be unable to connect.
func creditLocalProgress(now time.Duration, positions []*position) (suspects []*position) {
	type member struct{ group, id string }
	type summary struct {
		progress
		fetched bool
	}
	members := map[member]summary{}
	for _, p := range positions {
		if p.hasActiveOwner() {
			key := member{p.group, p.reader.Member}
			m := members[key]
			members[key] = summary{m.with(p.own), m.fetched || p.fetched}
		}
	}
	for _, p := range positions {
		m := members[member{p.group, p.reader.Member}]
		p.owner = p.owner.with(m.progress)
		isInDoubt := now-p.idleSince() >= askAfter || now-p.stillSince >= stalledAfter || p.stoppedCommitting
		if m.fetched && isInDoubt {
			suspects = append(suspects, p)
		}
	}
	return suspects
}

// creditProgressElsewhere counts an owner's progress at another broker for its partitions at this one.
func creditProgressElsewhere(s *sample, suspects []*position) {
	if len(suspects) == 0 {
		return
	}
	elsewhere := map[Owner]progress{}
	for _, p := range suspects {
		elsewhere[p.reader.Owner] = progress{}
	}
	for _, m := range s.movesElsewhere(slices.Collect(maps.Keys(elsewhere))) {
		elsewhere[m.Owner] = elsewhere[m.Owner].with(m.progress(s.now))
	}
	for _, p := range suspects {
		p.owner = p.owner.with(elsewhere[p.reader.Owner])
	}
}
