package format

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// segmentAt describes an object with one block and one offset.
func segmentAt(offset id.Offset, key string) Segment {
	return Segment{}.With(Block{Base: offset, End: offset + 1, Bytes: 1, Key: key})
}

// pagedEnd is the end of pagedManifest, which has two pages and one more segment.
const pagedEnd = 2*PageSegments + 1

func unpagedManifest() Manifest {
	m := Manifest{End: pagedEnd, Epochs: []Epoch{{1, 0}, {2, 5}, {3, 9}}}
	for offset := range m.End {
		m.Segments = append(m.Segments, segmentAt(offset, "old"))
	}
	return m
}

func pagedManifest(t *testing.T, s store.Store) (*Manifest, ManifestRef) {
	ref := must(WriteManifest(t.Context(), s, Round{}, unpagedManifest(), 0))
	return must(ReadManifest(t.Context(), s, ref.Key)), ref
}

func TestManifestDropsWhatEndsAtTheStart(t *testing.T) {
	for _, c := range []struct {
		start           id.Offset
		pages, newPages int
		firstEpoch      id.LeaderEpoch // that of the record before start is kept
	}{
		{0, 2, 0, 1}, {1, 2, 1, 1}, {5, 2, 1, 1}, {6, 2, 1, 2},
		{PageSegments, 1, 0, 3}, {2 * PageSegments, 0, 0, 3}, {pagedEnd, 0, 0, 3},
	} {
		s := storetest.New()
		m, _ := pagedManifest(t, s)
		puts := s.Requests(store.OpPut)
		ref := must(WriteManifest(t.Context(), s, Round{}, *m, c.start))
		m = must(ReadManifest(t.Context(), s, ref.Key))
		if len(m.Pages) != c.pages || s.Requests(store.OpPut)-puts != c.newPages+1 || m.Epochs[0].Epoch != c.firstEpoch {
			t.Errorf("%+v: %d pages, %d requests, epochs %v", c, len(m.Pages), s.Requests(store.OpPut)-puts, m.Epochs)
		}
		firstEnd := (c.start + 1) % (pagedEnd + 1)
		if ref.Base != c.start || ref.End != pagedEnd || ref.Bytes != int64(pagedEnd-c.start) || ref.FirstEnd != firstEnd || ref.LastEpoch != 3 {
			t.Errorf("%+v: %+v", c, ref)
		}
	}
}

func TestLostPageBlocksNoUpload(t *testing.T) {
	s := storetest.New()
	m, _ := pagedManifest(t, s)
	s.Corrupt(m.Pages[0].Key)
	ref := must(WriteManifest(t.Context(), s, Round{}, *m, 1))
	if kept := must(ReadManifest(t.Context(), s, ref.Key)).Pages[0]; kept != m.Pages[0] {
		t.Errorf("the reference to the lost page became %+v", kept)
	}
}

func TestBlocksContinueAfterALostIndex(t *testing.T) {
	s := storetest.New()
	m, ref := pagedManifest(t, s)
	c := Chain{Start: 1, Manifest: ref, Tail: segmentAt(pagedEnd, "pack").Blocks}
	expect := func(from id.Offset, wantLost []Span, firstIntact id.Offset) {
		t.Helper()
		var lost []Span
		next := firstIntact
		for b, err := range c.Blocks(t.Context(), s, from) {
			switch {
			case err != nil:
				lost = append(lost, b.Span)
			case b.Base != next:
				t.Fatalf("from %d: a block at %d, want %d", from, b.Base, next)
			default:
				next++
			}
		}
		if !slices.Equal(lost, wantLost) || next != pagedEnd+1 {
			t.Errorf("from %d: lost %v, and blocks up to %d", from, lost, next)
		}
		for range c.Blocks(t.Context(), s, from) {
			break // an iterator that went on would panic
		}
	}
	expect(0, nil, 1)
	expect(2*PageSegments, nil, 2*PageSegments)
	s.Corrupt(m.Pages[0].Key)
	expect(0, []Span{m.Pages[0].Span}, PageSegments)
	expect(PageSegments, nil, PageSegments)
	s.Corrupt(ref.Key)
	expect(0, []Span{ref.Span}, pagedEnd)
	expect(pagedEnd, nil, pagedEnd)
}

func replaceAll(ctx context.Context, s store.Store, m *Manifest, from id.Offset, fail func() error) (bool, error) {
	return m.Replace(ctx, s, Round{}, from, func(key string) bool { return key == "old" }, func(lost Segment) (fresh []Segment, _ error) {
		for offset := lost.Base; offset < lost.End; offset++ {
			fresh = append(fresh, segmentAt(offset, "new"))
		}
		return fresh, fail()
	})
}

func TestReplaceLeavesEvictedSegmentsAlone(t *testing.T) {
	for _, from := range []id.Offset{0, 3, PageSegments, 2 * PageSegments, pagedEnd} {
		s := storetest.New()
		m, _ := pagedManifest(t, s)
		s.Corrupt(m.Pages[1].Key)
		evictedPage, gets := m.Pages[0], s.Requests(store.OpGet)
		changed := must(replaceAll(t.Context(), s, m, from, func() error { return nil }))
		pagesRead := int(2 - from/PageSegments)
		if changed != (from < pagedEnd) || s.Requests(store.OpGet)-gets != pagesRead || (m.Pages[0] == evictedPage) != (pagesRead < 2) {
			t.Errorf("from %d: changed %t, after %d requests", from, changed, s.Requests(store.OpGet)-gets)
		}
		for segment, err := range m.From(t.Context(), s, 0) {
			if isOld := err != nil || segment.Key() == "old"; isOld != (segment.End <= from) {
				t.Fatalf("from %d: %+v, %v", from, segment, err)
			}
		}
	}
}

func TestEachFailedRequestForAManifestIsReported(t *testing.T) {
	for name, call := range map[string]func(store.Store, *Manifest, func() error) error{
		"writing pages": func(s store.Store, _ *Manifest, _ func() error) error {
			_, err := WriteManifest(t.Context(), s, Round{}, unpagedManifest(), 0)
			return err
		},
		"trimming a page": func(s store.Store, m *Manifest, _ func() error) error {
			_, err := WriteManifest(t.Context(), s, Round{}, *m, 1)
			return err
		},
		"replacing segments": func(s store.Store, m *Manifest, fail func() error) error {
			_, err := replaceAll(t.Context(), s, m, 2*PageSegments-1, fail)
			return err
		},
	} {
		for n, failed := 0, true; failed; n++ {
			s := storetest.New()
			m, _ := pagedManifest(t, s)
			hook, request := storetest.FailNth(n)
			s.Before(hook)
			err := call(s, m, func() error { return hook(t.Context(), "upload", "segment") })
			failed = request() != ""
			if errors.Is(err, store.ErrDenied) != failed {
				t.Errorf("%s, with a failure of %q: %v", name, request(), err)
			}
		}
	}
}
