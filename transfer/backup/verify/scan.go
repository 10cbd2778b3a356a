package verify

import (
	"cmp"
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

const (
	parallelReads = 8
	maxProblems   = 1000 // ends a step, to bound its response
)

var buffers = sync.Pool{New: func() any { return new([1 << 20]byte) }}

// partition is a chain with its name. The zero value stands for the metadata.
type partition struct {
	topic string
	index int32
	chain *format.Chain
}

// scan is one step. It walks the chains in order, and downloads their blocks in parallel.
type scan struct {
	store    store.Store
	deadline time.Time
	reads    *errgroup.Group
	findings findings
}

func newScan(s store.Store, deadline time.Time) *scan {
	return &scan{store: s, deadline: deadline, findings: findings{objects: map[string]bool{}}}
}

func (s *scan) run(ctx context.Context, key string, from cursor) (*backupapi.Verification, error) {
	partitions, err := s.metadata(ctx, key, from.chain == 0 && from.offset == 0)
	if err != nil {
		return nil, err
	}
	if len(partitions) > 0 && from.chain >= len(partitions) {
		return nil, errCursor
	}
	s.reads, ctx = errgroup.WithContext(ctx)
	s.reads.SetLimit(parallelReads)
	next, err := s.walk(ctx, partitions, from)
	if err := cmp.Or(s.reads.Wait(), err); err != nil {
		return nil, err
	}
	result := s.findings.summary()
	result.Partitions, result.TotalPartitions = next.chain-from.chain, len(partitions)
	if next.chain < len(partitions) {
		result.Cursor = next.String()
	}
	return result, nil
}

// metadata returns the point's partitions. The first step also checks the snapshot.
func (s *scan) metadata(ctx context.Context, key string, first bool) (partitions []partition, _ error) {
	point, err := format.ReadPoint(ctx, s.store, key)
	if err != nil {
		return nil, s.findings.failed(partition{}, format.Span{}, err)
	}
	for _, t := range point.Topics {
		for i := range t.Partitions {
			partitions = append(partitions, partition{t.Name, int32(i), &t.Partitions[i]})
		}
	}
	if first {
		s.findings.count(key, 0)
		s.findings.count(point.Snapshot, 0)
		_, err = format.ReadSnapshot(ctx, s.store, point.Snapshot)
	}
	return partitions, s.findings.failed(partition{}, format.Span{}, err)
}

// walk returns the position at which the step ends, which is always after at.
func (s *scan) walk(ctx context.Context, partitions []partition, at cursor) (_ cursor, err error) {
	for at.chain < len(partitions) {
		if at.offset, err = s.chain(ctx, partitions[at.chain], at.offset); err != nil || at.offset != 0 {
			return at, err
		}
		if at.chain++; s.exhausted() {
			break
		}
	}
	return at, nil
}

// chain checks a partition from an offset. It returns the offset to resume at, or 0 at the end.
func (s *scan) chain(ctx context.Context, p partition, from id.Offset) (id.Offset, error) {
	if from == 0 {
		if err := s.manifest(ctx, p); err != nil {
			return 0, err
		}
	}
	next, previous := max(from, p.chain.Start), ""
	for block, err := range p.chain.Blocks(ctx, s.store, next) {
		// A step ends only between objects, and only after it has checked one, so that it makes progress.
		if previous != "" && block.Key != previous && s.exhausted() {
			return next, nil
		}
		s.findings.gap(p, next, block.Base)
		next, previous = block.End, block.Key
		if err == nil {
			s.reads.Go(func() error { return s.block(ctx, p, block) })
		}
		if err := cmp.Or(s.findings.failed(p, block.Span, err), ctx.Err()); err != nil {
			return 0, err
		}
	}
	s.findings.gap(p, next, p.chain.End)
	return 0, nil
}

// manifest checks a manifest that Chain.Blocks skips because its segments have expired. A restore
// still needs its producer state.
func (s *scan) manifest(ctx context.Context, p partition) error {
	ref := p.chain.Manifest
	if ref.Key == "" {
		return nil
	}
	s.findings.count(ref.Key, 0)
	if ref.End > p.chain.Start {
		return nil
	}
	_, err := format.ReadManifest(ctx, s.store, ref.Key)
	return s.findings.failed(p, format.Span{}, err)
}

func (s *scan) block(ctx context.Context, p partition, b format.Block) error {
	buffer := buffers.Get().(*[1 << 20]byte)
	defer buffers.Put(buffer)
	batches, _, err := format.ReadBlock(ctx, s.store, b, buffer[:])
	s.findings.count(b.Key, len(batches))
	return s.findings.failed(p, b.Span, err)
}

func (s *scan) exhausted() bool {
	return time.Now().After(s.deadline) || s.findings.problems() >= maxProblems
}
