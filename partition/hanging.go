package partition

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A hanging transaction is open in a log and nowhere else. An unclean election, or lost metadata, can leave one: the marker is lost, and the records are not. Those who
// read committed records would wait for ever. So a new leader looks for them and aborts them.

// hanging are the partitions that are to be looked at.
type hanging struct {
	mu   sync.Mutex
	in   map[id.TopicPartition]bool
	look chan struct{}
}

func newHanging() *hanging {
	return &hanging{in: map[id.TopicPartition]bool{}, look: make(chan struct{}, 1)}
}

func (h *hanging) add(tp id.TopicPartition) {
	h.mu.Lock()
	h.in[tp] = true
	h.mu.Unlock()
	kick(h.look)
}

func (h *hanging) take() map[id.TopicPartition]bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	in := h.in
	h.in = map[id.TopicPartition]bool{}
	return in
}

// hasOpen says whether a replica is here and has open transactions.
func (m *Manager) hasOpen(tp id.TopicPartition) bool {
	r := m.find(tp)
	if r == nil {
		return false
	}
	l := r.soundLog() // in a damaged one it may be the marker that cannot be read
	return l != nil && len(l.OpenTransactions()) > 0
}

func (m *Manager) endHanging(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.hanging.look:
		}
		in := m.hanging.take()
		maps.DeleteFunc(in, func(tp id.TopicPartition, _ bool) bool { return !m.hasOpen(tp) })
		for len(in) > 0 && ctx.Err() == nil {
			err := m.catchUp(ctx)
			if err == nil {
				break
			}
			select {
			case <-ctx.Done():
			case <-time.After(proposePause):
			}
		}
		for tp := range in {
			if r := m.find(tp); r != nil && ctx.Err() == nil {
				if err := r.abortHanging(); err != nil {
					r.logger.Debug("failed to abort hanging transactions; the next leader will retry", slog.Any("error", err))
				}
			}
		}
	}
}

// catchUp returns when this broker knows what was committed before the call. Transactions whose records are in a log may still be unknown here.
func (m *Manager) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := m.deps.Proposer.Propose(ctx, &statepb.Command{Version: state.CommandVersion, Level: state.MinLevel, Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	return err
}

// AbortHanging ends the transactions that are open in the logs of partitions and nowhere else, for an operator who asks for it.
func (m *Manager) AbortHanging(ctx context.Context, in []id.TopicPartition) []error {
	out := make([]error, len(in))
	behind := m.catchUp(ctx)
	for i, tp := range in {
		r, err := m.replica(tp.Topic, tp.Partition)
		switch {
		case err != nil:
			out[i] = err
		case behind != nil:
			out[i] = fmt.Errorf("%w: %s: cannot determine the open transactions: %w", ErrNotLeader, r, behind)
		default:
			out[i] = r.abortHanging()
		}
	}
	return out
}

func (r *replica) abortHanging() error {
	_, err := r.appendMarkers(func(v *state.View, l *log.Log) (due []log.Marker) {
		open := l.OpenTransactions()
		if len(open) == 0 {
			return nil
		}
		ending := replication.Ending(v, r.topicIDPartition())
		for _, t := range open {
			if ending(state.ProducerEpoch{ID: t.ProducerID, Epoch: t.Epoch}) {
				continue
			}
			r.logger.Warn("aborting a hanging transaction whose marker was lost in an unclean election or a disk failure",
				slog.Int64("producer", t.ProducerID), slog.Int("epoch", int(t.Epoch)), slog.Int64("firstOffset", int64(t.First)))
			due = append(due, log.Marker{ProducerID: t.ProducerID, ProducerEpoch: t.Epoch})
		}
		return due
	})
	return err
}
