package kafkalog

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file summarizes an imported replica, so that the brokers can tell whether it matches its leader's log without
// sending records. A digest is a sum of batch hashes (digest.go). replicaState is the import's entry in the manifest:
// Kafka's segments, each with the parts (barnabas segments) made from it.

// Summary describes an imported replica, in enough detail to compare a replica on another host with it.
type Summary struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Start     id.Offset `json:"start"`
	End       id.Offset `json:"end"`
	// HighWatermark is Kafka's last checkpoint. If it exceeds End, the replica has lost committed records.
	HighWatermark id.Offset `json:"highWatermark"`
	// CheckpointMs is when HighWatermark was written. If Kafka Crashed, more may have been committed
	// in the seconds after.
	CheckpointMs int64 `json:"checkpointMs,omitempty"`
	Crashed      bool  `json:"crashed,omitempty"`
	// LastEpoch, MaxProducerID and MaxCoordinatorEpoch are -1 if the log has none.
	LastEpoch           id.LeaderEpoch        `json:"lastEpoch"`
	MaxProducerID       int64                 `json:"maxProducerId"`
	MaxCoordinatorEpoch int32                 `json:"maxCoordinatorEpoch"`
	Open                []log.OpenTransaction `json:"open,omitempty"`
	// SourceBytes and Bytes are the sizes before and after conversion. TornBytes of incomplete writes
	// were left out.
	SourceBytes int64 `json:"sourceBytes"`
	Bytes       int64 `json:"bytes"`
	TornBytes   int64 `json:"tornBytes,omitempty"`
	// GrowthBytes is what the conversion to message format v2 has added on disk. Linked segments add nothing.
	GrowthBytes int64 `json:"growthBytes,omitempty"`
	// Growth is what the records gain in format v2, including those of linked segments.
	Growth conversion.Growth `json:"growth,omitempty"`

	// CompactedTo is the offset below which replicas may differ because they compact independently.
	CompactedTo id.Offset `json:"compactedTo,omitempty"`
	// EpochlessTo is the end of the last batch that Kafka stored without its leader epoch.
	EpochlessTo id.Offset        `json:"epochlessTo,omitempty"`
	Epochs      []log.EpochStart `json:"epochs,omitempty"` // the most recent ones
	Suffixes    []Suffix         `json:"marks,omitempty"`
	// Digest covers all stored batches, including compacted ones.
	Digest uint64 `json:"digest,string"`
}

// Suffix identifies the records of a log from an offset to its end, by their digest.
type Suffix struct {
	Offset id.Offset `json:"o"`
	Digest uint64    `json:"d,string"`
}

const summaryEpochs = 8

func summarize(tp id.TopicPartition, state replicaState, imported *log.ImportedLog) Summary {
	s := Summary{Topic: tp.Topic, Partition: tp.Partition, Start: imported.Start, CompactedTo: imported.CompactedTo(),
		MaxProducerID: record.NoProducer, MaxCoordinatorEpoch: -1}
	for _, segment := range state.Segments {
		s.SourceBytes += segment.Cursor.Position
		s.EpochlessTo = max(s.EpochlessTo, segment.EpochlessTo)
		s.MaxProducerID = max(s.MaxProducerID, segment.MaxProducerID)
		s.MaxCoordinatorEpoch = max(s.MaxCoordinatorEpoch, segment.MaxCoordinatorEpoch)
		for _, p := range segment.Parts {
			s.Bytes, s.End, s.Digest = s.Bytes+p.Size, p.End, s.Digest+p.Digest.Sum
		}
		if grown := segment.growth(); grown > 0 {
			s.Growth = s.Growth.With(conversion.Span{From: s.Growth.End(), To: s.End, Bytes: grown})
		}
		if !segment.Linked {
			s.GrowthBytes += segment.growth()
		}
	}
	epochs := imported.Epochs()
	s.Epochs, s.LastEpoch = epochs[max(0, len(epochs)-summaryEpochs):], epochAt(epochs, s.End)
	return s
}

// epochAt returns the leader epoch of an offset, or -1.
func epochAt(epochs []log.EpochStart, offset id.Offset) id.LeaderEpoch {
	for _, e := range slices.Backward(epochs) {
		if e.Start <= offset {
			return e.Epoch
		}
	}
	return -1
}

// comparableFrom returns the offset from which the replica has every batch as the leader wrote it.
func (s Summary) comparableFrom() id.Offset { return max(s.Start, s.CompactedTo) }

// Identical reports whether the summaries alone show that a replica has all of the leader's records
// and no others. Align keeps such a replica whole. It can also find a match where Identical cannot,
// for example if the log start offsets differ. A summary is always identical to itself, which
// protects the leader's own log.
func (s Summary) Identical(leader Summary) bool {
	switch {
	case len(s.Suffixes) == 0 || len(leader.Suffixes) == 0:
		return false // a zero Summary describes no log
	case s.End != leader.End || s.Suffixes[0] != leader.Suffixes[0]:
		return false // they differ in the part that compaction has not touched
	case s.Start > leader.Start:
		return false // the replica lacks the leader's oldest records
	case s.Digest == leader.Digest:
		return true // all stored batches are equal
	case s.comparableFrom() < s.End:
		return true // the first suffix covers some records, and the rest differs by compaction or retention
	case leader.Start == leader.End:
		return true // the leader has no records
	}
	return s.endsInEpochOf(leader) // both are compacted up to their end, so the suffixes prove nothing
}

// endsInEpochOf reports whether the leader has the replica's last offset in the same leader epoch.
// By KIP-101 the replica is then a prefix of the leader. Epochs assigned during conversion prove
// nothing.
func (s Summary) endsInEpochOf(leader Summary) bool {
	hasStoredEpoch := s.End > max(s.EpochlessTo, leader.EpochlessTo) && s.LastEpoch >= 0
	leaderHasOffset := s.End <= leader.End
	return hasStoredEpoch && leaderHasOffset && s.LastEpoch == epochAt(leader.Epochs, s.End-1)
}
