package replication

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A transaction ends with an entry in the metadata, which lists the partitions that still lack its marker. Each
// of their leaders appends the marker, and then proposes a confirmation (WrittenMarkers) that takes its
// partition off the list. Transaction.Marker is the producer ID and epoch that the markers carry.

// MarkersDue returns the markers that a partition's log lacks for the given transactions, and the
// confirmations to propose once they are written. open is the log's OpenTransaction.
func MarkersDue(v *state.View, in state.TopicIDPartition, transactionalIDs []string,
	open func(producer int64) (epoch int16, first id.Offset, open bool),
) (lacks []record.Marker, written []*statepb.WrittenMarkers) {
	for _, name := range transactionalIDs {
		t, known := v.Transaction(name)
		isDue := known && t.MarkersMissing() && t.Partitions.Has(in)
		if !isDue {
			continue
		}
		written = append(written, &statepb.WrittenMarkers{
			Id: name, Producer: t.Marker.ID, Epoch: int32(t.Marker.Epoch), Began: uint64(t.Began),
			Partitions: []*statepb.TopicPartitions{{TopicId: in.Topic[:], Partitions: []int32{in.Partition}}}})
		epoch, _, isOpen := open(t.Marker.ID)
		switch {
		case !isOpen:
			continue // the transaction wrote nothing, or a former leader wrote the marker
		case epoch > t.Marker.Epoch:
			continue // the open transaction is a later one, whose metadata was lost
		}
		// Ending a transaction may bump the epoch once (KIP-890). Older records belong to a transaction whose
		// marker was lost, and must not be committed with this one.
		ownRecords := epoch >= t.Marker.Epoch-1
		commit := t.Phase == state.Committed && ownRecords
		lacks = append(lacks, record.Marker{ProducerID: t.Marker.ID, ProducerEpoch: t.Marker.Epoch, Commit: commit})
	}
	return lacks, written
}

// Ending returns a predicate for whether the metadata knows a producer's open transaction in a
// partition, so that a marker will follow. Any other open transaction is hanging.
func Ending(v *state.View, in state.TopicIDPartition) func(state.ProducerEpoch) bool {
	ongoing := map[state.ProducerEpoch]bool{}
	markerEpochs := map[int64]int16{} // by producer ID
	v.UnfinishedTransactions(func(t *state.Transaction) bool {
		switch {
		case !t.Partitions.Has(in):
		case t.Phase == state.Ongoing:
			ongoing[t.Producer] = true
		default:
			markerEpochs[t.Marker.ID] = t.Marker.Epoch
		}
		return true
	})
	return func(p state.ProducerEpoch) bool {
		epoch, ended := markerEpochs[p.ID]
		markerIsDue := ended && p.Epoch <= epoch // a marker also ends the records of earlier epochs
		return ongoing[p] || markerIsDue
	}
}
