// Package upload is a broker's part of a backup round: it extends the chains of the partitions that
// the broker leads. Chains come with the request, so a new leader needs no state of its own.
//
// A chain (format.Chain) is a partition's stored backup: a manifest of segment objects, followed by a tail of
// blocks in packs, which are objects that partitions share. To seal is to upload records into segment
// objects. A draft is a new chain that is built over several rounds and then replaces the current one. An
// object is lost if it is missing or corrupt.
//
// A cut (tier.Cut) is the part of the leader's log that belongs to the round's barrier. Its Start is the
// first offset on disk, its End is the offset that the chain must reach, and below its Stable a restore
// cannot change the outcome of any transaction. The tier row (state.Tier) is the partition's entry in the
// metadata that names the manifest from which consumers read evicted records, those that only the store has.
//
// Compaction sets two bounds (tier.Log.Compaction). Records may have been dropped in favor of later ones
// below replacedBy, so a chain must reach that offset before it can be restored. Tombstones may be missing
// below deletesFrom, so a chain that continued from an earlier offset could keep deleted keys.
//
// Upload makes a job for each partition and runs two passes. The first uploads new records, and the second
// spends the remaining time on rewrites. A job finds the chain to continue (resume.go, repair.go) and extends
// it (extend.go) by sealing (seal.go) or by adding to its tail (tail.go).
//
// A metadata recovery (`barnabas cluster recover`) restarts the cluster from metadata that may be older than its
// logs and its backup. A tier row may then be missing or too short. A mirrored topic is a read-only copy from
// another cluster, and a rewind truncates it to what it shares with that source.
package upload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/base/ratelimit"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/claim"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

const (
	// SegmentBytes is the usual value of Uploader.SegmentBytes.
	SegmentBytes = 16 << 20

	workers = 8               // partitions in progress
	cutWait = 3 * time.Second // for partitions that are not ready
)

// Request asks a broker to back up partitions as of a barrier.
type Request struct {
	Claim   claim.Claim
	Round   format.Round
	Barrier id.Index
	Budget  time.Duration // after which no further object is begun
	Tasks   []Task
}

// Task is one partition of a Request.
type Task struct {
	Topic     id.TopicID
	Partition int32
	Previous  format.Chain
	Renew     bool `json:",omitempty"` // upload again whatever is local
	// Lost holds the keys of missing or corrupt objects that Previous or the tier row references. If the
	// row's manifest is among them, Fallback may be an earlier one.
	Lost     []string           `json:",omitempty"`
	Fallback format.ManifestRef `json:",omitzero"`
}

// Result is the outcome of a Task. A partial Chain without an Error has a backlog.
type Result struct {
	Chain  format.Chain
	Commit *statepb.TierCommit `json:",omitempty"` // nil if the tier row is current
	Error  string              `json:",omitempty"` // if set, the other fields are not
	// LocalStart is the first offset on the broker's disk.
	LocalStart id.Offset `json:",omitempty"`
	// LogLostRecords means that the previous chain has records which the log lost, and Chain lacks.
	LogLostRecords bool `json:",omitempty"`
}

// Uploader runs requests. It is safe for concurrent use.
type Uploader struct {
	Store          store.Store
	Source         func() tier.Source
	View           func() *state.View
	SegmentBytes   int           // target size of segment objects
	BytesPerSecond int64         // 0: unlimited
	Interval       time.Duration // between recovery points
	Retention      time.Duration // of recovery points

	quota   ratelimit.Limiter
	checked atomic.Pointer[claim.Claim] // last found in Store
}

