package lagwatch

import (
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file records the recent high watermarks and commits of the partitions that are led here (lag.History), from
// which package lag explains a group's lag. A mark is an offset with the time at which it was reached. The history is in
// memory only: up to lag.MaxEnds marks for each partition that is read, and lag.MaxCommits for each position,
// which is a group's progress in one partition. The detector (stalls.go) updates it with each periodic sample.

const (
	// forgetAfter is how long a group without members, and a partition without readers, are still recorded.
	forgetAfter = lag.RebalanceHistory
	// searchInterval is the time between searches for groups that commit without members, which visit every offset.
	searchInterval = 30 * time.Second
)

type mark struct {
	at     time.Duration
	offset id.Offset
}

// marks is a series of increasing offsets, oldest first.
type marks []mark

// with adds a mark if its offset is new, and keeps the newest up to a limit. A lower offset begins a new series.
func (m marks) with(next mark, limit int) marks {
	switch {
	case len(m) == 0 || next.offset < m[len(m)-1].offset:
		return marks{next}
	case next.offset == m[len(m)-1].offset:
		return m
	case len(m) == limit:
		m = slices.Delete(m, 0, 1)
	}
	return append(m, next)
}

// keptUpAt returns when the last records below a committed offset had arrived, or 0 unless the commit is at the end.
// It allows one sample for a commit to be made, and one for it to be seen.
func (m marks) keptUpAt(committed id.Offset, now time.Duration) (at time.Duration) {
	for i, end := range m {
		isLate := end.offset > committed+lag.MaxTrailing && now-end.at > 2*sampleInterval
		if isLate {
			return 0
		}
		if i > 0 && end.offset <= committed { // the records of the first mark can have any age
			at = end.at
		}
	}
	return at
}

// grewSince reports whether there is a mark after a time.
func (m marks) grewSince(at time.Duration) bool { return len(m) > 0 && m[len(m)-1].at > at }

func (m marks) export(now time.Duration) []lag.Mark {
	out := make([]lag.Mark, len(m))
	for i := range m {
		out[i] = lag.Mark{AgoMs: (now - m[i].at).Milliseconds(), Offset: m[i].offset}
	}
	return out
}

// commitHistory is the recorded part of a position. Unlike the rest, it outlasts the group's members.
type commitHistory struct {
	commits   marks
	owner     string
	ownedAt   time.Duration
	fetchedAt time.Duration // the last move of a fetch, or else ownedAt
}

// record applies a sample. o is the committed offset, or nil.
func (h *commitHistory) record(s *sample, o *state.Offset, owner string) {
	commit := mark{s.now, -1}
	if o != nil {
		age := max(s.date.Sub(time.UnixMilli(o.Mtime)), 0)
		if len(h.commits) > 0 { // another node's clock has dated the commit
			age = min(age, sampleInterval)
		}
		commit = mark{s.now - age, o.Offset}
	}
	isNew := len(h.commits) == 0 || commit.offset < h.commits[len(h.commits)-1].offset
	if isNew || owner != h.owner {
		h.owner, h.ownedAt, h.fetchedAt = owner, s.now, s.now
	}
	h.commits = h.commits.with(commit, lag.MaxCommits)
}

// endHistory holds the high watermarks of a partition.
type endHistory struct {
	ends   marks
	readAt time.Duration // the last sample in which it had a fetch or a position
}

// recorder holds the history that belongs to no position.
// The detector embeds it, and detector.mu guards it.
type recorder struct {
	partitions map[id.TopicPartition]*endHistory
	activeAt   map[string]time.Duration // when a group last had members or committed
	hadMembers map[string]bool          // when a sample last visited the group
	searchAt   time.Duration            // of the next search
}

// noteRead makes finishSample record a partition's high watermarks.
func (r *recorder) noteRead(tp id.TopicPartition, now time.Duration) {
	if r.partitions[tp] == nil {
		r.partitions[tp] = &endHistory{}
	}
	r.partitions[tp].readAt = now
}

// finishSample records the high watermarks, and forgets what is no longer in use.
func (r *recorder) finishSample(s *sample, led *ledPartitions) {
	for tp := range led.fetches {
		r.noteRead(tp, s.now)
	}
	for tp, h := range r.partitions {
		p := led.get(tp)
		if p == nil || s.now-h.readAt > forgetAfter {
			delete(r.partitions, tp)
			continue
		}
		h.ends = h.ends.with(mark{s.now, p.log.highWatermark}, lag.MaxEnds)
	}
	maps.DeleteFunc(r.activeAt, func(_ string, at time.Duration) bool { return s.now-at > forgetAfter })
	maps.DeleteFunc(r.hadMembers, func(group string, _ bool) bool { return r.activeAt[group] != s.now })
	if s.now >= r.searchAt {
		r.searchAt = s.now + searchInterval
	}
}

// recordWithoutMembers continues the history of a group that has lost its members, or commits without any. It
// records only what may have changed. The positions then stay for forgetAfter without further visits.
func (d *detector) recordWithoutMembers(s *sample, g *state.Group, led *ledPartitions) {
	activeAt, isActive := d.activeAt[g.Name]
	isSearch := s.now >= d.searchAt
	isVisited := isActive || isSearch
	if g.Share || !isVisited {
		return
	}
	hadMembers := d.hadMembers[g.Name]
	delete(d.hadMembers, g.Name)
	changedWithin := 2 * sampleInterval
	if !isActive {
		changedWithin += searchInterval
	}
	dateMs := s.date.UnixMilli()
	s.view.Offsets(g.Name, func(topic string, o *state.Offset) bool {
		age := time.Duration(max(dateMs-o.Mtime, 0)) * time.Millisecond
		tp := id.TopicPartition{Topic: topic, Partition: o.Partition}
		isRead := isSearch && age <= forgetAfter && len(led.fetches[tp]) > 0 // its leader may be new
		if !hadMembers && !isRead && age > changedWithin {
			return true
		}
		if !isActive || activeAt < s.now-age {
			activeAt, isActive = s.now-age, true
			d.activeAt[g.Name] = activeAt
		}
		if led.get(tp) == nil {
			return true
		}
		p := d.positionOf(groupPartition{g.Name, tp}, s.now)
		*p = position{groupPartition: p.groupPartition, fetchedTo: -1, sampledAt: s.now, history: p.history, isMemberless: true}
		o, _ = committedOffset(s.view, g.Name, topic, o.Partition)
		p.history.record(s, o, "")
		return true
	})
}

// isKept reports whether a position outlasts a sample.
func (r *recorder) isKept(p *position, now time.Duration) bool {
	if p.sampledAt == now {
		return true
	}
	return p.isMemberless && now-p.sampledAt <= forgetAfter && r.partitions[p.TopicPartition] != nil
}

// history returns what was recorded of a side in a partition that is led here, or nil.
func (d *detector) history(s *Side, p lag.Partition, now time.Duration) *lag.History {
	d.mu.Lock()
	defer d.mu.Unlock()
	partition := d.partitions[p.TopicPartition]
	if partition == nil {
		return nil
	}
	out := &lag.History{Ends: partition.ends.export(now), Commits: []lag.Mark{{AgoMs: p.CommitAge.Milliseconds(), Offset: p.Committed}}}
	if position := d.positions[groupPartition{s.group, p.TopicPartition}]; s.checked && position != nil {
		h := &position.history
		out.Commits, out.OwnedFor, out.Unfetched = h.commits.export(now), now-h.ownedAt, now-h.fetchedAt
	}
	return out
}
