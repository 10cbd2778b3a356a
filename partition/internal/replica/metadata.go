package replica

import (
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Metadata is what the cluster metadata says about one partition. It needs no lock.
//
// Invariant: the row's partition epoch never decreases, and the row of a deleted topic is final.
type Metadata struct {
	env     *env.Env
	tp      id.TopicPartition
	topicID id.TopicID

	// row is the latest applied metadata. Requests in older epochs fail at once; the role follows later.
	row  atomic.Pointer[state.Partition]
	conf atomic.Pointer[TopicConfig]
}

func (m *Metadata) init(e *env.Env, tp id.TopicPartition, topic id.TopicID, row *state.Partition, conf *TopicConfig) {
	m.env = e
	m.tp = tp
	m.topicID = topic
	m.row.Store(row)
	m.conf.Store(conf)
}

func (m *Metadata) String() string { return fmt.Sprintf("%s-%d", m.tp.Topic, m.tp.Partition) }

func (m *Metadata) key() state.TopicIDPartition {
	return state.TopicIDPartition{Topic: m.topicID, Partition: m.tp.Partition}
}

func (m *Metadata) logger() *slog.Logger {
	return m.env.Log.With(slog.String("topic", m.tp.Topic), slog.Int("partition", int(m.tp.Partition)))
}

// Row returns the partition's latest metadata. Its HasCommitted reports whether a replica is electable: in the ISR,
// or an eligible leader replica (KIP-966).
func (m *Metadata) Row() *state.Partition { return m.row.Load() }

// Growth returns what conversion has added to the records. Row may lack the latest, which has no new partition epoch.
func (m *Metadata) Growth() conversion.Growth {
	row, ok := m.env.View().Partition(m.tp.Topic, m.tp.Partition)
	if !ok {
		return nil
	}
	return row.Growth
}

// Config returns the topic's configuration.
func (m *Metadata) Config() *TopicConfig { return m.conf.Load() }

// configure stores conf, and reports whether it differs from the previous configuration.
func (m *Metadata) configure(conf *TopicConfig) (changed bool) {
	old := m.conf.Swap(conf)
	return old != conf && *old != *conf
}

func (m *Metadata) minISR() int { return m.Row().MinISR(m.Config().MinISR) }

// goneError is the error for requests to a replica that is closed.
func (m *Metadata) goneError() error {
	if m.Deleted() {
		return errcode.ErrUnknownTopicOrPartition
	}
	return errcode.ErrNotLeader
}

// updateRow stores row unless it is stale, as the reconciler's may be.
func (m *Metadata) updateRow(row *state.Partition) {
	for {
		old := m.row.Load()
		if old.Epoch >= row.Epoch {
			return
		}
		stored := m.row.CompareAndSwap(old, row)
		if stored {
			return
		}
	}
}

// deletedRow stands in for the metadata of a deleted partition. Its epochs are above those of every request.
var deletedRow = &state.Partition{Leader: id.NoBroker, LeaderEpoch: 1<<31 - 1, Epoch: 1<<31 - 1}

// Deleted reports whether the deletion of the topic has been applied. That is final: if
// the topic is undeleted, the log is opened as a new Replica.
func (m *Metadata) Deleted() bool { return m.Row() == deletedRow }
