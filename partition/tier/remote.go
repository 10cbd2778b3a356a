package tier

import (
	"context"
	"errors"
	"iter"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// ErrPending means that a block is not cached yet.
var ErrPending = errors.New("the records are still being downloaded from object storage")

// Remote reads tiered records through a bounded cache. It is safe for concurrent use. Its errors
// say nothing about the local disk, and the operation may be retried. A download continues when the
// caller's context ends.
type Remote interface {
	// Block returns the block that spans an offset of l. Compaction may have left it empty.
	// It never waits: on a cache miss it returns ErrPending. Unless wake is nil, it then starts a
	// download, and sends to wake, without blocking, when the call should be repeated.
	Block(l RemoteLog, offset id.Offset, wake chan<- struct{}) (*RemoteBlock, error)
	// Segments yields the segment objects that overlap l, oldest first. It loads manifest pages as
	// it reaches them. An error ends the sequence.
	Segments(ctx context.Context, l RemoteLog) iter.Seq2[RemoteSegment, error]
	// OffsetForTime returns the first record of l whose timestamp is at least ts.
	OffsetForTime(ctx context.Context, l RemoteLog, ts int64) (_ RemoteRecord, found bool, _ error)
	// OffsetOfMaxTimestamp returns the first record of l with the largest timestamp.
	OffsetOfMaxTimestamp(ctx context.Context, l RemoteLog) (_ RemoteRecord, found bool, _ error)
	// FirstUntimed returns the first offset of l whose record has no timestamp, and was read from a segment file that
	// was modified at or after ms.
	FirstUntimed(ctx context.Context, l RemoteLog, ms int64) (_ id.Offset, found bool, _ error)
	// Epochs returns the leader epochs of l in order. The first may start below l.Start.
	Epochs(ctx context.Context, l RemoteLog) ([]RemoteEpoch, error)
}

// RemoteLog is the offset range [Start, End) of a partition in object storage, from its tier row.
type RemoteLog struct {
	Manifest   string // object key
	Start, End id.Offset
}

// RemoteBlock is a verified run of whole batches. It is shared and must not be modified.
type RemoteBlock struct {
	Batches []byte
	Aborted []RemoteAbort // the aborted transactions that overlap Batches
	End     id.Offset     // exclusive
	// Consumed reports that a consumer has read the block to its end, so that it may be evicted.
	Consumed func()
	// Release must be called once for each call that returned the block. It invalidates Batches.
	Release func()
}

// RemoteAbort is an aborted transaction, from its first record to its marker.
type RemoteAbort struct {
	ProducerID    int64
	First, Marker id.Offset
}

// RemoteSegment describes the segment object with the offsets [Base, End).
type RemoteSegment struct {
	Base, End    id.Offset
	Bytes        int64 // of its batches
	MaxTimestamp int64 // in ms, or -1
	ModTime      int64 // of the local segment that it was read from, in ms
	Untimed      bool  // it has a batch without a timestamp
}

// RemoteRecord is the result of a lookup by timestamp.
type RemoteRecord struct {
	Offset      id.Offset
	Timestamp   int64
	LeaderEpoch id.LeaderEpoch
}

// RemoteEpoch is the first offset of a leader epoch.
type RemoteEpoch struct {
	Epoch id.LeaderEpoch
	Start id.Offset
}
