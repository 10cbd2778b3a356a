package state

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var halfMore = conversion.Ratio{Kafka: 1000, Converted: 1500}

func setRatio(topic byte, mirror string, r conversion.Ratio, limit *pb.LimitChange) *pb.Command {
	return RatioCommand(&Topic{ID: id.TopicID(topicID(topic)), Mirror: mirror}, r, limit)
}

func init() {
	kinds["set_retention_ratio"] = func(d drawer) *pb.Command {
		ratio := conversion.Ratio{Kafka: int64(d.n("kafka", 0, 2)), Converted: 2, Published: d.n("published", 0, 1) == 1}
		limits := []*pb.LimitChange{nil, {New: "1"}, {Old: "1"}}
		return setRatio(byte(100*d.n("topic", 1, 2)), []string{"", "m"}[d.n("mirror", 0, 1)], ratio, limits[d.n("limit", 0, 2)])
	}
}

func (f *fixture) wantSizeLimit(when, topic string, want SizeLimit) {
	f.t.Helper()
	v := f.s.View()
	if got := v.SizeLimit(topic, v.TopicSources(topic, 1, map[string]string{"log.retention.bytes": "2000"})); got != want {
		f.t.Errorf("%s: the limit is %+v, want %+v", when, got, want)
	}
}

func TestRatioScalesTheLimitInForce(t *testing.T) {
	foundedAt(t, RatioLevel-1).want(pb.Code_LEVEL, setRatio(1, "", halfMore, nil))
	f := newFixture(t)
	f.begin()
	f.ok(mkTopic("t", 1, []int32{1}))
	f.want(pb.Code_UNKNOWN_TOPIC, setRatio(2, "", halfMore, nil))
	f.want(pb.Code_INVALID, setRatio(1, "", conversion.Ratio{Converted: 1}, nil))
	f.want(pb.Code_STALE, setRatio(1, "m", halfMore, nil))
	f.want(pb.Code_STALE, setRatio(1, "", halfMore, &pb.LimitChange{Old: "1500", New: "1000"}))
	f.wantSizeLimit("after refusals", "t", SizeLimit{Bytes: 2000, Scaled: 2000})

	f.ok(setRatio(1, "", halfMore, &pb.LimitChange{New: "1000"}))
	f.wantSizeLimit("with its own limit", "t", SizeLimit{Bytes: 1000, Own: true, Scaled: 1500})
	f.ok(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "topics", Name: "t", Replace: true}}})
	f.wantSizeLimit("after its settings are replaced", "t", SizeLimit{Bytes: 2000, Scaled: 3000})
	f.ok(setRatio(1, "", halfMore, &pb.LimitChange{New: "1000"}))
	f.ok(setRatio(1, "", conversion.Ratio{}, &pb.LimitChange{Old: "1000"}))
	f.wantSizeLimit("without ratio and setting", "t", SizeLimit{Bytes: 2000, Scaled: 2000})
}

func TestRatioSurvivesRestoreAndUndelete(t *testing.T) {
	f := grownCopy(t)
	published := conversion.Ratio{Kafka: 1000, Converted: 1500, Published: true}
	f.ok(setRatio(1, "m", published, &pb.LimitChange{New: "1400"}))
	f.ok(promoted(topicID(1), 0))
	want := SizeLimit{Bytes: 1400, Own: true, Scaled: 1500}
	topic, _ := f.s.View().Topic("copy")
	f.ok(restoreTopic(f.s.View(), topic, "restored", 2, 20))
	f.wantSizeLimit("restored", "restored", want)
	f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "copy", DefaultDelayMs: 60_000}}})
	f.s = roundTrip(t, f.s)
	f.ok(undelete(1, false))
	f.wantSizeLimit("undeleted", "copy", want)
}
