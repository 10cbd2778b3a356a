package gc

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// starts maps the key of a manifest or page to the lowest offset that anything needs from it.
type starts map[string]id.Offset

func (s starts) add(key string, start id.Offset) {
	if old, ok := s[key]; !ok || start < old {
		s[key] = start
	}
}

// marker finds the referenced objects level by level, so that it visits each index object once.
type marker struct {
	*Collector
	referenced       map[string]bool
	manifests, pages starts
	// current holds the index objects of the tier rows and the newest point. The loss of one fails the
	// marking, so that nothing is deleted.
	current map[string]bool
	// unknownUpTo is the newest round of a lost index object, which may reference any object of
	// that round or an earlier one.
	unknownUpTo format.Round
}

func (m *marker) retains(key string, round format.Round) bool {
	return m.referenced[key] || round.Compare(m.unknownUpTo) <= 0
}

// mark finds the objects that the roots and points of the last Expire reference. It reads the newest point
// first, so that the manifests known by then are exactly the current ones.
func (c *Collector) mark(ctx context.Context) (*marker, error) {
	m := &marker{Collector: c, referenced: map[string]bool{}, manifests: starts{}, pages: starts{}, current: map[string]bool{}}
	maps.Copy(m.manifests, c.roots.Manifests)
	older := c.points[:max(len(c.points)-1, 0)]
	for _, newest := range c.points[len(older):] {
		if err := m.point(ctx, newest); err != nil {
			return nil, err
		}
	}
	for key := range m.manifests {
		m.current[key] = true
	}
	for _, info := range older { // one at a time, because points can be large
		if err := m.tolerateLoss(info.Round, m.point(ctx, info)); err != nil {
			return nil, err
		}
	}
	if err := m.markAll(ctx, format.ManifestKind, m.manifests); err != nil {
		return nil, err
	}
	return m, m.markAll(ctx, format.PageKind, m.pages)
}

// tolerateLoss handles the result of reading an index object that only older points need. No repair
// can bring a lost one back, so it must not stop the collection.
func (m *marker) tolerateLoss(round format.Round, err error) error {
	if !format.IsLost(err) {
		return err
	}
	if round.Compare(m.unknownUpTo) > 0 {
		m.unknownUpTo = round
		m.Log.Warn("an older recovery point is incomplete; objects of its age or older are kept until it expires", "error", err)
	}
	return nil
}

func (m *marker) point(ctx context.Context, info format.PointInfo) error {
	p, err := format.ReadPoint(ctx, m.Store, info.Key())
	if err != nil {
		return err
	}
	m.referenced[p.Snapshot] = true
	for _, t := range p.Topics {
		for i := range t.Partitions {
			m.chain(&t.Partitions[i])
		}
	}
	return nil
}

func (m *marker) chain(c *format.Chain) {
	for ; c != nil; c = c.Draft {
		if c.Manifest.Key != "" {
			m.manifests.add(c.Manifest.Key, c.Start)
		}
		for _, b := range c.Tail {
			m.referenced[b.Key] = true
		}
	}
}

// markIndex marks a manifest or page, and those of its children that end above start.
func (m *marker) markIndex(key string, start id.Offset, children []format.Ref) {
	m.referenced[key] = true
	for _, child := range children {
		switch {
		case child.End <= start:
		case child.Kind == format.PageKind:
			m.pages.add(child.Key, start)
			m.current[child.Key] = m.current[child.Key] || m.current[key]
		default:
			m.referenced[child.Key] = true
		}
	}
}

// markAll downloads the uncached index objects concurrently, and marks one at a time.
func (m *marker) markAll(ctx context.Context, kind format.Kind, objects starts) error {
	var mu sync.Mutex
	keys := slices.Collect(maps.Keys(objects))
	return parallel.For(ctx, len(keys), concurrency, func(ctx context.Context, i int) error {
		children, err := m.Index.Children(ctx, m.Store, kind, keys[i])
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			m.markIndex(keys[i], objects[keys[i]], children)
		} else if round, ours := format.RoundOf(keys[i]); ours && !m.current[keys[i]] {
			return m.tolerateLoss(round, err)
		}
		return err
	})
}
