package format

import (
	"context"
	"maps"
	"sync"
	"time"
	"unique"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// This file caches which objects each manifest and page references. Both are immutable, so the
// garbage collector (package gc) and the integrity check (package verify) need to download each only once.

// maxIdle is how long an unused entry stays. It exceeds the time between garbage collections of a busy cluster.
const maxIdle = 3 * time.Hour

// Ref is a reference to an object that holds or indexes the offsets [Base, End).
type Ref struct {
	Key       string
	Kind      Kind
	Base, End id.Offset
	MinSize   int64 // of the object, in bytes; 0 if unknown
}

// RefCache is safe for concurrent use. The zero RefCache is empty.
type RefCache struct {
	mu      sync.Mutex
	entries map[string]*entry
}

type entry struct {
	refs []unique.Handle[Ref] // interned, because successive manifests repeat most of them
	used time.Time
}

// Children returns the pages and segment objects of a manifest or page. It does not prove that the
// manifest or page still exists.
func (c *RefCache) Children(ctx context.Context, s store.Store, kind Kind, key string) ([]Ref, error) {
	if refs, ok := c.get(key); ok {
		return refs, nil
	}
	m, err := ReadIndexObject(ctx, s, kind, key)
	if err != nil {
		return nil, err
	}
	var refs []Ref
	for _, p := range m.Pages {
		refs = append(refs, Ref{Key: p.Key, Kind: PageKind, Base: p.Base, End: p.End})
	}
	for _, segment := range m.Segments {
		last := segment.Blocks[len(segment.Blocks)-1]
		refs = append(refs, Ref{segment.Key(), SegmentKind, segment.Base, segment.End, last.Position + int64(last.Size)})
	}
	c.put(key, refs)
	return refs, nil
}

// ReadIndexObject downloads a manifest, or a page as a manifest that has only segments.
func ReadIndexObject(ctx context.Context, s store.Store, kind Kind, key string) (*Manifest, error) {
	if kind == ManifestKind {
		return ReadManifest(ctx, s, key)
	}
	page, err := ReadPage(ctx, s, key)
	if err != nil {
		return nil, err
	}
	return &Manifest{Segments: page.Segments}, nil
}

// Prune drops the entries that have not been used recently.
func (c *RefCache) Prune() {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.entries, func(_ string, e *entry) bool { return time.Since(e.used) > maxIdle })
}

func (c *RefCache) get(key string) ([]Ref, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.entries[key]
	if !ok {
		return nil, false
	}
	e.used = time.Now()
	refs := make([]Ref, len(e.refs))
	for i, handle := range e.refs {
		refs[i] = handle.Value()
	}
	return refs, true
}

func (c *RefCache) put(key string, refs []Ref) {
	e := &entry{refs: make([]unique.Handle[Ref], len(refs)), used: time.Now()}
	for i, ref := range refs {
		e.refs[i] = unique.Make(ref)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[string]*entry{}
	}
	c.entries[key] = e
}
