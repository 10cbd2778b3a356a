package replica

import (
	"context"
	"log/slog"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A preferred leader election or a reassignment replaces a leader that is still acknowledging acks=1 writes. So before the new leader begins its
// epoch, it fetches the rest of the previous leader's log. That request also stops further appends there. For replication this is the same as one
// more fetch in the previous epoch. If it fails, the new leader begins with what it has, as after a crash. If the new leader receives
// records that it cannot store, it hands the partition back.

// Predecessor returns the broker to which a replica owes a final fetch before it leads in row's epoch, or NoBroker.
func (s *Set) Predecessor(r *Replica, row *state.Partition) id.BrokerID {
	self, _ := s.env.Self()
	r.mu.Lock()
	defer r.mu.Unlock()
	succeeds := row.Leader == self && r.lead.role == Following && r.lead.epoch+1 == row.LeaderEpoch
	if succeeds && r.repair.complete && slices.Contains(row.ISR, r.lead.leader) {
		return r.lead.leader
	}
	return id.NoBroker
}

// FetchFromPredecessor makes the final fetches of replicas that have the same Predecessor.
func (s *Set) FetchFromPredecessor(ctx context.Context, leader id.BrokerID, replicas []*Replica) {
	for more := true; more; {
		var err error
		if more, err = s.finalFetch(ctx, leader, replicas); err != nil {
			s.env.Log.Info("taking over without a final fetch from the previous leader", slog.Int("broker", int(leader)), slog.Any("error", err))
		}
	}
}

// finalFetch makes one call, and reports whether a log has grown, in which case more records may remain.
func (s *Set) finalFetch(ctx context.Context, leader id.BrokerID, replicas []*Replica) (more bool, err error) {
	type pending struct {
		r   *Replica
		log *log.Log
		end replication.EpochEnd
	}
	req, sent := peerwire.Request{Replica: id.NoBroker, SessionEpoch: peerwire.NoSession}, map[state.TopicIDPartition]pending{}
	for _, r := range replicas {
		r.mu.Lock()
		if r.lead.role == Following {
			pos := r.lead.position(r.store.log.LogEnd(), true)
			req.Positions, sent[pos.Key] = append(req.Positions, pos), pending{r, r.store.log, replication.EpochEnd{Epoch: pos.LastEpoch, End: pos.Offset}}
		}
		r.mu.Unlock()
	}
	ctx, cancel := context.WithTimeout(ctx, env.PeerTimeout)
	defer cancel()
	reply, err := s.env.Call(ctx, leader, peerwire.MethodFinalFetch, req.AppendTo(nil))
	if err != nil {
		return false, err
	}
	res, err := peerwire.ReadResponse(reply)
	if err != nil {
		return false, err
	}
	for _, part := range res.Partitions {
		if p, ok := sent[part.Key]; ok {
			p.r.appendFinal(p.log, p.end, part.Records)
			more = more || p.log.LogEnd() > p.end.End
		}
	}
	return more, nil
}

// appendFinal appends the records of a final fetch, unless the regular fetcher has changed the log since the request.
func (r *Replica) appendFinal(l *log.Log, end replication.EpochEnd, batches []byte) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	if replication.EndOf(l) != end {
		return
	}
	err := r.Dir.Admit(len(batches))
	if err == nil {
		_, err = l.AppendAsFollower(batches, r.env.LogNow())
		err = r.CheckError("append fetched records", l, err)
	}
	if err != nil {
		r.Logger().Warn("failed to append the previous leader's last records; handing the partition back", slog.Any("error", err))
		r.mu.Lock()
		defer r.mu.Unlock()
		r.lead.decline()
	}
}

// declinedElection is a leader epoch that a follower did not begin, because its predecessor has more records.
type declinedElection struct {
	epoch       id.LeaderEpoch
	predecessor id.BrokerID
}

// decline makes mayLead refuse the epoch after the one that this replica follows in.
func (ld *leadership) decline() { ld.declined = &declinedElection{ld.epoch + 1, ld.leader} }

// is accepts a nil receiver.
func (d *declinedElection) is(epoch id.LeaderEpoch) bool { return d != nil && d.epoch == epoch }

// ReadFinal stops appends in the requested epoch and returns the records that the successor lacks. It returns none unless this process led that
// epoch, and the successor's log is a prefix of this one with all committed records.
func (r *Replica) ReadFinal(pos replication.Position, maxBytes int) []byte {
	r.mu.Lock()
	leads := r.lead.supersede(pos.Epoch)
	l, usable := r.store.log, (leads || r.lead.role == Following && r.lead.finishedEpoch == pos.Epoch) && r.repair.complete && pos.Offset >= r.store.hw
	r.mu.Unlock()
	if !usable || pos.Offset >= l.LogEnd() {
		return nil
	}
	if _, diverged := divergence(l, &pos); diverged {
		return nil
	}
	batches, err := l.Read(log.Fetch{Offset: pos.Offset, MaxBytes: maxBytes, UpTo: log.All, MinOneBatch: true})
	if r.CheckError("replica fetch", l, err) != nil || r.Row().LeaderEpoch > pos.Epoch+1 { // the log may be following a later leader by now
		return nil
	}
	return batches
}

// supersede stops writes in an epoch, and reports whether this replica leads in it.
func (ld *leadership) supersede(epoch id.LeaderEpoch) (leads bool) {
	if leads = ld.leadsIn(epoch); leads {
		ld.term.superseded = true
	}
	return leads
}
