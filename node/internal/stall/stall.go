// Package stall finds the partitions that have lag, belong to a live group, and are neither fetched nor
// committed, whatever the cause. It only reports. The package does no I/O and reads no clock.
//
// Each broker checks the partitions that it leads. A fetch names no group, so fetches are matched with
// members by client ID and address (readers.go). In doubt, a fetch counts as the group's.
package stall

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	sampleInterval = 5 * time.Second
	// stalledAfter exceeds the 60 s between a JVM consumer's automatic commits. A slow consumer with a full
	// buffer shows no other sign of life.
	stalledAfter = 70 * time.Second
	// abandonedAfter applies if the partition has no owner, or its owner has stopped its fetchers.
	abandonedAfter = 30 * time.Second
)

// Fetch is a connection's last fetch of a partition.
type Fetch struct {
	ClientID, Host string
	Offset         id.Offset // -1: it reads from another replica
}

// Log is the readable range of a partition.
type Log struct{ Start, LastStable, HighWatermark id.Offset }

// Sample is what one broker knows at one time.
type Sample struct {
	Now     time.Duration // monotonic
	View    *state.View
	Fetches map[id.TopicPartition][]Fetch
	// Log returns false for a partition that this broker does not serve as the leader.
	Log func(id.TopicPartition) (Log, bool)
}

// Detector compares consecutive samples. The zero value is ready for use. Only Found may be called
// concurrently.
type Detector struct {
	lagging map[groupPartition]position // in the previous sample
	dueAt   time.Duration
	found   atomic.Pointer[[]display.Stall]
}

// Due reports whether it is time for the next sample.
func (d *Detector) Due(now time.Duration) bool { return now >= d.dueAt }

// Found returns the stalls as of the last sample, ordered by group, topic and partition. The result is shared.
func (d *Detector) Found() []display.Stall {
	if found := d.found.Load(); found != nil {
		return *found
	}
	return nil
}

type groupPartition struct {
	group string
	id.TopicPartition
}

// position is a group's progress in a partition.
type position struct {
	committed id.Offset // -1: none
	fetched   []id.Offset
	since     time.Duration // when either last moved
}

// movedFrom ignores a repeated commit or fetch of the same offset.
func (p position) movedFrom(before position) bool {
	return p.committed != before.committed || slices.ContainsFunc(p.fetched, func(o id.Offset) bool { return !slices.Contains(before.fetched, o) })
}

// Check compares a sample with the previous one.
func (d *Detector) Check(s Sample) {
	var stalls []display.Stall
	before, clients := d.lagging, clientsOf(s.View)
	d.lagging = map[groupPartition]position{}
	for g := range s.View.Groups {
		for _, tp := range subscribedPartitions(s.View, g) {
			log, leads := s.Log(tp)
			now := position{committed: -1, since: s.Now}
			if o, ok := s.View.Offset(g.Name, tp.Topic, tp.Partition); ok {
				now.committed = o.Offset
			}
			next := max(now.committed, log.Start)
			if !leads || next >= log.LastStable {
				continue
			}
			r := clients.readerOf(g, tp)
			for _, f := range s.Fetches[tp] {
				if r.mayHaveSent(f) {
					now.fetched = append(now.fetched, f.Offset)
				}
			}
			if slices.ContainsFunc(now.fetched, log.needsNoFetch) {
				continue
			}
			key := groupPartition{g.Name, tp}
			if was, lagged := before[key]; lagged && !now.movedFrom(was) {
				now.since = was.since
			}
			d.lagging[key] = now
			if idle := s.Now - now.since; idle >= stalledAfter || idle >= abandonedAfter && (r.unowned || r.stopped) {
				stalls = append(stalls, display.Stall{Group: g.Name, Topic: tp.Topic, Partition: tp.Partition, Lag: int64(log.HighWatermark - next),
					Seconds: int64(idle.Seconds()), Owner: state.Clip(r.owner), Unowned: r.unowned})
			}
		}
	}
	d.dueAt = s.Now + sampleInterval
	d.found.Store(&stalls)
}

// needsNoFetch reports whether a client at an offset has read everything, or reads from another replica.
func (l Log) needsNoFetch(offset id.Offset) bool {
	return offset < 0 || l.LastStable <= offset && offset <= l.HighWatermark
}
