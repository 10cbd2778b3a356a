package verify

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

func (b *backup) subject() Subject {
	return Subject{Points: []string{b.point.Key()}, Snapshots: []string{b.point.Snapshot}, Logs: []Log{{Topic: "orders", Chain: b.chain}}}
}

func (b *backup) check(s Subject, suspects Keys) (Report, error) {
	c := &Checker{Store: b, Index: new(format.RefCache)}
	return c.Check(b.t.Context(), s, []format.PointInfo{b.point.PointInfo}, suspects)
}

func (b *backup) wantLost(s Subject, suspects Keys, want ...string) {
	b.t.Helper()
	report, err := b.check(s, suspects)
	b.must(errors.Join(err, report.Listing))
	if got := slices.Sorted(maps.Keys(report.Lost)); !slices.Equal(got, want) {
		b.t.Errorf("lost %q, want %q", got, want)
	}
}

// lastOfPage is a start that leaves one segment in the page, so that one sample covers the backup.
const lastOfPage = 2*format.PageSegments - 2

func TestCheckFindsEachKindOfLoss(t *testing.T) {
	for _, kind := range []format.Kind{"", format.SnapshotKind, format.ManifestKind, format.PageKind, format.SegmentKind, format.PackKind} {
		for _, damage := range []string{"missing", "truncated", "corrupt"} {
			withBackup(t, func(t *testing.T, b *backup) {
				b.chain.Start = lastOfPage
				b.keys[""] = b.point.Key()
				key := b.keys[kind]
				data, err := b.Get(t.Context(), key)
				b.must(err)
				switch damage {
				case "missing":
					b.must(b.Delete(t.Context(), key))
				case "truncated":
					b.must(b.Put(t.Context(), key, data[:len(data)-1]))
				default:
					b.Corrupt(key)
				}
				b.wantLost(b.subject(), nil, key)
			})
		}
	}
}

func TestCheckIgnoresWhatIsOutsideTheChain(t *testing.T) {
	for _, c := range []struct {
		kind       format.Kind
		start, end id.Offset
		needed     bool
	}{
		{format.PageKind, 255, 260, true}, {format.PageKind, 256, 260, false},
		{format.SegmentKind, 250, 257, true}, {format.SegmentKind, 250, 256, false},
		{format.SegmentKind, 256, 260, true}, {format.SegmentKind, 257, 260, false},
		{format.PackKind, 258, 260, true}, {format.PackKind, 259, 260, false},
	} {
		withBackup(t, func(t *testing.T, b *backup) {
			key := b.keys[c.kind]
			data, err := b.Get(t.Context(), key)
			b.must(err)
			data[0]++ // in the first of two blocks
			b.must(b.Put(t.Context(), key, data))
			b.chain.Start, b.chain.End = c.start, c.end
			report, err := b.check(b.subject(), nil)
			if err != nil || report.Lost[key] != c.needed {
				t.Errorf("%+v: %+v, %v", c, report, err)
			}
		})
	}
}

func TestObjectIsCheckedFromTheLowestStartThatNeedsIt(t *testing.T) {
	withBackup(t, func(t *testing.T, b *backup) {
		key := b.keys[format.SegmentKind]
		data, err := b.Get(t.Context(), key)
		b.must(err)
		data[0]++
		b.must(b.Put(t.Context(), key, data))
		for _, starts := range [][]id.Offset{{256, 257}, {257, 256}} {
			var s Subject
			for _, start := range starts {
				chain := *b.chain
				chain.Start = start
				s.Logs = append(s.Logs, Log{Chain: &chain})
			}
			b.wantLost(s, nil, key)
		}
	})
}

func TestCheckReadsASampleAndTheSuspects(t *testing.T) {
	withBackup(t, func(t *testing.T, b *backup) {
		var mu sync.Mutex
		read := Keys{}
		b.Before(func(_ context.Context, op store.Op, key string) error {
			mu.Lock()
			defer mu.Unlock()
			if op == store.OpGet && strings.HasSuffix(key, string(format.SegmentKind)) {
				read[key] = true
			}
			return nil
		})
		c := &Checker{Store: b, Index: new(format.RefCache)}
		for checks := 1; checks <= 3; checks++ {
			_, err := c.Check(t.Context(), b.subject(), nil, nil)
			b.must(err)
			if all := len(read) == format.PageSegments+1; all != (checks == 3) || len(read) > checks*sampleReferences {
				t.Errorf("%d checks have read %d segment objects", checks, len(read))
			}
		}
		suspects := read
		read = Keys{}
		b.wantLost(b.subject(), suspects)
		if len(read) != len(suspects) {
			t.Errorf("%d of %d suspects were read", len(read), len(suspects))
		}
	})
}

