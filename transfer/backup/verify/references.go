package verify

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// Keys is a set of object keys.
type Keys map[string]bool

// Subject is what must be readable for a backup to be healthy.
type Subject struct {
	Points, Snapshots []string // keys
	Logs              []Log
}

// Log is the stored part of a partition, according to a point or to its tier row.
type Log struct {
	Topic     string
	Partition state.TopicIDPartition
	Chain     *format.Chain
	IsRow     bool
}

// Reference is one use of an object by a Subject.
type Reference struct {
	format.Ref      // Kind is "" for a point
	Log        *Log // nil for a point or a snapshot

	parent *format.Ref   // the manifest or page that lists a segment object
	block  *format.Block // in a pack
}

// String names the object and what it holds.
func (r Reference) String() string {
	if r.Log == nil {
		return r.Key + " with metadata"
	}
	return fmt.Sprintf("%s with offsets %d to %d of %s-%d", r.Key, max(r.Base, r.Log.Chain.Start), r.End-1, r.Log.Topic, r.Log.Partition.Partition)
}

// Losses returns the references of s to the lost objects, and to any manifest or page that turns out
// to be lost. They are sorted by key.
func (c *Checker) Losses(ctx context.Context, s Subject, lost Keys) (losses []Reference, err error) {
	err = c.walk(ctx, s, func(r Reference, unreadable bool) {
		if unreadable || lost[r.Key] {
			losses = append(losses, r)
		}
	})
	slices.SortFunc(losses, compareReferences)
	return losses, err
}

func compareReferences(a, b Reference) int {
	if order := cmp.Compare(a.Key, b.Key); order != 0 {
		return order
	}
	return cmp.Compare(a.MinSize, b.MinSize) // orders the blocks of a pack
}

// walk visits every reference of s, one at a time.
func (c *Checker) walk(ctx context.Context, s Subject, visit func(r Reference, unreadable bool)) error {
	for _, key := range s.Points {
		visit(Reference{Key: key}, false)
	}
	for _, key := range s.Snapshots {
		visit(Reference{Key: key, Kind: format.SnapshotKind}, false)
	}
	var mu sync.Mutex
	locked := func(r Reference, unreadable bool) {
		mu.Lock()
		defer mu.Unlock()
		visit(r, unreadable)
	}
	return parallel.For(ctx, len(s.Logs), parallelReads, func(ctx context.Context, i int) error {
		log := &s.Logs[i]
		for n, b := range log.Chain.Tail {
			if b.End > log.Chain.Start {
				ref := format.Ref{Key: b.Key, Kind: format.PackKind, Base: b.Base, End: b.End, MinSize: b.Position + int64(b.Size)}
				locked(Reference{Ref: ref, Log: log, block: &log.Chain.Tail[n]}, false)
			}
		}
		m := log.Chain.Manifest
		if m.Key == "" {
			return nil
		}
		return c.walkIndex(ctx, log, format.Ref{Key: m.Key, Kind: format.ManifestKind, Base: m.Base, End: m.End}, locked)
	})
}

func (c *Checker) walkIndex(ctx context.Context, log *Log, ref format.Ref, visit func(Reference, bool)) error {
	children, err := c.Index.Children(ctx, c.Store, ref.Kind, ref.Key)
	if err != nil && !format.IsLost(err) {
		return err
	}
	visit(Reference{Ref: ref, Log: log}, err != nil)
	for _, child := range children {
		if needed := child.End > log.Chain.Start && child.Base < log.Chain.End; !needed {
			continue
		}
		if child.Kind == format.SegmentKind {
			visit(Reference{Ref: child, Log: log, parent: &ref}, false)
		} else if err := c.walkIndex(ctx, log, child, visit); err != nil {
			return err
		}
	}
	return nil
}
