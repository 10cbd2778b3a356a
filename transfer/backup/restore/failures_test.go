package restore

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/partition/tier"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// Whichever request, placement or proposal fails, the operator learns of it, and can repeat the command.
func TestEachFailureOfARestoreIsReported(t *testing.T) {
	at := backupapi.Selector{At: time.Unix(100, 0)}
	for name, req := range map[string]backupapi.Request{
		"cluster": {Drill: true, SkipCorrupt: true, Selector: at},
		"topic":   {Topic: "t", SkipCorrupt: true, Selector: at},
	} {
		for n, failed := 0, true; failed; n++ {
			f := newFixture(t)
			f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}))
			hook, request := storetest.FailNth(n)
			f.objects.Before(hook)
			f.PlaceReplicas = func(topic string, partitions, factor int32) ([]*pb.Assignment, error) {
				return must(place(topic, partitions, factor)), hook(t.Context(), "place", topic)
			}
			f.Propose = func(ctx context.Context, c *pb.Command) (*pb.Result, error) {
				if err := hook(ctx, "propose", "command"); err != nil {
					return nil, err
				}
				return f.metadata.Do(0, c), nil
			}
			_, startErr := f.restore(req)
			_, attachErr := f.restore(req)
			failed = request() != ""
			if errors.Is(errors.Join(startErr, attachErr), store.ErrDenied) != failed {
				t.Errorf("%s, with a failure of %q: %v, and then %v", name, request(), startErr, attachErr)
			}
			f.objects.Before(nil)
			if failed && must(f.restore(req)).Restore.PendingPartitions != 1 {
				t.Errorf("%s, after a failure of %q: nothing is being restored", name, request())
			}
		}
	}
}

func (f *fixture) restore(req backupapi.Request) (*backupapi.Response, error) {
	if req.Topic != "" {
		return f.Topic(f.t.Context(), req)
	}
	return f.Cluster(f.t.Context(), req)
}

// failingSink fails a call whenever its hook does.
type failingSink struct {
	sink
	fail func(call string) error
}

func (s *failingSink) Begin(base tier.RestoreBase) (id.Offset, error) {
	return must(s.sink.Begin(base)), s.fail("Begin")
}

func (s *failingSink) Append(batches []byte, modTime int64) error {
	if err := s.fail("Append"); err != nil {
		return err
	}
	return s.sink.Append(batches, modTime)
}

func (s *failingSink) Skip(ctx context.Context, gap tier.RestoreGap) error {
	if err := s.fail("Skip"); err != nil {
		return err
	}
	return s.sink.Skip(ctx, gap)
}

// Even with --skip-corrupt, a failure ends the download, and only lost blocks are skipped.
func TestEachFailureOfADownloadIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*format.Chain)
		want   []id.Offset
	}{
		"tiered":        {func(c *format.Chain) { c.Tiered = true }, []id.Offset{7, 8, 9}},
		"lost block":    {func(c *format.Chain) { c.Tail[0].CRC++ }, []id.Offset{0, 1, 2, 3, 4, 5, 6, 8, 9}},
		"lost manifest": {func(c *format.Chain) { c.Manifest.Key = "gone" }, []id.Offset{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}},
	} {
		f := newFixture(t)
		topic := f.topic("t", 1, format.Chain{Since: 1})
		f.point(format.PointInfo{}, topic)
		c.change(&topic.Partitions[0])
		f.point(format.PointInfo{}, topic)
		must(f.Cluster(t.Context(), backupapi.Request{Drill: true, SkipCorrupt: true}))
		for n, failed := 0, true; failed; n++ {
			hook, request := storetest.FailNth(n)
			f.objects.Before(hook)
			to := &failingSink{fail: func(call string) error { return hook(t.Context(), "call", call) }}
			err := NewDownloader(f.Store, f.View).Download(t.Context(), topic.ID, 0, to)
			failed = request() != ""
			complete := slices.Equal(to.offsets, c.want)
			if errors.Is(err, store.ErrDenied) != failed || !slices.Equal(to.offsets, c.want[:len(to.offsets)]) || complete == failed {
				t.Errorf("%s, with a failure of %q: appended %v, error %v", name, request(), to.offsets, err)
			}
		}
	}
}

func TestDownloadNeedsItsTargetAndItsPoint(t *testing.T) {
	f := newFixture(t)
	topic := f.topic("t", 1, format.Chain{})
	info := f.point(format.PointInfo{}, topic)
	download := func() error { return NewDownloader(f.Store, f.View).Download(t.Context(), topic.ID, 0, &sink{}) }
	wantError(t, download(), "no pending restore")
	must(f.Cluster(t.Context(), backupapi.Request{Drill: true}))
	f.check(f.Store.Delete(t.Context(), topic.Partitions[0].Manifest.Key))
	wantError(t, download(), "offsets 0 to 6 are unreadable, because "+topic.Partitions[0].Manifest.Key+" is missing")
	f.check(format.WritePoint(t.Context(), f.Store, &format.Point{PointInfo: info}))
	wantError(t, download(), "lacks the partition")
	f.objects.Corrupt(info.Key())
	wantError(t, download(), "with another point")
}

func TestPointWithUnusableMetadataIsRefused(t *testing.T) {
	for want, snapshot := range map[string][]byte{
		"read the metadata of recovery point": []byte("garbage"),
		"lacks the metadata of topic t":       newMetadata("a").View().BackupSnapshot(),
	} {
		f := newFixture(t)
		key := must(format.WriteSnapshot(t.Context(), f.Store, format.Round{}, func(w io.Writer) error {
			_, err := w.Write(snapshot)
			return err
		}))
		f.check(format.WritePoint(t.Context(), f.Store, &format.Point{Snapshot: key, Topics: []format.Topic{f.topic("t", 1, format.Chain{})}}))
		_, err := f.Topic(t.Context(), backupapi.Request{Topic: "t"})
		wantError(t, err, want)
	}
}

func TestRestoreIsRefusedWithItsReason(t *testing.T) {
	f := newFixture(t)
	_, err := f.Cluster(t.Context(), backupapi.Request{Drill: true})
	wantError(t, err, "has no recovery points")
	f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}))
	for _, req := range []backupapi.Request{{Topic: "t", As: "__consumer_offsets"}, {Topic: "__consumer_offsets", As: "t"}} {
		_, err = f.Topic(t.Context(), req)
		wantError(t, err, "generated from the metadata")
	}

	f.PlaceReplicas = func(string, int32, int32) ([]*pb.Assignment, error) { return nil, nil }
	_, err = f.Topic(t.Context(), backupapi.Request{Topic: "t"})
	wantError(t, err, "was just created")

	f.PlaceReplicas = place
	f.Propose = func(_ context.Context, c *pb.Command) (*pb.Result, error) {
		if c.GetAllowRestoreGaps() != nil {
			return &pb.Result{Code: pb.Code_STALE, Text: "stale command"}, nil
		}
		return f.metadata.Do(0, c), nil
	}
	_, err = f.Cluster(t.Context(), backupapi.Request{Drill: true, SkipCorrupt: true})
	wantError(t, err, "stale command")
	_, err = f.Topic(t.Context(), backupapi.Request{Topic: "t"})
	wantError(t, err, "already exists")
}
