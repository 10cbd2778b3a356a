package partition

import (
	"context"
	"log/slog"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/maintenance"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// reconcile is the goroutine that opens, updates and deletes replicas to match the metadata.
func (m *Manager) reconcile(ctx context.Context) {
	first := true
	for m.work.kick.Wait(ctx) {
		b := m.work.take()
		v := m.env.View()
		if b.all { // deletions that this broker missed, before other topics claim the directory names
			for _, t := range v.DeletedTopics() {
				b.deleted = append(b.deleted, maintenance.DeletedTopic{Name: t.Topic.Name, ID: t.Topic.ID})
			}
		}
		if len(b.deleted) > 0 {
			m.deleter.DeleteTopics(b.deleted)
		}
		affected := m.affected(v, &b)
		m.replicas.FetchFromPredecessors(ctx, v, affected)
		configs := map[string]func() *replica.TopicConfig{} // shared by the replicas of a topic
		for _, tp := range affected {
			if configs[tp.Topic] == nil {
				if t, ok := v.Topic(tp.Topic); ok {
					configs[t.Name] = sync.OnceValue(func() *replica.TopicConfig { return m.configOf(v, t.Name, t.ID) })
				}
			}
		}
		given := make(chan struct{})
		m.work.rolesAssigned.Store(&given)
		InParallel(affected, m.cfg.Workers, func(tp id.TopicPartition) {
			if ctx.Err() == nil {
				m.reconcilePartition(ctx, v, tp, configs[tp.Topic])
			}
		})
		close(given)
		m.deleter.DeleteReassigned()
		if self, _ := m.env.Self(); b.all && self != id.NoBroker && v.Index() > 0 && ctx.Err() == nil {
			m.deleter.ScanUnknown(v, m.localDeleteDelay(v, ""))
			if first {
				for _, d := range m.dirs.All {
					d.Started()
				}
				if err := m.replicas.Checkpoint(m.replicas.All()); err != nil { // persist known losses before the logs are relied on
					m.env.Log.Warn("failed to checkpoint log end offsets at startup", slog.Any("error", err))
				}
				close(m.ready)
			}
			first = false
		}
		if len(b.brokers) > 0 || b.all {
			m.sessions.EvictDead()
			m.replicas.BrokersChanged(v)
		}
	}
}

// affected lists the partitions that a batch of work concerns.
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

// reconcilePartition makes one replica match v.
func (m *Manager) reconcilePartition(ctx context.Context, v *state.View, tp id.TopicPartition, config func() *replica.TopicConfig) {
	self, _ := m.env.Self()
	topic, ok := v.Topic(tp.Topic)
	row, ok2 := v.Partition(tp.Topic, tp.Partition)
	wanted := ok && ok2 && slices.Contains(row.Replicas, self)
	r := m.replicas.Find(tp)
	if r != nil && (!wanted || r.TopicID != topic.ID || r.Meta.Deleted()) {
		recovered := ok2 && state.Leapt(r.Status().Epoch, row.LeaderEpoch) // a metadata recovery may have lost the assignment
		reassigned := ok && ok2 && r.TopicID == topic.ID && !wanted
		if reassigned && !recovered && !r.MayHoldLostRecords() {
			m.replicas.Close(r, (*log.Log).Abandon)
			m.deleter.Reassigned(r)
		} else {
			m.replicas.Close(r, (*log.Log).Close)
			if reassigned { // report the directory
				m.work.everything()
				m.work.wake()
			}
		}
		r = nil
	}
	if !wanted {
		m.moves.Cancel(tp)
		return
	}
	var moved *replica.Replica
	if r != nil && (m.replicas.RebuildIfRequested(r, row, m.moves.Cancel) || m.moves.Finish(ctx, r)) {
		r, moved = nil, r
	}
	conf := config()
	if r == nil {
		r = m.replicas.Open(tp, topic.ID, row, conf, m.dirs.Place(tp, topic.ID, conf.Log, m.moves.TakeDestination), m.rolledBack())
		if moved != nil {
			r.Inherit(moved, row)
		}
	}
	r.Update(v, row, conf, m.rolledBack())
	m.mirrors.Update(r)
	m.restores.Update(r)
}

// rolledBack reports whether logs opened now come from a restored data directory. Logs opened after
// startup never do.
func (m *Manager) rolledBack() bool {
	select {
	case <-m.ready:
		return false
	default:
		return m.restored()
	}
}

// MoveReplica moves a replica to the log directory dir, named as in DiskInfo. Errors:
// ErrLogDirNotFound, ErrStorage, and ErrUnknownTopicOrPartition or ErrReplicaNotAvailable if the
// replica is not here yet, in which case it will be created in dir.
func (m *Manager) MoveReplica(topic string, partition int32, dir string) error {
	return m.moves.Move(topic, partition, dir)
}
