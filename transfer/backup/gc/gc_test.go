package gc

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// Points are ten minutes apart: c is complete, p partial, d follows a deletion, g begins a
// generation and r is pinned. A dot is an expired point.
func TestExpiry(t *testing.T) {
	for _, c := range []struct {
		points, want   string
		now, retention time.Duration
	}{
		{"cccccccccccccc", ".....c.ccccccc", 130 * time.Minute, math.MaxInt64},
		{"cccccccc", ".....ccc", 70 * time.Minute, 15 * time.Minute},
		{"ccpp", ".c.p", 100 * time.Hour, time.Hour},
		{"crcc", ".r.c", 100 * time.Hour, time.Hour},
		{"ccppdc", ".c.pdc", 5 * time.Hour, 10 * time.Hour},
		{"ccppdc", ".....c", 20 * time.Hour, 10 * time.Hour},
		{"ccgc", ".c.c", 5 * time.Hour, 10 * time.Hour},
	} {
		var points []format.PointInfo
		var pinned []string
		for i, kind := range c.points {
			round := format.Round{Generation: int64(strings.Count(c.points[:i+1], "g")), Number: int64(i)}
			points = append(points, format.PointInfo{Round: round, TimeMs: int64(i) * 600_000, Partial: kind == 'p', Deletion: kind == 'd'})
			if kind == 'r' {
				pinned = append(pinned, points[i].Key())
			}
		}
		got := []byte(c.points)
		_, expired := split(points, pinned, c.retention, time.Unix(0, 0).Add(c.now))
		for _, p := range expired {
			got[p.Round.Number] = '.'
		}
		if string(got) != c.want {
			t.Errorf("%s at %v with a retention of %v: got %s, want %s", c.points, c.now, c.retention, got, c.want)
		}
	}
}

var old, horizon = format.Round{Generation: 1, Number: 1}, format.Round{Generation: 1, Number: 2}

func storeWith(t *testing.T, keys ...string) *storetest.Memory {
	s := storetest.New()
	for _, key := range keys {
		if err := s.Put(t.Context(), key, []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// soleOwner permits every deletion.
type soleOwner struct{}

func (soleOwner) Retain(context.Context, []format.PointInfo) error { return nil }
func (soleOwner) Confirm(context.Context) error                    { return nil }

func collect(t *testing.T, c *Collector, roots Roots) error {
	c.Owner = soleOwner{}
	if err := c.Expire(t.Context(), roots); err != nil {
		return err
	}
	return c.Sweep(t.Context(), horizon)
}

func TestSweepDeletesOnlyOldOrphansAfterTheDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		orphan := old.NewKey(format.PackKind)
		s := storeWith(t, orphan, orphan+".bak", "objects/notes.txt", "points/notes.txt", "nested/"+orphan,
			horizon.NewKey(format.PackKind), format.Round{Generation: 2}.NewKey(format.PackKind))
		c := &Collector{Store: s, Delay: time.Hour}
		for _, want := range []int{7, 7, 6, 6} {
			err := collect(t, c, Roots{})
			if keys := s.Keys(""); err != nil || len(keys) != want || slices.Contains(keys, orphan) != (want == 7) {
				t.Fatalf("got %v and error %v, want %d objects", keys, err, want)
			}
			time.Sleep(30 * time.Minute)
		}
	})
}

func TestUnreadableIndexPreventsDeletion(t *testing.T) {
	manifest := old.NewKey(format.ManifestKind)
	for key, roots := range map[string]Roots{format.PointInfo{}.Key(): {}, manifest: {Manifests: map[string]id.Offset{manifest: 0}}} {
		s := storeWith(t, key, old.NewKey(format.SegmentKind))
		c := &Collector{Store: s}
		for range 2 {
			if err := collect(t, c, roots); !errors.Is(err, store.ErrCorrupt) || s.Requests(store.OpDelete) > 0 {
				t.Errorf("with a corrupt %s: error %v, remaining %v", key, err, s.Keys(""))
			}
		}
	}
}

func TestRefusedDeletionIsReportedAndRepeated(t *testing.T) {
	locked := old.NewKey(format.PackKind)
	s := storeWith(t, locked, old.NewKey(format.PackKind))
	s.Before(func(_ context.Context, _ store.Op, key string) error {
		if key == locked {
			return store.ErrDenied
		}
		return nil
	})
	c := &Collector{Store: s}
	err := errors.Join(collect(t, c, Roots{}), collect(t, c, Roots{}))
	if !errors.Is(err, store.ErrDenied) || !slices.Equal(s.Keys(""), []string{locked}) || !c.Due(Roots{}) {
		t.Fatalf("error %v, remaining %v", err, s.Keys(""))
	}
	s.Before(nil)
	if err := collect(t, c, Roots{}); err != nil || len(s.Keys("")) > 0 || c.Due(Roots{}) {
		t.Errorf("error %v, remaining %v", err, s.Keys(""))
	}
}
