package mirror

import (
	"context"
	"errors"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Mirrored batches keep the source's leader epochs, producer IDs and coordinator epochs. Before
// they are appended, this cluster's counters for all three are raised through Raft, so that the
// values it issues after a failover do not conflict with them.

// Counters are raised further than needed, so that the source's next elections and producers cost no metadata write.
const (
	epochMargin    = 100
	producerMargin = 10_000
)

// need is a partition that waits for higher counters.
type need struct {
	sink *sink
	counters
}

// mayCopy reports whether the sink (sink.go) should fetch from the source now. It must not while a rewind, which
// truncates the log to what it shares with the source, is pending (rewind.go).
func (s *sink) mayCopy() bool {
	m, ok := s.env.View().Mirror(s.mirror)
	return ok && s.active(m) && !s.replica.Row().RewindPending && s.replica.Meta.Mirror() == s.mirror
}

// active reports whether the partition follows the source.
func (s *sink) active(m *state.Mirror) bool { return !m.Paused && !m.FailingOver(s.replica.ID.Topic) }

// requestRewind starts a resync without an operator.
func (s *sink) requestRewind(ctx context.Context) error {
	_, err := propose(ctx, s.env, &statepb.Command{
		Body: &statepb.Command_RequestRewind{RequestRewind: &statepb.RequestRewind{
			Mirror:     s.mirror,
			Partitions: []*statepb.TopicPartitions{{TopicId: s.replica.TopicID[:], Partitions: []int32{s.replica.ID.Partition}}},
		}},
	})
	return err
}

// reserve reports whether the metadata's counters are beyond those of some batches. If not, it has them raised.
func (s *sink) reserve(epoch id.LeaderEpoch, c counters) bool {
	v := s.env.View()
	_, coordinator := v.Controller()
	if c.leaderEpoch < epoch && c.producerID < v.NextProducerID() && c.coordinatorEpoch <= coordinator {
		return true
	}
	s.link.needs.Add(need{s, c})
	s.link.wake.Notify()
	return false
}

// raiseCounters serves all waiting partitions with one command.
func (l *link) raiseCounters(ctx context.Context) {
	needs, cmd := l.needs.Take(), &statepb.RaiseMirrorEpochs{}
	if len(needs) == 0 {
		return
	}
	for _, n := range needs {
		r := n.sink.replica
		part := &statepb.MirrorEpoch{TopicId: r.TopicID[:], Partition: r.ID.Partition}
		if n.leaderEpoch >= r.Row().LeaderEpoch {
			// max guards against overflow; the command rejects such an epoch.
			part.LeaderEpoch = int32(max(n.leaderEpoch, n.leaderEpoch+epochMargin))
		}
		cmd.Partitions = append(cmd.Partitions, part)
		cmd.NextProducerId = max(cmd.NextProducerId, n.producerID+producerMargin)
		cmd.CoordinatorEpoch = max(cmd.CoordinatorEpoch, n.coordinatorEpoch)
	}
	res, err := propose(ctx, l.env, &statepb.Command{Body: &statepb.Command_RaiseMirrorEpochs{RaiseMirrorEpochs: cmd}})
	for i, n := range needs {
		if err != nil {
			n.sink.fail(err)
		} else if i < len(res.Parts) && res.Parts[i].Code != statepb.Code_OK {
			n.sink.fail(localFault(errors.New(res.Parts[i].Text)))
		}
	}
}

// reportRewind ends a rewind, and with it the leader epoch.
func (s *sink) reportRewind(ctx context.Context, snap replica.Snapshot) error {
	self, _ := s.env.Self()
	r, out := s.replica, s.unreported
	report := &statepb.CompleteRewind{TopicId: r.TopicID[:], Partition: r.ID.Partition, LeaderEpoch: int32(snap.Epoch),
		FromOffset: int64(out.from), ToOffset: int64(out.to), Records: out.records, Broker: int32(self), File: out.dir}
	if r.Meta.Tier() != nil {
		report.TieredLogEnd = int64(snap.Log.LogEnd())
	}
	_, err := propose(ctx, s.env, &statepb.Command{Body: &statepb.Command_CompleteRewind{CompleteRewind: report}})
	if err == nil {
		s.unreported = saved{}
	}
	return err
}

func propose(ctx context.Context, e *env.Env, cmd *statepb.Command) (*statepb.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	cmd.Version = state.CommandVersion
	res, err := e.Propose(ctx, cmd)
	if err == nil && res.Code != statepb.Code_OK {
		err = errors.New(res.Text)
	}
	if err != nil {
		return nil, localFault(err)
	}
	return res, nil
}
