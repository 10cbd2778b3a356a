package restore

import (
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/partition/tier"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// skipping restores the newest point with --skip-corrupt, and downloads the topic with the ID 1.
func (f *fixture) skipping(to *sink) *sink {
	f.t.Helper()
	must(f.Cluster(f.t.Context(), backupapi.Request{Drill: true, SkipCorrupt: true}))
	f.check(NewDownloader(f.Store, f.View).Download(f.t.Context(), id.TopicID{1}, 0, to))
	return to
}

func (s *sink) skipped() (ranges string) {
	for _, g := range s.gaps {
		ranges += fmt.Sprintf("[%d,%d)", g.From, g.To)
	}
	return ranges
}

// Replicas must be equal, even if this one can read the blocks.
func TestGapOfAnotherReplicaIsSkipped(t *testing.T) {
	f := newFixture(t)
	topic := f.topic("t", 1, format.Chain{})
	f.point(format.PointInfo{}, topic)
	must(f.Cluster(t.Context(), backupapi.Request{Drill: true, SkipCorrupt: true}))
	f.metadata.Do(0, &pb.Command{Body: &pb.Command_RecordRestoreGap{
		RecordRestoreGap: &pb.RecordRestoreGap{TopicId: topic.ID[:], From: 3, To: 5, Aborted: 2},
	}})
	if to := f.skipping(&sink{}); to.skipped() != "[3,5)" || len(to.offsets) != 8 {
		t.Errorf("appended %v and skipped %s", to.offsets, to.skipped())
	}
	want := []backupapi.Skipped{{Topic: "t", First: 3, Last: 4, AbortedTransactions: 2}}
	if got := must(f.Progress(t.Context(), backupapi.Request{})).Restore.Skipped; !slices.Equal(got, want) {
		t.Errorf("progress lists %+v", got)
	}
}

func TestOutcomesBeforeAGapAreKnownOnlyFromAnIntactBlockOfASegment(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fixture, *format.Block)
		known  bool
	}{
		"intact": {func(*fixture, *format.Block) {}, true},
		"lost":   {func(_ *fixture, b *format.Block) { b.CRC++ }, false},
		"in a pack": {func(f *fixture, b *format.Block) {
			data := must(f.Store.Get(f.t.Context(), b.Key))
			b.Key = format.Round{}.NewKey(format.PackKind)
			f.check(f.Store.Put(f.t.Context(), b.Key, data))
		}, false},
		"without batches": {func(f *fixture, b *format.Block) {
			o := format.Object{Key: format.Round{}.NewKey(format.SegmentKind)}
			*b = must(o.Add(b.Base, tier.Batches{End: b.End}))
			f.check(f.Store.Put(f.t.Context(), o.Key, o.Data))
		}, false},
	} {
		f := newFixture(t)
		topic := f.topic("t", 1, format.Chain{})
		tail := topic.Partitions[0].Tail
		c.change(f, &tail[0])
		tail[1].CRC++
		f.point(format.PointInfo{}, topic)
		if to := f.skipping(&sink{resumeAt: 8}); to.skipped() != "[8,9)" || to.gaps[0].AbortedComplete != c.known {
			t.Errorf("%s: %+v", name, to.gaps)
		}
	}
}

func TestOnlyAManifestOfTheSameRecordsReplacesALostOne(t *testing.T) {
	const everything = "[0,7)"
	for name, c := range map[string]struct {
		change func(f *fixture, earlier *format.Point)
		want   string
	}{
		"the same chain":           {func(*fixture, *format.Point) {}, ""},
		"another generation":       {func(_ *fixture, p *format.Point) { p.Round.Generation = 0 }, everything},
		"a later point":            {func(_ *fixture, p *format.Point) { p.Round.Number, p.Partial = 99, true }, everything},
		"no such topic":            {func(_ *fixture, p *format.Point) { p.Topics = nil }, everything},
		"an earlier topic":         {func(_ *fixture, p *format.Point) { p.Topics[0].ID[1]++ }, everything},
		"fewer partitions":         {func(_ *fixture, p *format.Point) { p.Topics[0].Partitions = nil }, everything},
		"records that were undone": {func(_ *fixture, p *format.Point) { p.Topics[0].Partitions[0].Manifest.End++ }, everything},
		"a lost manifest":          {func(f *fixture, p *format.Point) { f.objects.Corrupt(p.Topics[0].Partitions[0].Manifest.Key) }, everything},
	} {
		f := newFixture(t)
		earlier := &format.Point{Topics: []format.Topic{f.topic("t", 1, format.Chain{Since: 1})}}
		earlier.Round.Generation = 1
		c.change(f, earlier)
		f.check(format.WritePoint(t.Context(), f.Store, earlier))
		topic := f.topic("t", 1, format.Chain{Since: 1})
		f.objects.Corrupt(topic.Partitions[0].Manifest.Key)
		f.objects.Corrupt(f.point(format.PointInfo{}, topic).Key()) // a lost point is passed over
		f.point(format.PointInfo{}, topic)
		if got := f.skipping(&sink{}).skipped(); got != c.want {
			t.Errorf("%s: skipped %q, want %q", name, got, c.want)
		}
	}
}

func TestChainsOfUnknownAgeAreNotTakenForTheSame(t *testing.T) {
	f := newFixture(t)
	topic := f.topic("t", 1, format.Chain{})
	f.point(format.PointInfo{}, topic)
	topic.Partitions[0].Manifest.Key = "gone"
	f.point(format.PointInfo{}, topic)
	if got := f.skipping(&sink{}).skipped(); got != "[0,7)" {
		t.Errorf("skipped %q", got)
	}
}

func TestChainWithoutSegmentsTakesNoEarlierManifest(t *testing.T) {
	f := newFixture(t)
	topic := f.topic("t", 1, format.Chain{Since: 1})
	f.point(format.PointInfo{}, topic)
	c := &topic.Partitions[0]
	c.Start, c.Manifest.Key = 7, ""
	f.point(format.PointInfo{}, topic)
	must(f.Cluster(t.Context(), backupapi.Request{Drill: true, SkipCorrupt: true}))
	lists := f.objects.Requests(store.OpList)
	if to := f.skipping(&sink{}); len(to.offsets) != 3 || f.objects.Requests(store.OpList) != lists {
		t.Errorf("appended %v, after %d listings", to.offsets, f.objects.Requests(store.OpList)-lists)
	}
}

func TestLostManifestOfATieredPartitionCostsOnlyItsProducerState(t *testing.T) {
	f := newFixture(t)
	topic := f.topic("t", 1, format.Chain{Tiered: true})
	f.objects.Corrupt(topic.Partitions[0].Manifest.Key)
	f.point(format.PointInfo{}, topic)
	must(f.Cluster(t.Context(), backupapi.Request{Drill: true}))
	wantError(t, NewDownloader(f.Store, f.View).Download(t.Context(), topic.ID, 0, &sink{}), "--skip-corrupt")
	if to := f.skipping(&sink{}); to.base.Producers != nil || len(to.offsets) != 3 || len(to.gaps) > 0 {
		t.Errorf("%+v", to)
	}
}

func TestEmptyPartitionKeepsItsLastEpoch(t *testing.T) {
	f := newFixture(t)
	f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{Start: 10, LastEpoch: 6}))
	if to := f.skipping(&sink{}); to.base.Start != 10 || to.base.EpochBefore != 6 || len(to.offsets) > 0 {
		t.Errorf("%+v", to)
	}
}
