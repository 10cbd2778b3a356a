package restore

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want %q", err, text)
	}
}

func wantLine(t *testing.T, lines []string, text string) {
	t.Helper()
	if !strings.Contains(strings.Join(lines, "\n"), text) {
		t.Errorf("%q lacks %q", lines, text)
	}
}

func newMetadata(brokers ...string) *state.Rehearsal {
	im := state.NewImporter(state.ImportHeader{ClusterID: brokers[0]})
	for i := range brokers {
		im.AddBroker(state.Broker{ID: id.BrokerID(i + 1)})
	}
	return im.Finish().View().Rehearse()
}

func place(_ string, partitions, factor int32) ([]*pb.Assignment, error) {
	return slices.Repeat([]*pb.Assignment{{Replicas: []int32{1, 2, 3}[:factor]}}, int(partitions)), nil
}

// fixture is an empty cluster of one broker, and the store of a cluster of three.
type fixture struct {
	Service
	t         *testing.T
	objects   *storetest.Memory
	metadata  *state.Rehearsal
	rounds    int64
	takeOvers int
	downloads []tier.RestoreProgress
	saved     []*pb.Command // applied to the metadata of each point, after its topics
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, objects: storetest.New(), metadata: newMetadata("new")}
	f.Service = Service{Store: f.objects, View: f.metadata.View, PlaceReplicas: place,
		Propose:  func(_ context.Context, c *pb.Command) (*pb.Result, error) { return f.metadata.Do(0, c), nil },
		TakeOver: func(context.Context, bool) (int64, error) { f.takeOvers++; return 2, nil },
		Downloads: func(context.Context) map[id.BrokerID][]tier.RestoreProgress {
			return map[id.BrokerID][]tier.RestoreProgress{1: f.downloads}
		}}
	return f
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// topic has one partition with a block for each of the offsets 0 to 9. The last three are its tail.
func (f *fixture) topic(name string, topicID byte, c format.Chain) format.Topic {
	var segment format.Segment
	object := format.Object{Key: format.Round{}.NewKey(format.SegmentKind)}
	for offset := range id.Offset(10) {
		batch := must(record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Offset: offset}}))
		if b := must(object.Add(offset, tier.Batches{Data: batch, End: offset + 1})); offset < 7 {
			segment = segment.With(b)
		} else {
			c.Tail = append(c.Tail, b)
		}
	}
	f.check(f.Store.Put(f.t.Context(), object.Key, object.Data))
	manifest := format.Manifest{Segments: []format.Segment{segment}, End: 7, Epochs: []format.Epoch{{Epoch: 4}}, Producers: []byte("producers")}
	c.End, c.Manifest = 10, must(format.WriteManifest(f.t.Context(), f.Store, format.Round{}, manifest, 0))
	return format.Topic{Name: name, ID: id.TopicID{topicID}, Partitions: []format.Chain{c}}
}

// point writes the next recovery point, one second after the last.
func (f *fixture) point(info format.PointInfo, topics ...format.Topic) format.PointInfo {
	f.rounds++
	info.Round, info.TimeMs = format.Round{Generation: 1, Number: f.rounds}, 1000*f.rounds
	m := newMetadata("a", "b", "c")
	for _, t := range topics {
		info.Partial = info.Partial || isPartial(&t)
		m.Do(0, &pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: t.Name, TopicId: t.ID[:], Assignments: must(place("", 1, 3))}}})
	}
	for _, c := range f.saved {
		if r := m.Do(0, c); r.Code != pb.Code_OK {
			f.t.Fatalf("%v: %v", c, r)
		}
	}
	snapshot := must(format.WriteSnapshot(f.t.Context(), f.Store, info.Round, func(w io.Writer) error {
		_, err := w.Write(m.View().BackupSnapshot())
		return err
	}))
	f.check(format.WritePoint(f.t.Context(), f.Store, &format.Point{PointInfo: info, ClusterID: m.View().ClusterID(), Snapshot: snapshot, Topics: topics}))
	return info
}
