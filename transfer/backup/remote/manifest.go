package remote

import (
	"context"
	"iter"

	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// Estimates of memory use, in bytes.
const (
	indexEntryBytes = 160       // a reference to a block, segment or page, with its key
	documentBytes   = 256 << 10 // a document that is being loaded
)

type documentKey struct {
	key  string
	page bool
}

// loadDocument returns a manifest, or a page as a manifest that has only Segments.
func (r *Reader) loadDocument(ctx context.Context, d documentKey) (m *format.Manifest, size int64, err error) {
	if d.page {
		var page *format.Page
		if page, err = format.ReadPage(ctx, r.store, d.key); err == nil {
			m = &format.Manifest{Segments: page.Segments}
		}
	} else {
		m, err = format.ReadManifest(ctx, r.store, d.key)
	}
	if err != nil {
		r.logFailure(ctx, err)
		return nil, 0, err
	}
	m.Producers = nil
	entries := len(m.Pages) + len(m.Segments) + len(m.Epochs)
	for _, s := range m.Segments {
		entries += len(s.Blocks)
	}
	return m, int64(entries) * indexEntryBytes, nil
}

func anySpan(format.Span) bool { return true }

func overlaps(s format.Span, l tier.RemoteLog) bool { return s.End > l.Start && s.Base < l.End }

// segments yields the segments that overlap l, skipping the pages and segments that wanted rejects.
// An error ends the sequence.
func (r *Reader) segments(ctx context.Context, l tier.RemoteLog, wanted func(format.Span) bool) iter.Seq2[format.Segment, error] {
	return func(yield func(format.Segment, error) bool) {
		var visit func(documentKey) bool
		visit = func(key documentKey) bool {
			m, err := r.documents.wait(ctx, key)
			if err != nil {
				yield(format.Segment{}, err)
				return false
			}
			for _, p := range m.Pages {
				if overlaps(p.Span, l) && wanted(p.Span) && !visit(documentKey{p.Key, true}) {
					return false
				}
			}
			for _, s := range m.Segments {
				if overlaps(s.Span, l) && wanted(s.Span) && !yield(s, nil) {
					return false
				}
			}
			return true
		}
		if l.Start < l.End {
			visit(documentKey{key: l.Manifest})
		}
	}
}

// blockRefs is like segments, for blocks.
func (r *Reader) blockRefs(ctx context.Context, l tier.RemoteLog, wanted func(format.Span) bool) iter.Seq2[format.Block, error] {
	return func(yield func(format.Block, error) bool) {
		for s, err := range r.segments(ctx, l, wanted) {
			if err != nil {
				yield(format.Block{}, err)
				return
			}
			for _, b := range s.Blocks {
				if overlaps(b.Span, l) && wanted(b.Span) && !yield(b, nil) {
					return
				}
			}
		}
	}
}

// Segments implements tier.Remote.
func (r *Reader) Segments(ctx context.Context, l tier.RemoteLog) iter.Seq2[tier.RemoteSegment, error] {
	return func(yield func(tier.RemoteSegment, error) bool) {
		for s, err := range r.segments(ctx, l, anySpan) {
			if !yield(tier.RemoteSegment(s.Span), err) {
				return
			}
		}
	}
}

// Epochs implements tier.Remote.
func (r *Reader) Epochs(ctx context.Context, l tier.RemoteLog) (out []tier.RemoteEpoch, err error) {
	m, err := r.documents.wait(ctx, documentKey{key: l.Manifest})
	if err != nil {
		return nil, err
	}
	for _, e := range m.Epochs {
		if e.Start <= l.Start {
			out = out[:0]
		}
		if e.Start < l.End {
			out = append(out, tier.RemoteEpoch(e))
		}
	}
	return out, nil
}
