package tier

import (
	"context"
	"errors"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Restorer downloads partitions from a recovery point. It is safe for concurrent use.
type Restorer interface {
	// Download writes the records of a partition's pending restore to a replica. It calls Begin
	// once, then Append until the restore target's end. The replica retries after an error.
	Download(ctx context.Context, topic id.TopicID, partition int32, to RestoreSink) error
}

// RestoreSink is the log of a replica that is being restored.
type RestoreSink interface {
	// Begin prepares the log and returns the offset to download from. That is above base.Start if
	// an earlier attempt made progress.
	Begin(base RestoreBase) (from id.Offset, err error)
	// Append writes whole batches, and does not retain them. It skips those that the log already
	// has, and those at or above the restore target's end. modTime is their Batches.ModTime, or 0.
	Append(batches []byte, modTime int64) error
	// Skip commits a gap to the metadata, and advances the log to its end. Errors include
	// ErrGapTooSmall, after which nothing has changed.
	Skip(ctx context.Context, gap RestoreGap) error
}

// ErrGapTooSmall means that a gap has fewer offsets than it needs transaction markers.
var ErrGapTooSmall = errors.New("the gap cannot hold the markers of the open transactions")

// RestoreGap is a range of offsets, [From, To), whose records a restore gives up.
type RestoreGap struct {
	From, To id.Offset
	ModTime  int64 // as for Append
	Last     bool  // no records follow
	// Aborted lists aborted transactions that began before From. If AbortedComplete, every other
	// transaction that is open at From was committed.
	Aborted         []RemoteAbort
	AbortedComplete bool
}

// RestoreBase describes what precedes the records that a replica downloads.
type RestoreBase struct {
	// Start is the local log start offset: for a tiered partition, the end of its tier row. It may
	// lie inside the first batch.
	Start       id.Offset
	EpochBefore id.LeaderEpoch // of the record before Start, or -1 if unknown
	Producers   []byte         // Log.Producers(Start), or nil
	// ReplacedBy and DeletesFrom are the results of Log.Compaction for the records, or 0.
	ReplacedBy, DeletesFrom id.Offset
}

// RestoreProgress is the state of one replica's download.
type RestoreProgress struct {
	Topic       id.TopicID
	Partition   int32
	Offset, End id.Offset // the log end offset and its target
	Bytes       int64     // size of the local log
	Error       string    // why the last attempt failed, or ""
}
