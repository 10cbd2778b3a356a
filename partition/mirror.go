package partition

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
)

// MirrorStatus is the progress of a mirrored partition.
type MirrorStatus struct {
	Mirror, Topic                  string
	Partition                      int32
	End, HighWatermark, LastStable id.Offset // of the copy
	SourceEnd                      id.Offset // the source's high watermark at the last contact; -1: unknown
	OpenTransactions               int
	// SinceCaughtUp and SinceContact count at most from when this broker became the leader.
	SinceCaughtUp, SinceContact time.Duration
	// Fault is empty, or one of unreachable, authentication, authorization, deleted, recreated, diverged, retention,
	// corrupt, unverified and local.
	// Reason gives its cause and remedy.
	Fault, Reason string

	Start         id.Offset // retention and purges have removed nothing from here on
	CompactedTo   id.Offset // records may have been dropped in favour of others below this
	Transactional bool      // transactions have written to the partition
	Unverified    bool      // the copy may have missed tombstones or markers
	Retaining     bool      // the copy still has records that the source has deleted
	RolledBack    bool      // the partition is ready for the failover in progress

	Growth    conversion.Span // from conversion, as far as the metadata lacks it
	SizeLimit int64           // the retention.bytes that applies after a promotion, or 0
}

// MirrorStatus lists the mirrored partitions that this broker leads, in no order.
func (m *Manager) MirrorStatus() (all []MirrorStatus) {
	for _, st := range m.mirrors.Status() {
		all = append(all, MirrorStatus(st))
	}
	return all
}