// Upload returns one result per task. Every object that a result references is durable.
func (u *Uploader) Upload(ctx context.Context, req *Request) ([]Result, error) {
	s := newSession(ctx, u, req)
	jobs := s.cutAll(ctx)
	if last := u.checked.Load(); last == nil || *last != req.Claim {
		if err := s.checkClaim(); err != nil {
			return nil, err
		}
	}
	// Small jobs go first, so that a backlog does not delay other partitions.
	queue := slices.DeleteFunc(slices.Clone(jobs), func(j *job) bool { return j.err != nil })
	slices.SortStableFunc(queue, func(a, b *job) int { return cmp.Compare(a.backlog, b.backlog) })
	for _, j := range queue {
		s.totalBacklog += j.backlog
	}
	s.began = time.Now()
	if err := s.pass(ctx, queue, (*job).uploadNew); err != nil {
		return nil, err
	}
	// Rewrites get the remaining time, longest tail first.
	queue = slices.DeleteFunc(queue, func(j *job) bool { return j.err != nil || j.chain.Partial || s.packError(&j.chain) != nil })
	slices.SortStableFunc(queue, func(a, b *job) int { return cmp.Compare(len(b.chain.Tail), len(a.chain.Tail)) })
	s.secondPass = time.Now()
	if err := s.pass(ctx, queue, (*job).rewrite); err != nil {
		return nil, err
	}
	results := make([]Result, len(jobs))
	for i, j := range jobs {
		if err := cmp.Or(j.err, s.packError(&j.chain)); err != nil {
			results[i].Error = err.Error()
		} else {
			results[i] = Result{Chain: j.chain, Commit: j.tierCommit(), LocalStart: j.cut.Start, LogLostRecords: j.logLostRecords}
		}
	}
	return results, nil
}

// pass runs one step of each job. Passes do not share a pack, because merged tails outlive the
// blocks of new records.
func (s *session) pass(ctx context.Context, queue []*job, step func(*job, context.Context)) error {
	err := parallel.For(ctx, len(queue), workers, func(ctx context.Context, i int) error {
		step(queue[i], ctx)
		return nil
	})
	if err == nil {
		s.flushPack(ctx)
	}
	return err
}

// cutAll takes every cut before the first upload, because barriers expire.
func (s *session) cutAll(ctx context.Context) []*job {
	jobs := make([]*job, len(s.req.Tasks))
	for i := range jobs {
		jobs[i] = &job{session: s, Task: &s.req.Tasks[i]}
	}
	waiting, began := slices.Clone(jobs), time.Now()
	for pause := time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		waiting = slices.DeleteFunc(waiting, func(j *job) bool {
			j.err = j.takeCut()
			return !errors.Is(j.err, tier.ErrNotReady)
		})
		if len(waiting) == 0 || time.Since(began) >= cutWait || !clock.Sleep(ctx, pause) {
			return jobs
		}
	}
}

// takeCut takes the partition's cut, and sets the fields of j that depend on it.
func (j *job) takeCut() (err error) {
	j.cut, err = j.Source().Cut(j.Topic, j.Partition, j.req.Barrier)
	if err != nil {
		return err
	}
	v := j.View() // read second, because a row's start advances before the log's
	if row, ok := v.Tier(j.Topic, j.Partition); ok {
		j.committed = *row
	}
	j.row = j.effectiveRow()
	if t, ok := v.TopicByID(j.Topic); ok {
		j.mirrored = t.Mirror != ""
	}
	j.start = j.row.Start
	if !j.hasRemote() {
		j.start = max(j.start, j.cut.Start)
	}
	if j.start > j.cut.End {
		return fmt.Errorf("%w: its records have since been deleted", tier.ErrNewBarrier)
	}
	j.local = j.cut.Log.Segments()
	j.backlog = j.estimate(cmp.Or(j.Previous.Draft, &j.Previous).End, j.cut.End)
	if j.overdue(&j.Previous) {
		j.backlog += j.Previous.TailBytes()
	}
	return nil
}

// tierCommit returns the update that points the tier row at the chain's manifest, or nil.
func (j *job) tierCommit() *statepb.TierCommit {
	m := j.chain.Manifest
	recovered := j.rowIsOutdated()
	switch {
	case !j.mayBecomeRow(&j.chain) && !recovered:
		return nil
	case m.Key == "" || m.Key == j.committed.Manifest:
		return nil // there is nothing new
	case m.End < j.row.End:
		return nil // the row would lose records that may have been evicted
	}
	return &statepb.TierCommit{
		TopicId: j.Topic[:], Partition: j.Partition, LeaderEpoch: int32(j.cut.LeaderEpoch),
		PreviousManifest: j.committed.Manifest, PreviousBytes: j.committed.Bytes, Recovered: recovered,
		Tier: &statepb.Tier{
			Start:        int64(j.chain.Start),
			End:          int64(m.End),
			Bytes:        m.Bytes,
			LastEpoch:    int32(m.LastEpoch),
			Manifest:     m.Key,
			MaxTimestamp: m.Newest(),
		},
	}
}
