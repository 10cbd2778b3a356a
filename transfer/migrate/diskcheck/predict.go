package diskcheck

import "time"

// These follow docs/dev/design/journal.md, and were checked against bench/DISKS.md.
const (
	// rotationBytes is what one rotation of the journal covers on a busy disk with enough free space.
	rotationBytes = 400 << 20
	// usableShare is the part of a disk's time that commits and the metadata log leave for records.
	usableShare = 0.5
)

// Prediction is how a node will fare on a disk, if the other nodes have similar ones.
type Prediction struct {
	Dirs             []string `json:"dirs"` // Kafka's log directories on the disk
	SyncedWriteMs    float64  `json:"synced_write_ms"`
	KafkaBytesPerSec int64    `json:"kafka_bytes_per_second"`
	ActivePartitions int      `json:"active_partitions"`
	LimitBytesPerSec int64    `json:"limit_bytes_per_second"`
	// AcksAllMs and CommitMs are the disks' part of the median latency, while they keep up.
	AcksAllMs float64 `json:"acks_all_ms"`
	CommitMs  float64 `json:"commit_ms"`
	KeepsUp   bool    `json:"keeps_up"`
}

// Predict compares a load with a device that has free bytes. synced is flush.on.ack.
func Predict(d Device, l Load, free int64, synced bool) Prediction {
	// Kafka has shown that the disk takes unsynced writes, but it shared the disk with the probe.
	limit, acksAll := max(d.BytesPerSecond, l.BytesPerSecond), time.Duration(0)
	if synced {
		// Each byte goes to the journal and to its segment, and each rotation visits all active segments.
		perRotation := float64(max(min(rotationBytes, free/20), rotationBytes/16))
		limit = usableShare / (2/d.BytesPerSecond + float64(l.Partitions)*d.PerSegment.Seconds()/perRotation)
		acksAll = d.Overwrite // the replicas sync at the same time
	}
	// The factor for waiting behind other writes rises linearly, from 1 on an idle disk to 7 at the limit.
	queueing := 1 + 6*min(l.BytesPerSecond/limit, 1)
	ms := func(d time.Duration) float64 { return d.Seconds() * 1000 }
	return Prediction{
		SyncedWriteMs: ms(d.Overwrite), KafkaBytesPerSec: int64(l.BytesPerSecond), ActivePartitions: l.Partitions,
		LimitBytesPerSec: int64(limit), KeepsUp: l.BytesPerSecond <= limit,
		AcksAllMs: ms(acksAll) * queueing, CommitMs: ms(d.Append) + ms(d.Overwrite)*queueing,
	}
}
