package partition

import (
	"context"
	"log/slog"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/maintenance"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// reconcile starts the tasks that make the replicas match the metadata. It waits for none of them and does no I/O,
// so a hung disk or a busy log delays only the tasks that need it.
//
// Each time it wakes, it takes the batch of queued work (workqueue.go). It then starts the deletion of deleted
// topics, the updates of the affected partitions, and a scan for directories that the metadata does not know.
// task.Schedule holds back a task that conflicts with a running one.
func (m *Manager) reconcile(ctx context.Context) {
	tasks := task.NewSchedule[maintenance.DeletedTopic]()
	var nextScan scanScope
	for m.work.kick.Wait(ctx) {
		b := m.work.take()
		v := m.env.View()
		if b.all { // deletions that this broker missed, before other topics claim the directory names
			for _, t := range v.DeletedTopics() {
				b.deleted = append(b.deleted, maintenance.DeletedTopic{Name: t.Topic.Name, ID: t.Topic.ID})
			}
		}
		wantsScan := b.all || len(b.returned) > 0
		// Without this broker's ID or any metadata, every directory would look unknown.
		if self, _ := m.env.Self(); wantsScan && self != id.NoBroker && v.Index() > 0 {
			tasks.RequestScan()
			nextScan.add(&b)
		}
		b.reportTo(tasks)
		if deleted := tasks.StartDeletions(); len(deleted) > 0 {
			m.env.Go(func(context.Context) {
				m.deleter.DeleteTopics(deleted)
				m.work.ended(func(e *endedTasks) { e.deletions = append(e.deletions, deleted...) })
			})
		}
		if updates := tasks.StartUpdates(m.affected(v, &b)); len(updates) > 0 {
			given := make(chan struct{})
			m.work.rolesAssigned.Store(&given)
			m.env.Go(func(ctx context.Context) {
				defer close(given)
				newUpdateRound(m, v, updates).run(ctx)
			})
		}
		if ctx.Err() == nil && tasks.StartScan() { // after a cancellation, updates end without opening their logs
			scope := nextScan
			nextScan = scanScope{}
			m.env.Go(func(context.Context) {
				m.scan(v, scope)
				m.work.ended(func(e *endedTasks) { e.scan = true })
			})
		}
		if len(b.brokers) > 0 || b.all {
			m.env.Go(func(context.Context) { m.sessions.EvictDead() })
			m.replicas.BrokersChanged(v)
		}
	}
}

// scanScope is the log directories that a scan covers.
type scanScope struct {
	all      bool
	returned []*logdir.Dir // back online; scans and deletions have skipped them while they were offline
}

func (s *scanScope) add(b *batch) {
	s.all = s.all || b.all
	s.returned = append(s.returned, b.returned...)
}

// scan looks for unknown directories. The first scan of all log directories completes the startup.
func (m *Manager) scan(v *state.View, scope scanScope) {
	if !scope.all {
		m.deleter.ScanReturned(v, scope.returned)
		return
	}
	m.deleter.ScanUnknown(v)
	if task.Closed(m.ready) {
		return
	}
	for _, d := range m.dirs.All {
		d.Started()
	}
	if err := m.replicas.CheckpointEnds(m.replicas.All()); err != nil { // persist known losses before the logs are relied on
		m.env.Log.Warn("failed to write the log end file at startup", slog.Any("error", err))
	}
	close(m.ready)
}

// StartProgress says how far the logs have been opened before Ready, or returns "" if that is not under way.
// It never blocks.
func (m *Manager) StartProgress() string {
	if task.Closed(m.ready) {
		return ""
	}
	return m.dirs.DescribeProgress()
}

// affected lists the partitions that a batch of work concerns.
// It adds them to b.partitions.
func (m *Manager) affected(v *state.View, b *batch) []id.TopicPartition {
	set := b.partitions
	add := func(topic string) {
		v.Partitions(topic, func(p int32, _ *state.Partition) bool {
			set[id.TopicPartition{Topic: topic, Partition: p}] = struct{}{}
			return true
		})
	}
	for t := range b.topics {
		add(t)
	}
	for t := range b.configs {
		add(t)
	}
	if b.all {
		v.Topics(func(t *state.Topic) bool { add(t.Name); return true })
		for _, r := range m.replicas.All() {
			set[r.ID] = struct{}{}
		}
	}
	byTopic := map[string][]int32{} // in this order, neighbours in memory are visited together
	for tp := range set {
		byTopic[tp.Topic] = append(byTopic[tp.Topic], tp.Partition)
	}
	out := make([]id.TopicPartition, 0, len(set))
	for topic, partitions := range byTopic {
		slices.Sort(partitions)
		for _, p := range partitions {
			out = append(out, id.TopicPartition{Topic: topic, Partition: p})
		}
	}
	return out
}

// rolledBack reports whether logs opened now come from a restored data directory. Logs opened after
// startup never do.
func (m *Manager) rolledBack() bool {
	return !task.Closed(m.ready) && m.dirRolledBack()
}

// MoveReplica moves a replica to the log directory dir, named as in DiskInfo. Errors:
// ErrLogDirNotFound, ErrStorage, and ErrUnknownTopicOrPartition or ErrReplicaNotAvailable if the
// replica is not here yet, in which case it will be created in dir.
func (m *Manager) MoveReplica(topic string, partition int32, dir string) error {
	return m.moves.Move(topic, partition, dir)
}
