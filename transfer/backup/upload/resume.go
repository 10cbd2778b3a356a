package upload

import (
	"context"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// A chain is a partition's stored backup: a manifest of segments, and a tail. The job's cut is the part of the local
// log that belongs to this round. Offsets in [j.start, j.cut.Start) are evicted: only the store has them, through the
// manifest that the partition's tier row in the metadata names.

// resume returns the chain that the job extends. It uploads replacements for the task's lost objects, and
// falls back to the task's earlier manifest if the current one is lost.
func (j *job) resume(ctx context.Context) (format.Chain, error) {
	c, err := j.storedPrefix(ctx)
	if err == nil && len(j.Lost) > 0 {
		c, err = j.preferRepairedRow(ctx, c)
		if err == nil {
			c, err = j.repair(ctx, c)
		}
	}
	if m := j.Fallback; format.IsLost(err) && j.canFallBack() {
		return j.repair(ctx, format.Chain{Start: j.start, End: m.End, LastEpoch: m.LastEpoch, Manifest: m, Tiered: true})
	}
	return c, err
}

// storedPrefix returns the longest stored prefix of the log: the previous chain, that chain without
// its tail, the tier row, or nothing.
// hasRemote means that the tier row has records, and allLocal that none is evicted.
func (j *job) storedPrefix(ctx context.Context) (format.Chain, error) {
	c := j.Previous
	if c.LeaderEpoch != j.cut.LeaderEpoch || j.hasRemote() {
		c.Draft = nil // the records that it waits for may have been truncated
	}
	hasNoRetainedRecords := c.End <= j.start || c.End == c.Start
	switch {
	case j.Renew && j.allLocal():
		return j.emptyChain(), nil
	case j.hasRemote() && (j.Renew || !j.coversRow(c.Manifest)):
		return j.chainOfRow(ctx)
	case hasNoRetainedRecords:
		empty := j.emptyChain()
		empty.Draft = c.Draft
		return empty, nil
	}
	isPrefix, err := j.isPrefixOfLog(&c)
	switch {
	case err != nil:
		return c, err
	case isPrefix && c.End > j.cut.End:
		return c, fmt.Errorf("%w: its high watermark is below the end of the backup", tier.ErrNotReady)
	case isPrefix:
		return c, nil
	case j.hasRemote():
		return j.chainOfRow(ctx)
	case j.onlyTailDiverges(&c):
		return withoutTail(c), nil
	}
	return j.emptyChain(), nil
}

// coversRow reports whether a manifest can stand in for that of the tier row.
func (j *job) coversRow(m format.ManifestRef) bool {
	switch {
	case m.Key == "":
		return false
	case m.Key == j.row.Manifest:
		return m.End == j.row.End // a mirror's rewind lowers only the row's end
	}
	return m.End >= j.row.End
}

// onlyTailDiverges reports whether c, which is not a prefix of the log, becomes one without its tail.
func (j *job) onlyTailDiverges(c *format.Chain) bool {
	m := c.Manifest
	switch {
	case m.Key == "" || m.End > j.cut.End:
		return false
	case c.ReplacedBy != 0:
		return false // the segments may lack records that only the tail superseded
	case j.mirrored:
		return false // its source may have no epochs to compare
	}
	return j.hasRecord(m.End-1, m.LastEpoch)
}

// effectiveRow returns the committed tier row. If recovered metadata lacks it, it rebuilds the row from the previous
// chain, which may have the only copy of evicted records. Each round does so until the row is committed, which may
// have to wait for remote.storage.enable, or until later records are deleted.
func (j *job) effectiveRow() state.Tier {
	c := &j.Previous
	row := j.committed
	// A metadata recovery raises leader epochs by a wide margin, which Leapt detects.
	recoveredSinceLastRound := c.LeaderEpoch >= 0 && state.Leapt(c.LeaderEpoch, j.cut.LeaderEpoch)
	stillLost := c.RowLostAt == j.cut.Start
	rowIsLost := (recoveredSinceLastRound || stillLost) && row.Start >= row.End

	start := max(row.Start, c.Start)
	hasEvictedRecords := c.Tiered && start < j.cut.Start
	reachesLocalLog := c.Manifest.End >= j.cut.Start
	if rowIsLost && hasEvictedRecords && reachesLocalLog {
		return state.Tier{Start: start, End: c.Manifest.End, Manifest: c.Manifest.Key}
	}
	return row
}

func (j *job) emptyChain() format.Chain {
	return format.Chain{Start: j.start, End: j.start, LastEpoch: -1, Cleaned: j.cut.Cleaned}
}

// hasRecord reports whether the log has, or has evicted, a record of that epoch at the offset.
func (j *job) hasRecord(offset id.Offset, epoch id.LeaderEpoch) bool {
	if offset < j.cut.Start {
		return true
	}
	return offset < logEnd(j.local) && j.cut.Log.EpochAt(offset) == epoch
}

// isPrefixOfLog reports whether c is a prefix of the log. An unclean election or a mirror's rewind
// may have replaced its records. A mirror's source may have no epochs, so checksums are compared too.
func (j *job) isPrefixOfLog(c *format.Chain) (bool, error) {
	if !j.hasRecord(c.End-1, c.LastEpoch) {
		return false, nil
	}
	sameLeader := c.LeaderEpoch == j.cut.LeaderEpoch // a leader never truncates
	canCompare := c.LastCRC != 0 && c.End > j.cut.Start
	if sameLeader || !canCompare {
		return true, nil
	}
	last, err := j.cut.Log.Read(c.End-1, c.End, 1, nil)
	if replacedBy, _ := j.cut.Log.Compaction(); c.End <= max(replacedBy, c.ReplacedBy) {
		return true, err // compaction may have rewritten the batch
	}
	return lastCRC(last.Data) == c.LastCRC, err
}

// lastCRC returns the checksum of the last batch, or 0 if there is none.
func lastCRC(batches []byte) (sum uint32) {
	for len(batches) > 0 {
		b, rest, err := record.Next(batches)
		if err != nil {
			return 0
		}
		sum, batches = b.CRC(), rest
	}
	return sum
}

// chainOfRow returns a chain of just the tier row's records. If the row ends before its manifest does, it
// first stores a truncated copy of the manifest.
func (j *job) chainOfRow(ctx context.Context) (format.Chain, error) {
	m, err := format.ReadManifest(ctx, j.store, j.row.Manifest)
	if err != nil {
		return format.Chain{}, err
	}
	ref := m.Ref(j.row.Manifest)
	if m.End > j.row.End {
		ref, err = j.truncate(ctx, m, j.row.End)
	}
	return format.Chain{Start: j.start, End: ref.End, LastEpoch: ref.LastEpoch, Manifest: ref, Tiered: true}, err
}

// truncate stores a copy of m without the records that a mirror's rewind has removed from the row.
func (j *job) truncate(ctx context.Context, m *format.Manifest, end id.Offset) (format.ManifestRef, error) {
	out := format.Manifest{End: end, Epochs: slices.DeleteFunc(m.Epochs, func(e format.Epoch) bool { return e.Start >= end })}
	for segment, err := range m.From(ctx, j.store, j.start) {
		if segment.Base >= end {
			break
		}
		if err == nil && segment.End > end {
			segment, err = j.truncateSegment(ctx, segment, end)
		}
		if err != nil {
			return format.ManifestRef{}, err
		}
		out.Segments = append(out.Segments, segment)
	}
	return format.WriteManifest(ctx, j.store, j.req.Round, out, j.start)
}

// truncateSegment stores a new segment object with the batches of old that lie below end.
func (j *job) truncateSegment(ctx context.Context, old format.Segment, end id.Offset) (out format.Segment, _ error) {
	object := format.Object{Key: j.req.Round.NewKey(format.SegmentKind)}
	for _, b := range old.Blocks {
		if b.Base >= end {
			break
		}
		data, aborted, err := format.ReadBlock(ctx, j.store, b, nil)
		if err == nil {
			b, err = object.Add(b.Base, tier.Batches{Data: batchesBelow(data, end), End: min(b.End, end), Aborted: aborted, ModTime: b.ModTime})
		}
		if err != nil {
			return out, err
		}
		out = out.With(b)
	}
	return out, j.store.Put(ctx, object.Key, object.Data)
}

func batchesBelow(batches []byte, end id.Offset) []byte {
	for size := 0; ; {
		b, _, err := record.Next(batches[size:])
		if err != nil || b.LastOffset() >= end {
			return batches[:size]
		}
		size += len(b)
	}
}
