package replica

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// maxCompactionHold is how long compaction waits for an overdue backup.
const maxCompactionHold = time.Hour

// compactionHold keeps compaction behind the backup, which would otherwise miss tombstones and have
// to upload the whole partition again. Followers do not know what was uploaded. Each replica instead
// samples its last stable offset, and waits for a recovery point that is later than the sample. The
// uploader checks what it has read, so stale metadata costs an upload but no records.
//
// A recovery point covers a sample if its metadata index is above the sample's. Replica.mu guards the fields.
type compactionHold struct {
	released id.Offset // compaction may proceed up to here
	// oldest stays until it is released, so that a slow backup still lets compaction advance. newest
	// is what a requested point releases.
	oldest, newest stableSample
	deadline       time.Duration // Boot time at which oldest is released without a point
}

// stableSample is a last stable offset, and the metadata index at which it was first seen.
type stableSample struct {
	offset id.Offset
	index  id.Index
}

// CompactionLimit returns the offset below which compaction does not get ahead of the backup, and whether
// that excludes stable records below upTo. It must then be called again periodically.
// Each call takes a new sample, and releases the earlier ones that need not wait any longer.
func (b *Backup) CompactionLimit(l *log.Log, upTo id.Offset) (_ id.Offset, held bool) {
	r := b.r
	if r.env.Remote == nil || state.InternalTopic(r.ID.Topic) {
		return upTo, false
	}
	v := r.env.View()
	stable := l.FirstUnstable(upTo)
	now := r.env.Clock.Boot()
	if v.BackupMode() != statepb.BackupMode_BACKUP_ACTIVE || v.ExcludedFromBackup(r.ID.Topic) {
		return upTo, false
	}
	short := r.Dir.Short()
	r.mu.Lock()
	defer r.mu.Unlock()
	return b.hold.advance(holdInput{
		stable: stableSample{stable, v.Index()}, backedUp: v.BackupIndex(), now: now,
		limit: r.env.BackupInterval + maxCompactionHold, diskShort: short,
	})
}

// holdInput is what one call of CompactionLimit observes.
type holdInput struct {
	stable     stableSample
	backedUp   id.Index      // metadata index of the latest recovery point
	now, limit time.Duration // Boot time, and the longest wait for a recovery point
	diskShort  bool          // the disk is nearly full, and compaction may free space
}

func (h *compactionHold) advance(in holdInput) (upTo id.Offset, held bool) {
	stable := in.stable.offset
	if in.backedUp > h.newest.index { // the recovery point covers both samples
		h.oldest = h.newest
	}
	oldestIsBackedUp := in.backedUp > h.oldest.index
	cannotWait := in.now >= h.deadline || in.diskShort
	if oldestIsBackedUp || cannotWait {
		h.released = h.oldest.offset
	}
	if stable != h.newest.offset {
		h.newest = in.stable
	}
	if h.released == h.oldest.offset && stable != h.oldest.offset { // begin to wait for the next sample
		h.released = min(h.released, stable) // a truncation may have lowered it
		h.oldest = h.newest
		h.deadline = in.now + in.limit
	}
	return min(h.released, stable), h.released < stable
}
