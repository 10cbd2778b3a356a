package task

import "github.com/barnabas-mq/barnabas/internal/base/id"

// This file decides which of the reconciler's tasks may run at the same time. It has no I/O,
// goroutines or locks.
//
// There are three kinds of task: the update of one partition, the deletion of a topic's logs, and the
// scan for unknown directories. Invariants:
//   - A partition has at most one update at a time, and one follows every request for it.
//   - No log is opened or closed by an update during the scan, or between the request and the end of a
//     deletion with its topic's name. An open replica still receives its role.
//   - A deletion starts when no other task with its name is running, and the scan when none at all is.

// ScheduleUpdate is permission to update a partition.
type ScheduleUpdate struct {
	id.TopicPartition
	// RoleOnly forbids opening or closing the log. A full update follows.
	RoleOnly bool
}

// Schedule tracks the tasks. D describes a deletion.
type Schedule[D any] struct {
	// updating holds the running updates. The value is true if another was requested meanwhile.
	updating map[id.TopicPartition]bool
	updates  map[string]int // the number of those by topic; no zeros
	// postponed holds, by topic, the partitions that await a full update.
	postponed map[string]map[int32]struct{}

	toDelete map[string][]D  // by topic name, in the order of their requests
	deleting map[string]bool // topic names

	scanDue, scanning bool
}

// NewSchedule returns a schedule without tasks.
func NewSchedule[D any]() *Schedule[D] {
	return &Schedule[D]{updating: map[id.TopicPartition]bool{}, updates: map[string]int{},
		postponed: map[string]map[int32]struct{}{}, toDelete: map[string][]D{}, deleting: map[string]bool{}}
}

// StartUpdates returns the updates to start now. EndUpdate and Resumed return the others later.
func (s *Schedule[D]) StartUpdates(requested []id.TopicPartition) (started []ScheduleUpdate) {
	for _, tp := range requested {
		_, running := s.updating[tp]
		s.updating[tp] = running
		if running {
			continue
		}
		s.updates[tp.Topic]++
		u := ScheduleUpdate{tp, s.directoriesInUse(tp.Topic)}
		if u.RoleOnly {
			if s.postponed[tp.Topic] == nil {
				s.postponed[tp.Topic] = map[int32]struct{}{}
			}
			s.postponed[tp.Topic][tp.Partition] = struct{}{}
		}
		started = append(started, u)
	}
	return started
}

func (s *Schedule[D]) directoriesInUse(topic string) bool {
	return s.scanning || s.deleting[topic] || len(s.toDelete[topic]) > 0
}

// EndUpdate reports whether the partition must be requested again.
func (s *Schedule[D]) EndUpdate(tp id.TopicPartition) (again bool) {
	again = s.updating[tp]
	delete(s.updating, tp)
	s.updates[tp.Topic]--
	if s.updates[tp.Topic] == 0 {
		delete(s.updates, tp.Topic)
	}
	return again
}

// Resumed returns the partitions that must be requested again, because their full update is now possible.
func (s *Schedule[D]) Resumed() (again []id.TopicPartition) {
	for topic, partitions := range s.postponed {
		if s.directoriesInUse(topic) {
			continue
		}
		for p := range partitions {
			again = append(again, id.TopicPartition{Topic: topic, Partition: p})
		}
		delete(s.postponed, topic)
	}
	return again
}

// RequestDeletion queues a deletion under the name that its topic had.
func (s *Schedule[D]) RequestDeletion(topic string, d D) {
	s.toDelete[topic] = append(s.toDelete[topic], d)
}

// StartDeletions returns the deletions to start now.
func (s *Schedule[D]) StartDeletions() (started []D) {
	for topic, deletions := range s.toDelete {
		if !s.scanning && !s.deleting[topic] && s.updates[topic] == 0 {
			started = append(started, deletions...)
			s.deleting[topic] = true
			delete(s.toDelete, topic)
		}
	}
	return started
}

// EndDeletion ends all started deletions with a name.
func (s *Schedule[D]) EndDeletion(topic string) { delete(s.deleting, topic) }

// RequestScan asks for a scan that begins after this call.
func (s *Schedule[D]) RequestScan() { s.scanDue = true }

// StartScan reports whether to start the scan now.
func (s *Schedule[D]) StartScan() bool {
	otherTasks := len(s.updating) + len(s.postponed) + len(s.toDelete) + len(s.deleting)
	if !s.scanDue || s.scanning || otherTasks > 0 {
		return false
	}
	s.scanDue, s.scanning = false, true
	return true
}

// EndScan ends the scan.
func (s *Schedule[D]) EndScan() { s.scanning = false }
