package replication

import (
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// MarkersDue returns the markers that a partition's log lacks for the given transactions, and the
// confirmations to propose once they are written. open is the log's OpenTransaction.
func MarkersDue(v *state.View, in state.TopicIDPartition, transactionalIDs []string, open func(producer int64) (epoch int16, first id.Offset, open bool)) (
	lacks []record.Marker, written []*statepb.WrittenMarkers) {
	for _, name := range transactionalIDs {
		t, ok := v.Transaction(name)
		if !ok || !t.MarkersMissing() || !t.Partitions.Has(in) {
			continue
		}
		written = append(written, &statepb.WrittenMarkers{Id: name, Producer: t.Marker.ID, Epoch: int32(t.Marker.Epoch), Began: uint64(t.Began),
			Partitions: []*statepb.TopicPartitions{{TopicId: in.Topic[:], Partitions: []int32{in.Partition}}}})
		// No marker is needed if the transaction wrote nothing, a former leader wrote the marker,
		// or the open transaction is a later one whose metadata was lost.
		if epoch, _, open := open(t.Marker.ID); open && epoch <= t.Marker.Epoch {
			commit := t.Phase == state.Committed && epoch >= t.Marker.Epoch-1 // older records belong to a transaction whose marker was lost
			lacks = append(lacks, record.Marker{ProducerID: t.Marker.ID, ProducerEpoch: t.Marker.Epoch, Commit: commit})
		}
	}
	return lacks, written
}

// Ending returns a predicate for whether the metadata knows a producer's open transaction in a
// partition, so that a marker will follow. Any other open transaction is hanging.
func Ending(v *state.View, in state.TopicIDPartition) func(state.ProducerEpoch) bool {
	open, ended := map[state.ProducerEpoch]bool{}, map[int64]int16{}
	v.UnfinishedTransactions(func(t *state.Transaction) bool {
		switch {
		case !t.Partitions.Has(in):
		case t.Phase == state.Ongoing:
			open[t.Producer] = true
		default:
			ended[t.Marker.ID] = t.Marker.Epoch
		}
		return true
	})
	return func(p state.ProducerEpoch) bool {
		epoch, ok := ended[p.ID]
		return open[p] || ok && p.Epoch <= epoch
	}
}
