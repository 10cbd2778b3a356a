package upload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// errTombstonesGone means that a chain cannot be continued, because it would keep deleted keys.
var errTombstonesGone = errors.New("compaction removed tombstones before they were backed up")

// job backs up one partition. One goroutine at a time uses it. takeCut sets the fields from cut to backlog,
// and each pass leaves its result in chain and err. A job with an error takes no part in later passes.
type job struct {
	*session
	*Task
	cut       *tier.Cut
	local     []tier.LocalSegment
	committed state.Tier // the tier row, or zero
	row       state.Tier // committed, or the row that a metadata recovery has lost
	start     id.Offset  // the log start offset that clients see
	mirrored  bool
	backlog   int64 // estimated bytes to upload

	logLostRecords bool // see Result

	chain format.Chain
	err   error
}

// hasRemote reports whether clients may be reading records from the store.
func (j *job) hasRemote() bool { return j.row.Start < j.row.End }

// allLocal reports whether the local log alone can supply a chain.
func (j *job) allLocal() bool { return j.cut.Start <= j.start }

// uploadNew is the first pass. It uploads what the recovery point needs.
func (j *job) uploadNew(ctx context.Context) {
	j.err = j.compareWithLog(j.View())
	if j.err != nil {
		return
	}
	for {
		c, err := j.resume(ctx)
		if err == nil {
			c, err = j.advance(ctx, c)
		}
		j.chain, j.err = j.finish(ctx, c, err)
		repeat := j.cutAgain()
		if !repeat {
			return
		}
	}
}

// cutAgain takes a new cut if retention overtook an upload that began at the log start offset, and
// reports whether to repeat the upload. A chain with stored records is not restarted, because the
// point would lose them to a deletion that came after its barrier.
func (j *job) cutAgain() bool {
	start := j.start
	if !errors.Is(j.err, tier.ErrDeleted) || j.Previous.End > start || j.hasRemote() || j.overBudget() {
		return false
	}
	err := j.takeCut()
	return err == nil && j.start > start
}

// rewrite is the second pass. It seals, merges or renews a chain that is already complete.
func (j *job) rewrite(ctx context.Context) {
	if j.overBudget() {
		return
	}
	c, err := j.advance(ctx, j.chain)
	if errors.Is(err, tier.ErrNewBarrier) || errors.Is(err, tier.ErrDeleted) {
		return // the log has moved on, but the first pass's chain still matches the cut
	}
	j.chain, j.err = j.finish(ctx, c, err)
}

// finish completes the result of a pass. It begins a new chain if an object of c was found lost.
func (j *job) finish(ctx context.Context, c format.Chain, err error) (format.Chain, error) {
	if format.IsLost(err) {
		if !j.allLocal() {
			return c, fmt.Errorf("%w; to give up the remote records instead, delete the records below offset %d", err, j.row.End)
		}
		c, err = j.advance(ctx, j.emptyChain())
	}
	c.LeaderEpoch = j.cut.LeaderEpoch
	c.Partial = c.End < j.cut.End
	// RowLostAt lets the next round see that the tier row is still missing (see effectiveRow).
	c.RowLostAt = 0
	if j.row != j.committed {
		c.RowLostAt = j.cut.Start
	}
	return c, err
}

// advance extends c towards the cut. Where compaction prevents that or makes it wasteful, it works
// on a draft, which replaces c once it has caught up.
func (j *job) advance(ctx context.Context, c format.Chain) (format.Chain, error) {
	// c changes only to a consistent chain. An extension that is not consistent yet is kept as the draft.
	draft := c.Draft
	c.Draft = nil
	replacedBy, _ := j.compaction()
	waitsForDraft := draft != nil && replacedBy > c.End // compaction has overtaken c
	if !waitsForDraft {
		next, err := j.extend(ctx, c, j.overBudget)
		switch {
		case errors.Is(err, errTombstonesGone):
			if draft == nil {
				draft = new(j.emptyChain())
			}
		case err != nil:
			return c, err
		case j.consistent(&next):
			c = next
		case draft == nil:
			draft = &next
		}
	}
	reachesCut := c.End >= j.cut.End
	if reachesCut && !j.rewriting() { // the point does not need the draft
		c.Draft = draft
		return c, nil
	}
	switch {
	case draft != nil:
		return j.advanceDraft(ctx, c, *draft)
	// A new draft begins if compaction has made c wasteful (renewalDue), or if c would bring compacted records
	// back as the tier row (revivesRecords).
	case j.renewalDue(&c), reachesCut && j.revivesRecords(&c):
		return j.advanceDraft(ctx, c, j.emptyChain())
	}
	return c, nil
}

// advanceDraft extends a draft. It returns that if it can replace c, and otherwise c with the draft.
// If c is complete, the draft gets only a quarter of the round's budget.
func (j *job) advanceDraft(ctx context.Context, c, draft format.Chain) (format.Chain, error) {
	stop := j.overBudget
	if c.End >= j.cut.End {
		began := time.Now()
		stop = func() bool { return j.overBudget() || time.Since(began) >= j.req.Budget/4 }
	}
	next, err := j.extend(ctx, draft, stop)
	switch {
	case errors.Is(err, errTombstonesGone): // the next round begins another draft
	case err != nil:
		return c, err
	case j.consistent(&next) && next.End >= c.End:
		return next, nil
	default:
		c.Draft = &next
	}
	return c, nil
}

// consistent reports whether a restore of c keeps every record that superseded a missing one.
func (j *job) consistent(c *format.Chain) bool { return c.ReplacedBy <= min(c.End, j.cut.Stable) }

// compaction is tier.Log.Compaction, limited to what a new chain could improve on.
func (j *job) compaction() (replacedBy, deletesFrom id.Offset) {
	if j.hasRemote() {
		return 0, 0
	}
	replacedBy, deletesFrom = j.cut.Log.Compaction()
	if replacedBy > j.cut.End && replacedBy > logEnd(j.cut.Log.Segments()) { // a mirror lacks them too
		replacedBy = j.cut.Stable
	}
	return replacedBy, deletesFrom
}

// canRead reports whether the log from an offset on has every tombstone that c needs. The missing tombstones,
// those below deletesFrom, are harmless if they precede from, or if they precede c.Cleaned and so delete no
// record of c.
func (j *job) canRead(c *format.Chain, from id.Offset) bool {
	_, deletesFrom := j.compaction()
	return deletesFrom <= max(from, min(c.Cleaned, j.cut.Cleaned))
}
