package replica

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// A transaction that is open at the end of the restored records was undecided at the recovery
// point, and must be aborted. After a topic restore its producer may still be running with the same
// epoch, so the search for hanging transactions could mistake it for the producer's current one.

// RestoredBelow returns the end of the restored records that a leader's log still has, or 0.
func (m *Metadata) RestoredBelow(l *log.Log) id.Offset {
	writable := m.Row().WritableEpoch // the first leader epoch after the restore
	if epochs := l.Epochs(); len(epochs) == 0 || epochs[0].Epoch >= writable {
		return 0
	}
	if _, ok := m.env.View().TopicRestore(m.topicID); !ok {
		return 0 // the earlier records were mirrored, not restored
	}
	return l.EndOffsetForEpoch(writable - 1).End
}

// restoredAborts returns the markers that end the restored transactions.
func (m *Metadata) restoredAborts(l *log.Log) (markers []log.Marker) {
	below := m.RestoredBelow(l)
	if below <= 0 {
		return nil
	}
	for _, t := range l.Producers().OpenTransactions() {
		if t.First < below {
			markers = append(markers, log.Marker{ProducerID: t.ProducerID, ProducerEpoch: t.Epoch})
		}
	}
	return markers
}
