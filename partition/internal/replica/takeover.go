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

// A preferred leader election or a reassignment replaces a leader, the predecessor, that is still
// acknowledging acks=1 writes. So before its successor begins its epoch, it makes a final fetch for the
// rest of the predecessor's log. That request also stops further appends there. For replication this is
// the same as one more fetch in the previous epoch.
//
// If the fetch fails, the successor begins with what it has, as after a crash. If it receives records
// that it cannot store, it declines the epoch and hands the partition back (resign.go).
//
// Invariant: both logs are complete, which means known to have every committed record. The successor
// then only gains uncommitted records of the epoch that it has just followed.

// Predecessor returns the broker to which a replica owes a final fetch before it leads in row's epoch, or NoBroker.
func (s *Set) Predecessor(r *Replica, row *state.Partition) id.BrokerID {
	self, _ := s.env.Self()
	r.mu.Lock()
	defer r.mu.Unlock()
	followedPreviousEpoch := r.lead.role == Following && r.lead.epoch+1 == row.LeaderEpoch
	switch {
	case row.Leader != self || !followedPreviousEpoch:
		return id.NoBroker
	case !r.repair.complete:
		return id.NoBroker // it will compare logs with all replicas instead
	case !slices.Contains(row.ISR, r.lead.leader):
		return id.NoBroker // the predecessor is down, or its log is unfit
	}
	return r.lead.leader
}

// FetchFromPredecessor makes the final fetches of replicas that have the same Predecessor.
func (s *Set) FetchFromPredecessor(ctx context.Context, leader id.BrokerID, replicas []*Replica) {
	for more := true; more; {
		var err error
		more, err = s.finalFetch(ctx, leader, replicas)
		if err != nil {
			s.env.Log.Info("taking over without a final fetch from the previous leader",
				slog.Int("broker", int(leader)), slog.Any("error", err))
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
	req := peerwire.Request{Replica: id.NoBroker, SessionEpoch: peerwire.NoSession}
	sent := map[state.TopicIDPartition]pending{}
	for _, r := range replicas {
		r.mu.Lock()
		if r.lead.role == Following {
			pos := r.lead.position(r.store.log.LogEnd(), true)
			req.Positions = append(req.Positions, pos)
			sent[pos.Key] = pending{r, r.store.log, replication.EpochEnd{Epoch: pos.LastEpoch, End: pos.Offset}}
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
		r.Logger().Warn("failed to append the previous leader's last records; handing the partition back",
			slog.Any("error", err))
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

// ReadFinal stops appends in the requested epoch and returns the records that the successor lacks. It
// returns none unless this process led that epoch, and the successor's log is a prefix of this one with
// all committed records.
func (r *Replica) ReadFinal(pos replication.Position, maxBytes int) []byte {
	r.mu.Lock()
	stillLeads := r.lead.supersede(pos.Epoch)
	hasHandedOver := r.lead.role == Following && r.lead.finishedEpoch == pos.Epoch
	complete := r.repair.complete
	hw := r.store.hw
	l := r.store.log
	r.mu.Unlock()
	switch {
	case !stillLeads && !hasHandedOver:
		return nil
	case !complete:
		return nil // this log may have lost records
	case pos.Offset < hw:
		return nil // the successor lacks committed records, so its log is not complete
	case pos.Offset >= l.LogEnd():
		return nil // it has everything
	}
	if _, diverged := divergence(l, &pos); diverged {
		return nil
	}
	batches, err := l.Read(log.Fetch{Offset: pos.Offset, MaxBytes: maxBytes, UpTo: log.All, MinOneBatch: true})
	err = r.CheckError("replica fetch", l, err)
	hasLaterLeader := r.Row().LeaderEpoch > pos.Epoch+1 // the batches may be that leader's
	if err != nil || hasLaterLeader {
		return nil
	}
	return batches
}

// supersede stops writes in an epoch, and reports whether this replica leads in it.
func (ld *leadership) supersede(epoch id.LeaderEpoch) (leads bool) {
	leads = ld.leadsIn(epoch)
	if leads {
		ld.term.superseded = true
	}
	return leads
}
