package format

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// Replace substitutes the result of replacement for each lost segment that ends above from, and
// stores the pages that this changes. A lost page counts as one segment without blocks. The result
// must cover the same offsets, or be empty to keep the segment.
func (m *Manifest) Replace(ctx context.Context, s store.Store, r Round, from id.Offset,
	lost func(key string) bool, replacement func(Segment) ([]Segment, error)) (changed bool, _ error) {
	replaceIn := func(segments []Segment) (out []Segment, replaced bool, err error) {
		for _, old := range segments {
			var fresh []Segment
			if old.End > from && (len(old.Blocks) == 0 || lost(old.Key())) {
				if fresh, err = replacement(old); err != nil {
					return nil, false, err
				}
			}
			if len(fresh) == 0 {
				out = append(out, old)
			} else {
				out, replaced = append(out, fresh...), true
			}
		}
		return out, replaced, nil
	}
	for i, ref := range m.Pages {
		if ref.End <= from {
			continue
		}
		page, err := ReadPage(ctx, s, ref.Key)
		if IsLost(err) {
			page = &Page{Segments: []Segment{{Span: ref.Span}}}
		} else if err != nil {
			return false, err
		}
		segments, replaced, err := replaceIn(page.Segments)
		if replaced {
			changed = true
			m.Pages[i], err = writePage(ctx, s, r, segments)
		}
		if err != nil {
			return false, err
		}
	}
	segments, replaced, err := replaceIn(m.Segments)
	m.Segments = segments
	return changed || replaced, err
}
