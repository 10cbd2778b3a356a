package format

import (
	"context"
	"iter"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// PageSegments is the number of segments in a full page.
const PageSegments = 128

// Segment describes a segment object. It has at least one block, and only stable records.
type Segment struct {
	Span
	Blocks []Block `json:"blocks"`
}

// Key returns the key of the segment object.
func (s Segment) Key() string { return s.Blocks[0].Key }

// With returns s extended by the next block of the same object.
func (s Segment) With(b Block) Segment { return Segment{s.Join(b.Span), append(s.Blocks, b)} }

// Page is a run of segments that successive manifests share.
type Page struct {
	Segments []Segment `json:"segments"`
}

// PageRef locates a Page.
type PageRef struct {
	Span
	Key      string    `json:"key"`
	FirstEnd id.Offset `json:"firstEnd"` // End of the first segment
}

// Epoch is the first offset of a leader epoch.
type Epoch struct {
	Epoch id.LeaderEpoch `json:"epoch"`
	Start id.Offset      `json:"start"`
}

// Manifest lists a partition's segment objects in offset order: those in Pages, then Segments.
// Pages and segments that end at or below the log start offset may have been deleted.
type Manifest struct {
	Pages    []PageRef `json:"pages,omitempty"`
	Segments []Segment `json:"segments,omitempty"`
	End      id.Offset `json:"end"` // remains when retention has removed every segment
	Epochs   []Epoch   `json:"epochs,omitempty"`
	// Producers is the producer state at End. It is nil unless the partition is tiered.
	Producers []byte `json:"producers,omitempty"`
}

// ManifestRef locates and summarizes a Manifest. If Key is "", there are no segments and only End
// is meaningful.
type ManifestRef struct {
	Span
	Key       string         `json:"key,omitempty"`
	FirstEnd  id.Offset      `json:"firstEnd,omitempty"` // End of the first segment, or 0
	LastEpoch id.LeaderEpoch `json:"lastEpoch"`          // of the record before End, or -1
}

// ReadManifest downloads a manifest.
func ReadManifest(ctx context.Context, s store.Store, key string) (*Manifest, error) {
	return read[Manifest](ctx, s, ManifestKind, key)
}

// ReadPage downloads a page.
func ReadPage(ctx context.Context, s store.Store, key string) (*Page, error) {
	return read[Page](ctx, s, PageKind, key)
}

// Ref summarizes the manifest, which is stored under key.
func (m *Manifest) Ref(key string) ManifestRef {
	ref := ManifestRef{Key: key, LastEpoch: -1}
	for _, p := range m.Pages {
		ref.Span = ref.Join(p.Span)
	}
	for _, s := range m.Segments {
		ref.Span = ref.Join(s.Span)
	}
	switch {
	case len(m.Pages) > 0:
		ref.FirstEnd = m.Pages[0].FirstEnd
	case len(m.Segments) > 0:
		ref.FirstEnd = m.Segments[0].End
	default:
		ref.Span = Span{Base: m.End, End: m.End, MaxTimestamp: -1}
	}
	if n := len(m.Epochs); n > 0 {
		ref.LastEpoch = m.Epochs[n-1].Epoch
	}
	return ref
}

// From yields the segments that end above an offset. A page that cannot be read yields an error
// with the page's Span, after which the caller may continue.
func (m *Manifest) From(ctx context.Context, s store.Store, offset id.Offset) iter.Seq2[Segment, error] {
	return func(yield func(Segment, error) bool) {
		each := func(segments []Segment) bool {
			for _, segment := range endingAbove(segments, offset) {
				if !yield(segment, nil) {
					return false
				}
			}
			return true
		}
		for _, ref := range m.Pages {
			if ref.End <= offset {
				continue
			}
			page, err := ReadPage(ctx, s, ref.Key)
			if err != nil && !yield(Segment{Span: ref.Span}, err) || err == nil && !each(page.Segments) {
				return
			}
		}
		each(m.Segments)
	}
}

func endingAbove(segments []Segment, offset id.Offset) []Segment {
	for len(segments) > 0 && segments[0].End <= offset {
		segments = segments[1:]
	}
	return segments
}

// WriteManifest stores m without the segments that end at or below start. It moves full runs of
// Segments to new pages.
func WriteManifest(ctx context.Context, s store.Store, r Round, m Manifest, start id.Offset) (ManifestRef, error) {
	m.Pages = slices.DeleteFunc(slices.Clone(m.Pages), func(p PageRef) bool { return p.End <= start })
	if len(m.Pages) > 0 && m.Pages[0].FirstEnd <= start {
		page, err := ReadPage(ctx, s, m.Pages[0].Key)
		if err == nil {
			m.Pages[0], err = writePage(ctx, s, r, endingAbove(page.Segments, start))
		}
		if err != nil && !IsLost(err) { // a lost page stays until it expires, and blocks no upload
			return ManifestRef{}, err
		}
	}
	for m.Segments = endingAbove(m.Segments, start); len(m.Segments) >= PageSegments; m.Segments = m.Segments[PageSegments:] {
		ref, err := writePage(ctx, s, r, m.Segments[:PageSegments])
		if err != nil {
			return ManifestRef{}, err
		}
		m.Pages = append(m.Pages, ref)
	}
	// The epoch of the record just before start is kept.
	for len(m.Epochs) > 1 && m.Epochs[1].Start < start {
		m.Epochs = m.Epochs[1:]
	}
	key := r.NewKey(ManifestKind)
	return m.Ref(key), write(ctx, s, ManifestKind, key, m)
}

func writePage(ctx context.Context, s store.Store, r Round, segments []Segment) (PageRef, error) {
	ref := PageRef{Key: r.NewKey(PageKind), FirstEnd: segments[0].End}
	for _, segment := range segments {
		ref.Span = ref.Join(segment.Span)
	}
	return ref, write(ctx, s, PageKind, ref.Key, Page{segments})
}
