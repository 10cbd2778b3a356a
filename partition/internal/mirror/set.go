// Package mirror copies records from other clusters into the mirrored partitions that this broker leads (docs/design/mirroring.md).
package mirror

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Status is documented at partition.MirrorStatus.
type Status struct {
	Mirror, Topic                             string
	Partition                                 int32
	End, HighWatermark, LastStable, SourceEnd id.Offset
	OpenTransactions                          int
	SinceCaughtUp, SinceContact               time.Duration
	Fault, Reason                             string

	Start, CompactedTo                               id.Offset
	Transactional, Unverified, Retaining, RolledBack bool
}

// Set has one link for each mirror of which this broker leads a partition.
type Set struct {
	env *env.Env

	mu    sync.Mutex // taken before a link's
	links map[string]*link
}

// NewSet starts nothing.
func NewSet(e *env.Env) *Set { return &Set{env: e, links: map[string]*link{}} }

// Update starts copying if the replica leads a mirrored partition. Links notice by themselves when that ends.
func (s *Set) Update(r *replica.Replica) {
	name := r.Mirror()
	if name == "" || r.Status().Role != replica.Leading {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.links[name]
	if l == nil {
		l = &link{env: s.env, name: name, wake: task.NewSignal(), sinks: map[state.TopicIDPartition]*sink{}, retire: s.retire}
		s.links[name] = l
		s.env.Go(l.run)
	}
	l.add(r)
}

// retire removes a link that has no partitions left.
func (s *Set) retire(l *link) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.size() > 0 {
		return false
	}
	delete(s.links, l.name)
	return true
}

// Status lists the partitions in no order.
func (s *Set) Status() (all []Status) {
	s.mu.Lock()
	links := slices.Collect(maps.Values(s.links))
	s.mu.Unlock()
	for _, l := range links {
		for _, sink := range l.current() {
			if st, ok := sink.status(); ok {
				all = append(all, st)
			}
		}
	}
	return all
}
