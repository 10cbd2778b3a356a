package verify

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// A sample ends once it has this many references, or bytes of records.
const (
	sampleReferences = 64
	sampleBytes      = 32 << 20
)

// Checker runs the periodic integrity check. It is safe for concurrent use.
type Checker struct {
	Store store.Store
	Index *format.RefCache

	sampled atomic.Pointer[format.Ref] // the end of the previous sample
}

// Report is the result of a completed check.
type Report struct {
	Lost    Keys  // missing or corrupt
	Listing error // a format.ErrShortListing, or nil
}

// Check verifies that every object of s exists and is long enough. It downloads the points, the
// snapshots, the suspects, and a sample of the rest. Successive samples cycle through all objects.
// known are the points that a listing must include.
func (c *Checker) Check(ctx context.Context, s Subject, known []format.PointInfo, suspects Keys) (Report, error) {
	report := Report{Lost: Keys{}}
	_, report.Listing = format.ExistingPoints(ctx, c.Store, known)
	if report.Listing != nil && !errors.Is(report.Listing, format.ErrShortListing) {
		return Report{}, report.Listing
	}
	var refs []Reference
	err := c.walk(ctx, s, func(r Reference, unreadable bool) {
		if unreadable {
			report.Lost[r.Key] = true
		} else {
			refs = append(refs, r)
		}
	})
	if err == nil {
		err = c.checkExistence(ctx, refs, &report)
	}
	if err != nil {
		return Report{}, err
	}
	var reads, others []Reference
	for _, r := range distinct(refs) {
		switch {
		case report.Lost[r.Key]:
		case r.Log == nil, suspects[r.Key]:
			reads = append(reads, r)
		default:
			others = append(others, r)
		}
	}
	return report, c.readAll(ctx, append(reads, c.sample(others)...), report.Lost)
}

// distinct sorts refs, and drops the repetitions that arise when a point and a tier row share objects.
func distinct(refs []Reference) []Reference {
	slices.SortFunc(refs, compareReferences)
	return slices.CompactFunc(refs, func(a, b Reference) bool {
		return a.Ref == b.Ref && (a.Log == nil || a.Log.Chain.Start == b.Log.Chain.Start)
	})
}

// checkExistence takes a listing as proof that an object exists, but not that it is missing.
func (c *Checker) checkExistence(ctx context.Context, refs []Reference, report *Report) error {
	unproven, listed := map[string]int64{}, Keys{} // with their minimum sizes; those that seem too short
	for _, r := range refs {
		if strings.HasPrefix(r.Key, format.ObjectPrefix) {
			unproven[r.Key] = max(unproven[r.Key], r.MinSize, 1)
		}
	}
	err := c.Store.List(ctx, format.ObjectPrefix, func(o store.Object) error {
		// An object that nothing references has the minimum size 0, so deleting it from unproven does
		// nothing.
		if o.Size >= unproven[o.Key] {
			delete(unproven, o.Key)
		} else {
			listed[o.Key] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	keys, exists := slices.Sorted(maps.Keys(unproven)), make([]bool, len(unproven))
	err = parallel.For(ctx, len(keys), parallelReads, func(ctx context.Context, i int) (err error) {
		exists[i], err = store.Exists(ctx, c.Store, keys[i], unproven[keys[i]])
		return err
	})
	if err != nil {
		return err
	}
	for i, key := range keys {
		if !exists[i] {
			report.Lost[key] = true
		} else if !listed[key] && report.Listing == nil {
			report.Listing = format.ShortListing(key)
		}
	}
	return nil
}

// sample returns the sorted references that follow the previous sample. Keys are random, so a sample
// has objects of all partitions and ages. The first begins at a random key.
func (c *Checker) sample(refs []Reference) (sample []Reference) {
	previous := Reference{Ref: *cmp.Or(c.sampled.Load(), &format.Ref{Key: format.Round{}.NewKey(format.PackKind)})}
	first := max(slices.IndexFunc(refs, func(r Reference) bool { return compareReferences(r, previous) > 0 }), 0)
	for size := int64(0); len(sample) < min(len(refs), sampleReferences) && size < sampleBytes; {
		r := refs[(first+len(sample))%len(refs)]
		if r.block != nil {
			size += int64(r.block.Size)
		} else {
			size += r.MinSize
		}
		sample = append(sample, r)
		c.sampled.Store(new(r.Ref))
	}
	return sample
}

// readAll downloads what the references need, and adds the objects that fail to lost.
func (c *Checker) readAll(ctx context.Context, refs []Reference, lost Keys) error {
	var mu sync.Mutex
	return parallel.For(ctx, len(refs), parallelReads, func(ctx context.Context, i int) error {
		err := c.read(ctx, refs[i])
		object, ok := errors.AsType[*format.ObjectError](err)
		if !ok || !format.IsLost(err) {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		lost[object.Key] = true
		return nil
	})
}

func (c *Checker) read(ctx context.Context, r Reference) (err error) {
	switch r.Kind {
	case format.SnapshotKind:
		_, err = format.ReadSnapshot(ctx, c.Store, r.Key)
	case format.ManifestKind, format.PageKind:
		_, err = format.ReadIndexObject(ctx, c.Store, r.Kind, r.Key)
	case format.PackKind:
		_, _, err = format.ReadBlock(ctx, c.Store, *r.block, nil)
	case format.SegmentKind:
		err = c.readSegment(ctx, r)
	default:
		_, err = format.ReadPoint(ctx, c.Store, r.Key)
	}
	return err
}

func (c *Checker) readSegment(ctx context.Context, r Reference) error {
	m, err := format.ReadIndexObject(ctx, c.Store, r.parent.Kind, r.parent.Key)
	if err != nil {
		return err
	}
	var buffer []byte
	for _, segment := range m.Segments {
		for _, b := range segment.Blocks {
			if b.Key != r.Key || b.End <= r.Log.Chain.Start {
				continue
			}
			if buffer, _, err = format.ReadBlock(ctx, c.Store, b, buffer); err != nil {
				return err
			}
		}
	}
	return nil
}
