package remote

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

var roomy = Config{CacheBytes: 64 << 20}

// A failure that looked like an empty result would make a consumer skip records.
func TestEachFailedDownloadFailsItsLookup(t *testing.T) {
	for name, lookUp := range map[string]func(*fixture, tier.RemoteLog) error{
		"time": func(f *fixture, l tier.RemoteLog) error {
			_, _, err := f.OffsetForTime(f.t.Context(), l, 0)
			return err
		},
		"largest timestamp": func(f *fixture, l tier.RemoteLog) error {
			_, _, err := f.OffsetOfMaxTimestamp(f.t.Context(), l)
			return err
		},
		"epochs": func(f *fixture, l tier.RemoteLog) error {
			_, err := f.Epochs(f.t.Context(), l)
			return err
		},
		"segments": func(f *fixture, l tier.RemoteLog) (last error) {
			for _, err := range f.Segments(f.t.Context(), l) {
				last = err
			}
			return last
		},
	} {
		for n, failed := 0, true; failed; n++ {
			run(t, roomy, func(t *testing.T, f *fixture) {
				u := f.upload(format.PageSegments)
				hook, request := storetest.FailNth(n)
				f.bucket.Before(hook)
				err := lookUp(f, tier.RemoteLog{Manifest: u.Manifest, Start: 1, End: 3})
				failed = request() != ""
				if errors.Is(err, store.ErrDenied) != failed {
					t.Errorf("%s, with a failure of %q: %v", name, request(), err)
				}
			})
		}
	}
}

func TestLostPageHidesOnlyItsOwnRecords(t *testing.T) {
	run(t, roomy, func(t *testing.T, f *fixture) {
		u := f.upload(2 * format.PageSegments)
		m, err := format.ReadManifest(t.Context(), f.bucket, u.Manifest)
		f.must(err)
		f.bucket.Corrupt(m.Pages[1].Key)
		boundary := m.Pages[1].Base
		f.read(u, boundary-blockRecords, boundary)
		if _, err := f.await(u, boundary); !errors.Is(err, store.ErrCorrupt) {
			t.Error(err)
		}
	})
}

// withBatches stores one block, which has the offset 0.
func (f *fixture) withBatches(data []byte, maxTimestamp int64) tier.RemoteLog {
	object := format.Object{Key: format.Round{}.NewKey(format.SegmentKind)}
	b, err := object.Add(0, tier.Batches{Data: data, End: 1})
	f.must(errors.Join(err, f.bucket.Put(f.t.Context(), object.Key, object.Data)))
	b.MaxTimestamp = maxTimestamp
	ref, err := format.WriteManifest(f.t.Context(), f.bucket, format.Round{}, format.Manifest{Segments: []format.Segment{format.Segment{}.With(b)}, End: 1}, 0)
	f.must(err)
	return tier.RemoteLog{Manifest: ref.Key, End: 1}
}

func TestLookupsInUnusualBatches(t *testing.T) {
	run(t, roomy, func(t *testing.T, f *fixture) {
		build := func(timestamp int64) []byte {
			batch, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: timestamp}})
			f.must(err)
			return batch
		}
		untimed := f.withBatches(build(record.NoTimestamp), record.NoTimestamp)
		if rec, found, err := f.OffsetOfMaxTimestamp(t.Context(), untimed); found || err != nil {
			t.Errorf("without timestamps: %+v, %v", rec, err)
		}

		undecodable := build(5)
		const firstRecordAt = 61
		undecodable[firstRecordAt] = 0x7e // longer than the batch
		l := f.withBatches(undecodable, 9)
		if rec, _, err := f.OffsetForTime(t.Context(), l, 5); err == nil {
			t.Errorf("in an undecodable batch: %+v", rec)
		}
		if _, found, err := f.OffsetForTime(t.Context(), l, 6); found || err != nil {
			t.Errorf("after an undecodable batch: %t, %v", found, err)
		}
	})
}

func TestNothingIsDownloadedThatNobodyWaitsFor(t *testing.T) {
	run(t, roomy, func(t *testing.T, f *fixture) {
		u := f.upload(4)
		wantRequests := func(what string, want int) {
			t.Helper()
			time.Sleep(time.Second)
			if f.gets() != want {
				t.Fatalf("%s: %d requests, want %d", what, f.gets(), want)
			}
		}
		for s := range f.Segments(t.Context(), tier.RemoteLog{Manifest: u.Manifest, Start: 1, End: 1}) {
			t.Errorf("an empty range has %+v", s)
		}
		if _, err := f.Block(u.RemoteLog, 0, nil); !errors.Is(err, tier.ErrPending) {
			t.Error(err)
		}
		wantRequests("without a waiter", 0)

		u.End = blockRecords
		f.read(u, 0, u.End)
		wantRequests("at the end of the row", 2)

		u.End = 4 * blockRecords
		b, err := f.Block(u.RemoteLog, 0, nil)
		f.must(err)
		b.Release()
		wantRequests("for a cached block without a waiter", 2)

		for range f.Segments(t.Context(), u.RemoteLog) {
			break // an iterator that went on would panic
		}
	})
}

func TestQueuedDownloadIsDroppedOnceItsReaderHasLeft(t *testing.T) {
	run(t, roomy, func(t *testing.T, f *fixture) {
		var logs []*uploaded
		for range maxLoads + 1 {
			logs = append(logs, f.upload(1))
		}
		f.delay(abandonAfter)
		for _, u := range logs {
			if _, err := f.Block(u.RemoteLog, 0, make(chan struct{}, 1)); !errors.Is(err, tier.ErrPending) {
				t.Fatal(err)
			}
		}
		time.Sleep(10 * abandonAfter)
		if f.gets() != maxLoads {
			t.Errorf("%d requests, want %d", f.gets(), maxLoads)
		}
	})
}

func TestClosedReaderFailsItsReads(t *testing.T) {
	run(t, roomy, func(t *testing.T, f *fixture) {
		u := f.upload(1)
		f.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, blockErr := f.Block(u.RemoteLog, 0, make(chan struct{}, 1))
		_, err := f.Epochs(ctx, u.RemoteLog)
		synctest.Wait()
		if err == nil || !strings.Contains(err.Error(), "shutting down") || !errors.Is(blockErr, err) || f.gets() > 0 {
			t.Errorf("%v, %v, after %d requests", blockErr, err, f.gets())
		}
	})
}
