package gc

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

var errDeposed = errors.New("another cluster owns the store")

// deposedOwner permits a number of calls, and refuses all later ones.
type deposedOwner struct{ permitted int }

func (o *deposedOwner) Retain(ctx context.Context, _ []format.PointInfo) error { return o.Confirm(ctx) }

func (o *deposedOwner) Confirm(context.Context) error {
	if o.permitted == 0 {
		return errDeposed
	}
	o.permitted--
	return nil
}

// backup is a store with two points from 1970. Each references one object.
type backup struct {
	*Collector
	objects      *storetest.Memory
	older, newer format.Point
}

func newBackup(t *testing.T) *backup {
	b := &backup{objects: storetest.New()}
	b.Collector = &Collector{Store: b.objects, Retention: time.Hour, Owner: soleOwner{}, Log: slog.New(slog.DiscardHandler)}
	for i, p := range []*format.Point{&b.older, &b.newer} {
		p.Round = format.Round{Generation: 1, Number: int64(i)}
		p.Snapshot = p.Round.NewKey(format.SnapshotKind)
		b.expect(t, b.Store.Put(t.Context(), p.Snapshot, []byte("x")), nil, 0)
		b.expect(t, format.WritePoint(t.Context(), b.Store, p), nil, 0)
	}
	return b
}

// expect checks the result of a step, and the number of deletions so far.
func (b *backup) expect(t *testing.T, err, want error, deletions int) {
	t.Helper()
	got := b.objects.Requests(store.OpDelete)
	if !errors.Is(err, want) || got != deletions {
		t.Fatalf("got error %v and %d deletions, want %v and %d", err, got, want, deletions)
	}
}

func TestExpiryRequiresAConfirmedDate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBackup(t)
		b.Date = date.New(synctest.NewClock())
		b.expect(t, b.Expire(t.Context(), Roots{}), nil, 0)
		b.Date = date.Alone(synctest.NewClock())
		b.expect(t, b.Expire(t.Context(), Roots{}), nil, 1)
	})
}

func TestExpiryRequiresOwnership(t *testing.T) {
	b := newBackup(t)
	b.Owner = &deposedOwner{}
	b.expect(t, b.Expire(t.Context(), Roots{}), errDeposed, 0)
}

func TestExpiryRequiresTheContinuedPoint(t *testing.T) {
	b := newBackup(t)
	missing := format.PointInfo{Round: horizon}
	b.expect(t, b.Expire(t.Context(), Roots{Continued: missing.Key()}), store.ErrNotFound, 0)
	b.expect(t, b.Expire(t.Context(), Roots{Continued: b.newer.Key()}), nil, 1)
}

func TestSweepRequiresOwnershipForEachBatch(t *testing.T) {
	for batches := range 2 {
		b := newBackup(t)
		for range deleteBatch + 1 {
			b.expect(t, b.Store.Put(t.Context(), old.NewKey(format.PackKind), nil), nil, 0)
		}
		b.expect(t, collect(t, b.Collector, Roots{Pinned: []string{b.older.Key()}}), nil, 0)
		b.Owner = &deposedOwner{permitted: batches}
		b.expect(t, b.Sweep(t.Context(), horizon), errDeposed, batches*deleteBatch)
	}
}

func TestSweepRequiresACompleteListing(t *testing.T) {
	b := newBackup(t)
	b.expect(t, collect(t, b.Collector, Roots{}), nil, 1)
	b.objects.Hide(func(key string) bool { return key == b.newer.Snapshot })
	b.expect(t, b.Sweep(t.Context(), horizon), format.ErrShortListing, 1)
	b.objects.Hide(func(string) bool { return false })
	b.expect(t, b.Sweep(t.Context(), horizon), nil, 2)
}

func TestSweepRequiresAccessToOlderPoints(t *testing.T) {
	b := newBackup(t)
	b.objects.Before(func(_ context.Context, _ store.Op, key string) error {
		if key == b.older.Key() {
			return store.ErrDenied
		}
		return nil
	})
	for range 2 {
		b.expect(t, collect(t, b.Collector, Roots{Pinned: []string{b.older.Key()}}), store.ErrDenied, 0)
	}
}

func TestCollectionIsDueOnlyWhenSomethingMayHaveChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Collector{Store: storetest.New(), Owner: soleOwner{}, Log: slog.New(slog.DiscardHandler)}
		if err := collect(t, c, Roots{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(24*time.Hour - 1)
		if c.Due(Roots{}) || !c.Due(Roots{Written: old}) || !c.Due(Roots{Manifests: map[string]id.Offset{"m": 0}}) {
			t.Error("Due does not follow the rounds and the tier rows")
		}
		time.Sleep(time.Nanosecond)
		if !c.Due(Roots{}) {
			t.Error("no sweep is due after a day")
		}
	})
}

// A failed listing may have omitted any object, but it proves none unreferenced.
func TestSweepReportsAFailedListing(t *testing.T) {
	b := newBackup(t)
	b.expect(t, b.Expire(t.Context(), Roots{Pinned: []string{b.older.Key()}}), nil, 0)
	b.objects.Before(storetest.Fail(store.ErrDenied, store.OpList))
	b.expect(t, b.Sweep(t.Context(), horizon), store.ErrDenied, 0)
}
