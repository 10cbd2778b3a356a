package mirror

import (
	"context"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// Kafka Streams purges repartition topics with DeleteRecords as soon as it has consumed them, often
// before the mirror has fetched the records. For such topics the copy skips the missing offsets
// instead of stopping with a fault.

// purged reports whether the source's records are deleted only by an application that is done with
// them, as in a repartition topic of Kafka Streams. Missing some of those is not a fault.
func (s *sink) purged() bool {
	topic, conf := s.replica.ID.Topic, s.replica.Config()
	if conf.Compacts {
		return false
	}
	if settings, ok := s.env.View().Config("topics", topic); ok && conf.RetentionBytes < 0 {
		for _, kv := range settings.Entries {
			if kv.Name == setting.RetentionMs.Name && kv.Value == "-1" {
				return true
			}
		}
	}
	return strings.HasSuffix(topic, "-repartition")
}

// skipPurged prepares the log for the response to a fetch beyond its end, at the source's log start
// offset. Earlier records stay until no checkpoint needs them.
func (s *sink) skipPurged(snap replica.Snapshot, start id.Offset, batches []byte, res *replication.Response) error {
	if len(batches) > 0 {
		return s.closeTransactions(snap, record.Batch(batches).BaseOffset())
	}
	if res.HighWatermark > start { // other partitions filled the response
		return nil
	}
	if err := s.closeTransactions(snap, start); err != nil || snap.Log.LogEnd() == start {
		return err
	}
	b, err := placeholder(start)
	if err != nil {
		return err
	}
	return s.append(snap, b)
}

// closeTransactions writes abort markers for the copy's open transactions into the gap between its
// log end and next. Their real markers may have been purged, which would leave them open forever.
// Aborting hides only records that the source has already deleted.
func (s *sink) closeTransactions(snap replica.Snapshot, next id.Offset) error {
	open, end := snap.Log.Producers().OpenTransactions(), snap.Log.LogEnd()
	if next <= end {
		return nil
	}
	if id.Offset(len(open)) > next-end { // the markers do not fit into the gap, so copy the partition again
		s.env.Go(func(ctx context.Context) {
			if err := s.requestRewind(ctx); err != nil {
				s.fail(err)
			}
		})
		return s.deletedAtSource(end, next)
	}
	var markers []byte
	for i, t := range open {
		b, err := record.AppendMarker(nil, record.Marker{
			ProducerID:    t.ProducerID,
			ProducerEpoch: t.Epoch,
			Timestamp:     s.env.Date.Now().UnixMilli(),
		})
		if err != nil {
			return err
		}
		record.Batch(b).Assign(end+id.Offset(i), 0)
		markers = append(markers, b...)
	}
	return s.append(snap, markers)
}
