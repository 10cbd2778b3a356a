package mirror

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var promotion = mirrorapi.Request{QuietMs: quietPeriod.Milliseconds()}

// withMember gives the source's group g a member. Without topics, its subscription is hidden as during a rebalance.
func withMember(source *kfake.Cluster, topics ...string) {
	var subscription []byte
	if topics != nil {
		subscription = (&kmsg.ConsumerMemberMetadata{Topics: topics}).AppendTo(nil)
	}
	source.ControlKey(kmsg.DescribeGroups.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		source.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
		members := []kmsg.DescribeGroupsResponseGroupMember{{ProtocolMetadata: subscription}}
		resp.Groups = []kmsg.DescribeGroupsResponseGroup{{Group: "g", ProtocolType: "consumer", Members: members}}
		return resp, nil, true
	})
}

func (f *fixture) commitHere(offset int64) {
	items := []*pb.OffsetItem{{Topic: "t", Offset: offset, LeaderEpoch: -1, RetentionMs: -1}}
	f.do(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Generation: -1, By: "app", Items: items}}})
}

func (f *fixture) watch() {
	f.t.Helper()
	l := &link{}
	defer l.close()
	if err := f.watchOver(f.t.Context(), l, f.mirror()); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) expectLateWrites(want string) {
	f.t.Helper()
	if got := fmt.Sprint(lateWrites(f.mirror().Watched.GetTopics())); got != want {
		f.t.Errorf("the late writes are %s, want %s", got, want)
	}
}

func TestPromotionWaitsForMembersThatReadItsTopics(t *testing.T) {
	const waits = "group g: still has members"
	for name, c := range map[string]struct {
		subscription []string
		offset       int64
		refusal      string
	}{
		"unchanged offsets":           {[]string{"t"}, 5, waits},
		"no commit yet":               {[]string{"t"}, -1, waits},
		"another topic":               {[]string{"other"}, 5, ""},
		"rebalancing":                 {nil, 5, waits},
		"rebalancing without offsets": {nil, -1, ""},
	} {
		withMirror(t, name, func(f *fixture) {
			withMember(f.startSource(), c.subscription...)
			f.groupOffset.Store(c.offset)
			f.request(mirrorapi.Promote, promotion, c.refusal)
			f.expectWritable(c.refusal == "")
		})
	}
}

func TestLateWritesAreKeptUntilTheyAreDismissed(t *testing.T) {
	withMirror(t, "late writes", func(f *fixture) {
		source := f.startSource()
		f.request(mirrorapi.Promote, promotion, "")
		f.watch()
		f.expectLateWrites("[]")
		f.sourceEnd.Store(12)
		f.request(mirrorapi.Delete, mirrorapi.Request{}, "t-0 (offsets 10 to 11): 2 records written at the source after the promotion")
		f.request(mirrorapi.Alter, mirrorapi.Request{ForgetLateWrites: true}, "")
		f.expectLateWrites("[]")
		f.sourceEnd.Store(13)
		f.watch()
		f.expectLateWrites("[{t 0 12 13}]")
		source.Close()
		f.request(mirrorapi.Delete, mirrorapi.Request{}, "1 record written")
		f.request(mirrorapi.Delete, mirrorapi.Request{ForgetLateWrites: true}, "")
	})
	withMirror(t, "the source is gone", func(f *fixture) {
		source := f.startSource()
		f.request(mirrorapi.Promote, promotion, "")
		source.Close()
		f.request(mirrorapi.Delete, mirrorapi.Request{}, "")
		if !strings.Contains(fmt.Sprint(f.warnings), "may go unnoticed") {
			f.t.Errorf("the warnings are %q", f.warnings)
		}
	})
	for name, written := range map[string]int64{"failback": 2, "failback of an idle topic": 0} {
		withMirror(t, name, func(f *fixture) {
			source := f.startSource()
			f.request(mirrorapi.Promote, promotion, "")
			f.sourceEnd.Add(written)
			describeWith(source, 0, kmsg.DescribeConfigsResponseResourceConfig{Name: state.MirrorSetting})
			f.watch()
			if f.mirror().Watched != nil {
				f.t.Errorf("a copy is watched: %v", f.mirror().Watched)
			}
		})
	}
	withMirror(t, "below the level", func(f *fixture) {
		f.atLevel(state.CutoverLevel - 1)
		f.startSource()
		f.request(mirrorapi.Promote, promotion, "")
		if f.mirror().Watched != nil {
			f.t.Errorf("the watch is stored: %v", f.mirror().Watched)
		}
	})
}

func TestMovingAGroupHere(t *testing.T) {
	for name, c := range map[string]struct {
		refusal string
		want    int64 // the local offset afterwards; 0: none
		prepare func(*fixture, *kfake.Cluster)
	}{
		"stopped":              {"", 5, func(*fixture, *kfake.Cluster) {}},
		"ran here before":      {"", 5, func(f *fixture, _ *kfake.Cluster) { f.commitHere(2) }},
		"beyond the end":       {"", 10, func(f *fixture, _ *kfake.Cluster) { f.groupOffset.Store(99) }},
		"ahead here":           {"it would skip records", 7, func(f *fixture, _ *kfake.Cluster) { f.commitHere(7) }},
		"member there":         {"still has members", 0, func(_ *fixture, source *kfake.Cluster) { withMember(source, "other") }},
		"member here":          {"has members here", 0, func(f *fixture, _ *kfake.Cluster) { f.addMember("g") }},
		"lagging copy":         {"has not reached", 0, func(f *fixture, _ *kfake.Cluster) { f.progress.End = 4 }},
		"diverged copy":        {"not being copied", 0, func(f *fixture, _ *kfake.Cluster) { f.progress.State = faultDiverged }},
		"source never reached": {"not being copied", 0, func(f *fixture, _ *kfake.Cluster) { f.progress.SourceEnd = -1 }},
		"no offsets":           {"has no offsets", 0, func(f *fixture, _ *kfake.Cluster) { f.groupOffset.Store(-1) }},
	} {
		withMirror(t, name, func(f *fixture) {
			c.prepare(f, f.startSource())
			f.request(mirrorapi.MoveGroup, mirrorapi.Request{Group: "g"}, c.refusal)
			got := int64(0)
			if o, ok := f.View().Offset("g", "t", 0); ok {
				got = int64(o.Offset)
			}
			if got != c.want {
				f.t.Errorf("the offset is %d, want %d", got, c.want)
			}
		})
	}
}
