package replica

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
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
type compactionHold struct {
	released, sampled id.Offset
	sampledAt         id.Index
	deadline          time.Duration // Boot time
}

// BackedUp returns the offset below which compaction does not get ahead of the backup, and whether
// that excludes stable records below upTo. It must then be called again periodically.
func (r *Replica) BackedUp(l *log.Log, upTo id.Offset) (_ id.Offset, held bool) {
	if r.env.Remote == nil || state.InternalTopic(r.ID.Topic) {
		return upTo, false
	}
	v, stable, now := r.env.View(), l.FirstUnstable(upTo), r.env.Clock.Boot()
	if v.BackupMode() != statepb.BackupMode_BACKUP_ACTIVE {
		return upTo, false
	}
	short := r.Dir.Short()
	r.mu.Lock()
	defer r.mu.Unlock()
	h := &r.s.hold
	if v.BackupIndex() > h.sampledAt || now >= h.deadline || short {
		h.released = h.sampled
	}
	if h.released == h.sampled && stable != h.sampled {
		h.released, h.sampled = min(h.released, stable), stable
		h.sampledAt, h.deadline = v.Index(), now+r.env.BackupInterval+maxCompactionHold
	}
	return min(h.released, stable), h.released < stable
}
