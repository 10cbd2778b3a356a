package main

import (
	"time"

	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func (r *replica) id() state.TopicIDPartition {
	return state.TopicIDPartition{Topic: [16]byte(topicID), Partition: r.partition}
}

// produceIn appends a transactional record after verifying that the partition is in the producer's
// open transaction, catching up on metadata if needed. If adds is set, the leader adds the
// partition itself (KIP-890).
func (n *node) produceIn(adds bool, p int32, b recordBatch, answer func(*statepb.Result)) {
	known := func() bool {
		t, ok := n.view.Transaction(b.transactional)
		return ok && t.Takes(b.producer, n.replicas[p].id())
	}
	take := func() {
		switch {
		case n.replicas[p].leads == nil: // its metadata may be stale, so the client retries
			answer(nil)
			return
		case !known():
			answer(&statepb.Result{Code: statepb.Code_TRANSACTION_STATE, Text: "the transaction is not open"})
			return
		}
		n.replicas[p].produce(b, func(err error) {
			switch err {
			case nil:
				answer(&statepb.Result{})
			case errNotLeader:
				answer(nil)
			default:
				n.w.failf("spurious producer error: %s rejects record %d of %s: %v", n.name, b.value, b.transactional, err)
			}
		})
	}
	if known() || n.replicas[p].leads == nil {
		take()
		return
	}
	c := &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}}
	if adds {
		c.Body = &statepb.Command_AddToTransaction{AddToTransaction: &statepb.AddToTransaction{Id: b.transactional, Producer: b.producer.ID, Epoch: int32(b.producer.Epoch),
			Partitions: []*statepb.TopicPartitions{{TopicId: topicID, Partitions: []int32{p}}}}}
	}
	n.propose(c, func(res *statepb.Result) {
		if res == nil || res.Code == statepb.Code_MARKERS_MISSING {
			answer(res)
			return
		}
		take()
	})
}

// endTransactions writes the missing markers of the named transactions, and reports them once the
// ISR has them. The next leader completes any unfinished work.
func (r *replica) endTransactions(names ...string) {
	l := r.leads
	if l == nil {
		return
	}
	lacks, written := replication.MarkersDue(r.n.view, r.id(), names, r.log.OpenTransaction)
	if len(written) > 0 {
		r.append(lacks)
		l.acks = append(l.acks, ack{r.log.LogEnd(), func(err error) {
			if err == nil {
				r.n.reportMarkers(written)
			}
		}})
	}
}

// append writes markers.
func (r *replica) append(markers []record.Marker) {
	for _, m := range markers {
		r.n.w.produced++
		m.Timestamp = int64(r.n.w.produced) // the timestamp identifies a record
		if _, err := r.log.AppendMarker(m, r.leads.epoch, r.n.clockMs()); err != nil {
			panic(err)
		}
	}
	r.completeFetches()
	r.sync(r.role)
}

func (n *node) reportMarkers(written []*statepb.WrittenMarkers) {
	n.propose(&statepb.Command{Body: &statepb.Command_MarkersWritten{MarkersWritten: &statepb.MarkersWritten{Transactions: written}}}, func(res *statepb.Result) {
		if res == nil {
			n.after(200*time.Millisecond, func() { n.reportMarkers(written) })
		}
	})
}

// markersDue returns the transactional IDs whose markers a new leader must write.
func (r *replica) markersDue() (names []string) {
	r.n.view.MarkersDue(r.id(), func(t *state.Transaction) bool {
		names = append(names, t.ID)
		return true
	})
	return names
}

// endHanging fails if a new leader's log has an open transaction that the metadata does not know.
// The broker would abort it, but with only clean elections none may exist.
func (r *replica) endHanging() {
	l := r.leads
	r.n.propose(&statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}}, func(res *statepb.Result) {
		if res == nil || r.leads != l {
			return
		}
		ending := replication.Ending(r.n.view, r.id())
		for _, t := range r.log.OpenTransactions() {
			if !ending(state.ProducerEpoch{ID: t.ProducerID, Epoch: t.Epoch}) {
				r.n.w.failf("hanging transaction: producer %d has an open transaction in partition %d that is not in the metadata", t.ProducerID, r.partition)
			}
		}
	})
}
