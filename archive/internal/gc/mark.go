package gc

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/archive/internal/format"
	"github.com/barnabas-mq/barnabas/archive/internal/store"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/parallel"
)

// starts maps the key of a manifest or page to the lowest offset that anything needs from it.
type starts map[string]id.Offset

func (s starts) add(key string, start id.Offset) {
	if old, ok := s[key]; !ok || start < old {
		s[key] = start
	}
}

// marker finds the referenced objects level by level, so that it reads each index object once.
type marker struct {
	referenced       map[string]bool
	manifests, pages starts
}

func (c *Collector) mark(ctx context.Context) (map[string]bool, error) {
	m := marker{map[string]bool{}, starts{}, starts{}}
	maps.Copy(m.manifests, c.roots.Manifests)
	for _, info := range c.points { // one at a time, because points can be large
		p, err := format.ReadPoint(ctx, c.Store, info.Key())
		if err != nil {
			return nil, err
		}
		m.referenced[p.Snapshot] = true
		for _, t := range p.Topics {
			for i := range t.Partitions {
				m.chain(&t.Partitions[i])
			}
		}
	}
	err := readAll(ctx, c.Store, m.manifests, format.ReadManifest, m.manifest)
	if err == nil {
		err = readAll(ctx, c.Store, m.pages, format.ReadPage, m.page)
	}
	return m.referenced, err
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

func (m *marker) manifest(key string, start id.Offset, manifest *format.Manifest) {
	for _, p := range manifest.Pages {
		if p.End > start {
			m.pages.add(p.Key, start)
		}
	}
	m.page(key, start, &format.Page{Segments: manifest.Segments})
}

func (m *marker) page(key string, start id.Offset, page *format.Page) {
	m.referenced[key] = true
	for _, s := range page.Segments {
		if s.End > start {
			m.referenced[s.Key()] = true
		}
	}
}

// readAll reads objects concurrently, and visits one at a time.
func readAll[T any](ctx context.Context, s store.Store, objects starts,
	read func(context.Context, store.Store, string) (*T, error), visit func(string, id.Offset, *T)) error {
	var mu sync.Mutex
	keys := slices.Collect(maps.Keys(objects))
	return parallel.For(ctx, len(keys), concurrency, func(ctx context.Context, i int) error {
		object, err := read(ctx, s, keys[i])
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			visit(keys[i], objects[keys[i]], object)
		}
		return err
	})
}
