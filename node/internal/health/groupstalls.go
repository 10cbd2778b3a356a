package health

import (
	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/node/internal/stall"
	"github.com/barnabas-mq/barnabas/partition"
)

// GroupStalls returns the partitions led here that a live group has stopped reading. The result is shared.
func (hm *Monitor) GroupStalls() []display.Stall {
	return hm.Ports.Stalls.Found()
}

// scanGroups takes a sample if one is due.
func (hm *Monitor) scanGroups() {
	kafka, now := hm.Ports.Kafka(), hm.Clock.Boot()
	if kafka == nil || !hm.Ports.Stalls.Due(now) {
		return
	}
	v, self := hm.Raft.View(), hm.Life.BrokerID()
	sample := stall.Sample{Now: now, View: v, Fetches: map[id.TopicPartition][]stall.Fetch{}}
	kafka.FetchPositions(v, func(clientID, host string, tp id.TopicPartition, offset id.Offset) {
		sample.Fetches[tp] = append(sample.Fetches[tp], stall.Fetch{ClientID: clientID, Host: host, Offset: offset})
	})
	sample.Log = func(tp id.TopicPartition) (stall.Log, bool) {
		if row, ok := v.Partition(tp.Topic, tp.Partition); !ok || row.Leader != self {
			return stall.Log{}, false
		}
		stable, stableErr := hm.Parts.ListOffset(tp.Topic, tp.Partition, partition.TimestampLatest, -1, partition.ReadCommitted)
		marks, err := hm.Parts.Marks(tp.Topic, tp.Partition)
		return stall.Log{Start: marks.LogStart, LastStable: stable.Offset, HighWatermark: marks.HighWatermark}, err == nil && stableErr == nil
	}
	hm.Ports.Stalls.Check(sample)
}