func TestUnlistedObjectIsAShortListingAndNoLoss(t *testing.T) {
	for _, hidden := range []string{format.PointPrefix, format.ObjectPrefix} {
		withBackup(t, func(t *testing.T, b *backup) {
			b.chain.Start = lastOfPage
			b.Hide(func(key string) bool { return strings.HasPrefix(key, hidden) })
			report, err := b.check(b.subject(), nil)
			if err != nil || len(report.Lost) > 0 || !errors.Is(report.Listing, format.ErrShortListing) {
				t.Errorf("%s: %+v, %v", hidden, report, err)
			}
		})
	}
}

func TestNoFailedRequestPassesForAResult(t *testing.T) {
	for name, call := range map[string]func(*backup) error{
		"check": func(b *backup) error {
			_, err := b.check(b.subject(), nil)
			return err
		},
		"verification": func(b *backup) error {
			_, err := Step(b.t.Context(), b, backupapi.Request{})
			return err
		},
	} {
		withBackup(t, func(t *testing.T, b *backup) {
			b.chain.Start = lastOfPage
			b.save()
			b.must(b.Delete(t.Context(), b.keys[format.PackKind])) // a loss takes further requests
			for n, failed := 0, true; failed; n++ {
				hook, request := storetest.FailNth(n)
				b.Before(hook)
				err := call(b)
				failed = request() != ""
				if errors.Is(err, store.ErrDenied) != failed {
					t.Errorf("%s, with a failure of %q: %v", name, request(), err)
				}
			}
		})
	}
}

func TestLossesNameTheOffsetsOfTheirObjects(t *testing.T) {
	withBackup(t, func(t *testing.T, b *backup) {
		b.chain.Start = 3
		b.Corrupt(b.keys[format.PageKind])
		c := &Checker{Store: b, Index: new(format.RefCache)}
		losses, err := c.Losses(t.Context(), b.subject(), Keys{b.point.Snapshot: true})
		b.must(err)
		want := []string{b.point.Snapshot + " with metadata", b.keys[format.PageKind] + " with offsets 3 to 255 of orders-0"}
		slices.Sort(want)
		if fmt.Sprint(losses) != fmt.Sprint(want) {
			t.Errorf("%v, want %v", losses, want)
		}
	})
}

func TestSuspectsAreBounded(t *testing.T) {
	var s Suspects
	for i := range maxSuspects + 1 {
		s.Add(fmt.Sprint(i))
	}
	if first, second := s.Take(), s.Take(); len(first) != maxSuspects || len(second) > 0 {
		t.Errorf("%d suspects, and then %d", len(first), len(second))
	}
}

func TestStepEndsAfterManyProblems(t *testing.T) {
	withBackup(t, func(t *testing.T, b *backup) {
		b.point.Topics[0].Partitions = slices.Repeat([]format.Chain{{End: 1}}, maxProblems+1)
		b.save()
		first := b.step("")
		second := b.step(first.Cursor)
		if len(first.Problems) != maxProblems || len(second.Problems) != 1 || second.Cursor != "" {
			t.Errorf("%d problems, and then %+v", len(first.Problems), second)
		}
	})
}

func TestAdjacentLossesOfDifferentObjectsAreNamedSeparately(t *testing.T) {
	withBackup(t, func(t *testing.T, b *backup) {
		segment, pack := b.keys[format.SegmentKind], b.keys[format.PackKind]
		b.must(errors.Join(b.Delete(t.Context(), segment), b.Delete(t.Context(), pack)))
		b.wantProblems(
			backupapi.Problem{Kind: backupapi.Missing, Key: segment, Topic: "orders", Partition: 1, Detail: "offsets 256 to 257"},
			backupapi.Problem{Kind: backupapi.Missing, Key: pack, Topic: "orders", Partition: 1, Detail: "offsets 258 to 259"})
	})
}
