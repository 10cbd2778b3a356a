// Package tier defines the contracts between a broker's replicas and object storage, so that neither
// imports the other. Package partition implements Source, from which backups are read. Package
// backup implements Remote, which serves tiered records, and Restorer, which refills replicas.
//
// A recovery point is a consistent state of the cluster in the object store, and a round is one attempt to
// create one. A round's barrier is the Raft index as of which it takes the Cut of every partition. A tier row
// is the metadata record of the offsets that a tiered partition has in the store. A manifest lists a
// partition's segment objects, which consist of blocks of whole batches. A restore target is the metadata
// record of a partition's pending restore.
//
// A gap is a range of offsets that a restore skips, with the operator's consent, because their objects are
// missing or corrupt. To evict records is to delete them from the local log once the store has them.
package tier

import (
	"errors"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

var (
	// ErrNotReady means that a Cut may succeed shortly with the same barrier: the leader is new, or
	// has yet to apply the barrier or to replicate transaction markers.
	ErrNotReady = errors.New("the partition is not ready for a backup")
	// ErrNewBarrier means that the leadership has changed since the barrier, or that the barrier is
	// too old. A later round may succeed.
	ErrNewBarrier = errors.New("the partition cannot be backed up at this barrier")
	// ErrRestoring means that the partition is still being restored.
	ErrRestoring = errors.New("the partition is being restored")
	// ErrDeleted means that the local log start offset has passed the requested records.
	ErrDeleted = errors.New("the records were deleted from the local log")
)

// Source is a broker's replicas, as backup and restore see them. It is safe for concurrent use.
type Source interface {
	// Cut returns the state of a partition led here, as of a Raft index. It neither blocks nor
	// reads the disk. A barrier is usable for 30 s, so take all cuts before uploading any.
	// Errors: ErrNotReady, ErrNewBarrier, ErrRestoring.
	Cut(topic id.TopicID, partition int32, barrier id.Index) (*Cut, error)
	// Restores lists this broker's replicas whose partition has a pending restore, in no order.
	Restores() []RestoreProgress
}

// Cut is the part of a leader's log that belongs to a recovery point.
// Start <= Sealed <= Stable <= End.
type Cut struct {
	LeaderEpoch id.LeaderEpoch
	// Start is the local log start offset. It may lie inside a batch.
	Start id.Offset
	// Sealed is the end of the last sealed segment that is entirely stable, or Start.
	Sealed id.Offset
	// Stable is the offset below which a restore cannot change the outcome of any transaction.
	Stable id.Offset
	// End follows everything that was committed before the barrier, including the markers of all
	// transactions decided by then. It precedes every commit marker that was decided later.
	End id.Offset
	// Cleaned is the offset up to which the log has been compacted, and at least its deletesFrom.
	Cleaned id.Offset
	// Tiered means that the tier row should follow the uploads: remote.storage.enable is set,
	// remote.log.copy.disable is not, and the topic is neither compacted nor mirrored.
	Tiered bool
	Log    Log
	// Pressure is that of the broker. It may be nil.
	Pressure Pressure
}

// Pressure tells bulk work how much room producers leave for it.
type Pressure interface {
	// Rate returns the bytes per second that should not be exceeded now, or 0 for no limit.
	Rate() float64
}

// Log reads the log of a Cut. Once the leader epoch has ended, its methods return ErrNewBarrier.
type Log interface {
	// Read returns whole, verified batches of one local segment, from the one that holds from and
	// below upTo: at most maxBytes, or one larger batch. It returns none if only an offset gap
	// remains. It reads into buf if that has the capacity. Errors include ErrDeleted.
	Read(from, upTo id.Offset, maxBytes int, buf []byte) (Batches, error)
	// Producers returns the opaque producer state just before an offset. It scans the batch headers
	// since the start of that local segment, or since the previous call.
	Producers(at id.Offset) ([]byte, error)
	// Segments lists the current local segments, oldest first, without reading the disk. The last
	// is the active one, and ends at the log end offset.
	Segments() []LocalSegment
	// EpochAt returns the leader epoch of a record, or -1 if unknown. Start-1 is usually known.
	EpochAt(offset id.Offset) id.LeaderEpoch
	// Compaction returns the current bounds of compaction; call it after reading. Records may have
	// been dropped in favour of others below replacedBy, which therefore must not exceed
	// Cut.Stable. Tombstones and markers may be missing below deletesFrom.
	Compaction() (replacedBy, deletesFrom id.Offset)
}

// Batches is the result of Log.Read.
type Batches struct {
	Data    []byte        // may be shared, and must not be modified
	End     id.Offset     // after the last batch, or upTo if there is none
	Aborted []RemoteAbort // those that overlap Data; complete only below Cut.Stable
	ModTime int64         // of the segment file, in ms
}

// LocalSegment describes the segment file with the offsets [Base, End).
type LocalSegment struct {
	Base, End id.Offset
	Bytes     int64
}
