package partition

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A preferred leader election or a reassignment replaces a leader that is still acknowledging acks=1 writes. So before the new leader begins its
// epoch, it fetches the rest of the previous leader's log. That request also stops further appends there. For replication this is the same as one
// more fetch in the previous epoch. If it fails, the new leader begins with what it has, as after a crash.

// MethodFinalFetch is that call on the cluster port. Request and response are bodies of Fetch at replicaFetchVersion, without a session.
// The request names the previous leader epoch. The response lists only partitions that have records.
const MethodFinalFetch = "replica.final-fetch"

// catchUpWithPredecessors makes the final fetches for those of the partitions that this broker is about to lead.
func (m *Manager) catchUpWithPredecessors(ctx context.Context, v *state.View, partitions []id.TopicPartition) {
	self, _ := m.deps.Self()
	byLeader := map[id.BrokerID][]*replica{}
	for _, tp := range partitions {
		r := m.find(tp)
		row, ok := v.Partition(tp.Topic, tp.Partition)
		if r == nil || !ok || row.Leader != self {
			continue
		}
		r.mu.Lock()
		if r.s.role == following && r.s.epoch+1 == row.LeaderEpoch && r.s.whole && slices.Contains(row.ISR, r.s.leader) {
			byLeader[r.s.leader] = append(byLeader[r.s.leader], r)
		}
		r.mu.Unlock()
	}
	var calls sync.WaitGroup
	for leader, replicas := range byLeader {
		calls.Go(func() {
			for more := true; more; {
				var err error
				if more, err = m.finalFetch(ctx, leader, replicas); err != nil {
					m.log.Info("taking over without a final fetch from the previous leader", slog.Int("broker", int(leader)), slog.Any("error", err))
				}
			}
		})
	}
	calls.Wait()
}

// finalFetch makes one call, and reports whether a log has grown, in which case more records may remain.
func (m *Manager) finalFetch(ctx context.Context, leader id.BrokerID, replicas []*replica) (more bool, err error) {
	req, res := kmsg.NewPtrFetchRequest(), kmsg.NewPtrFetchResponse()
	req.Version, res.Version = replicaFetchVersion, replicaFetchVersion
	topics, sent := map[id.TopicID]int{}, map[partitionKey]followed{}
	for _, r := range replicas {
		r.mu.Lock()
		if l := r.s.log; r.s.role == following {
			at := reachOf(l)
			a := asked{l, replicaAsk{epoch: r.s.epoch, offset: at.end, last: at.epoch}}
			if tail := l.Tail(); tail.End == at.end {
				a.tail = tail
			}
			a.name(req, topics, r.key())
			sent[r.key()] = followed{r: r, asked: a}
		}
		r.mu.Unlock()
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	reply, err := m.deps.Peers.Call(ctx, leader, MethodFinalFetch, req.AppendTo(nil))
	if err != nil {
		return false, err
	}
	if err := res.ReadFrom(reply); err != nil {
		return false, err
	}
	for _, topic := range res.Topics {
		for _, part := range topic.Partitions {
			if p, ok := sent[partitionKey{topic.TopicID, part.Partition}]; ok {
				p.r.appendFinal(p.asked, part.RecordBatches)
				more = more || p.asked.log.LogEnd() > p.asked.offset
			}
		}
	}
	return more, nil
}

// appendFinal appends the records of a final fetch, unless the regular fetcher has changed the log since the request.
func (r *replica) appendFinal(a asked, batches []byte) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	if reachOf(a.log) != (reach{a.last, a.offset}) {
		return
	}
	err := r.disk.admit(len(batches))
	if err == nil {
		_, err = a.log.AppendAsFollower(batches, r.m.logNow())
		err = r.checkDisk("append fetched records", a.log, err)
	}
	if err != nil {
		r.logger.Warn("failed to append the previous leader's last records", slog.Any("error", err))
	}
}

// HandleFinalFetch serves MethodFinalFetch.
func (m *Manager) HandleFinalFetch(payload []byte) ([]byte, error) {
	req, res := kmsg.NewPtrFetchRequest(), kmsg.NewPtrFetchResponse()
	req.Version, res.Version = replicaFetchVersion, replicaFetchVersion
	if err := req.ReadFrom(payload); err != nil {
		return nil, fmt.Errorf("%w: final fetch: %w", ErrInvalidRequest, err)
	}
	left := m.cfg.ReplicaReplyBytes
	for _, wanted := range req.Topics {
		topic, ok := m.view().TopicByID(wanted.TopicID)
		if !ok {
			continue
		}
		out := kmsg.NewFetchResponseTopic()
		out.TopicID = wanted.TopicID
		for i := 0; i < len(wanted.Partitions) && left > 0; i++ {
			part := kmsg.NewFetchResponseTopicPartition()
			part.Partition = wanted.Partitions[i].Partition
			if r, err := m.replicaByID(topic.Name, topic.ID, part.Partition); err == nil {
				part.RecordBatches = r.readFinal(readAsk(&wanted.Partitions[i]), left)
			}
			if len(part.RecordBatches) > 0 {
				left -= len(part.RecordBatches)
				out.Partitions = append(out.Partitions, part)
			}
		}
		res.Topics = append(res.Topics, out)
	}
	return res.AppendTo(nil), nil
}

// readFinal stops appends in the requested epoch and returns the records that the successor lacks. It returns none unless this process led that
// epoch, and the successor's log is a prefix of this one with all committed records.
func (r *replica) readFinal(ask replicaAsk, maxBytes int) []byte {
	r.mu.Lock()
	leads := r.s.role == leading && r.s.epoch == ask.epoch
	if leads {
		r.s.lead.superseded = true
	}
	l, usable := r.s.log, (leads || r.s.role == following && r.s.overEpoch == ask.epoch) && r.s.whole && ask.offset >= r.s.hw
	r.mu.Unlock()
	if !usable || ask.offset >= l.LogEnd() {
		return nil
	}
	if _, diverged := divergence(l, &ask); diverged {
		return nil
	}
	batches, err := l.Read(log.Fetch{Offset: ask.offset, MaxBytes: maxBytes, UpTo: log.All, MinOneBatch: true})
	if r.checkDisk("replica fetch", l, err) != nil || r.row.Load().LeaderEpoch > ask.epoch+1 { // the log may be following a later leader by now
		return nil
	}
	return batches
}
