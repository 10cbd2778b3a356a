package lagwatch

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// scene is the part of a sample that the detector reads.
type scene struct {
	Now            time.Duration
	Date           time.Time
	View           *state.View
	Fetches        map[id.TopicPartition][]fetch
	Log            func(id.TopicPartition) (logRange, bool)
	MovesElsewhere func([]Owner) []Move
	Begin          id.Offset
}

func (s scene) sample() *sample {
	fetches := func() map[id.TopicPartition][]fetch { return s.Fetches }
	return &sample{now: s.Now, date: s.Date, view: s.View, fetches: fetches, owners: newAttribution(s.View),
		ledLog: s.Log, begin: func(groupcoord.LagKey) id.Offset { return s.Begin }, movesElsewhere: s.MovesElsewhere}
}

func fetchBy(clientID, host string, reached id.Offset) fetch {
	return fetch{client: client{clientID, host}, reached: reached}
}

// twoGroups returns metadata in which the JVM consumers of the groups g and other, both at host h, own t-0.
func twoGroups(t *testing.T) (*state.State, func(*pb.Command) *pb.Result) {
	s, index := state.New(), id.Index(0)
	apply := func(c *pb.Command) *pb.Result {
		t.Helper()
		c.Version = state.CommandVersion
		data, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{c}})
		index++
		r := s.Apply(index, 1, data).Settled[0].Result
		if err != nil || r.Code != pb.Code_OK {
			t.Fatal(c, err, r)
		}
		return r
	}
	apply(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "clusterclusterclusterc", Level: state.MaxLevel}}})
	apply(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel}}})
	apply(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: "t", TopicId: []byte("0123456789abcdef"), Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}}})
	for _, group := range []string{"g", "other"} {
		session := apply(&pb.Command{Body: &pb.Command_CreateSession{CreateSession: &pb.CreateSession{TimeoutMs: 6000, Password: make([]byte, 16), Host: "h"}}}).Value
		for _, znode := range [][2]string{{""}, {"/ids"}, {"/owners"}, {"/owners/t"},
			{"/ids/m", `{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":"1"}`}, {"/owners/t/0", "m-0"}} {
			apply(&pb.Command{Origin: &pb.Origin{Session: session, AttachEpoch: 1}, Body: &pb.Command_CreateZnode{
				CreateZnode: &pb.CreateZnode{Path: state.GroupDir(group) + znode[0], Data: []byte(znode[1]), Ephemeral: znode[1] != ""}}})
		}
	}
	return s, apply
}

func TestWhatCountsAsProgress(t *testing.T) {
	log := logRange{lastStable: 100, highWatermark: 110}
	for name, tc := range map[string]struct {
		fetch                            fetch
		committed                        int64
		fetchMoves, commitMoves, stalled bool
	}{
		"repeats one commit":             {stalled: true},
		"commits every minute":           {commitMoves: true},
		"has no lag":                     {committed: 100},
		"fetches":                        {fetch: fetchBy("g", "elsewhere", 0), fetchMoves: true},
		"fetches with 0.8.1":             {fetch: fetchBy("g-ConsumerFetcherThread-m-0-1", "elsewhere", 0), fetchMoves: true},
		"fetches with its own client ID": {fetch: fetchBy("app", "h", 0), fetchMoves: true},
		"repeats one fetch":              {fetch: fetchBy("g", "h", 5), stalled: true},
		"waits for a transaction":        {fetch: fetchBy("g", "h", 100)},
		"fetches from a follower":        {fetch: fetchBy("g", "h", -1)},
		"last fetched a deleted topic":   {fetch: fetchBy("g", "h", 500), stalled: true},
		"another group fetches":          {fetch: fetchBy("other", "h", 0), fetchMoves: true, stalled: true},
		"another host fetches":           {fetch: fetchBy("app", "elsewhere", 0), fetchMoves: true, stalled: true},
	} {
		s, apply := twoGroups(t)
		var d detector
		for now := time.Duration(0); now < 3*time.Minute; now += sampleInterval {
			if tc.fetchMoves {
				tc.fetch.reached++
			}
			if tc.commitMoves {
				tc.committed = int64(now / time.Minute)
			}
			apply(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Generation: -1, By: "g@h",
				Items: []*pb.OffsetItem{{Topic: "t", Offset: tc.committed}}}}})
			d.check(scene{Now: now, View: s.View(), Fetches: map[id.TopicPartition][]fetch{{Topic: "t"}: {tc.fetch}},
				Log: func(id.TopicPartition) (logRange, bool) { return log, true }, MovesElsewhere: noMoves}.sample())
			if got := len(d.found()) > 0 && d.found()[0].Group == "g"; got != (tc.stalled && now >= stalledAfter) {
				t.Errorf("%s, after %v: %v", name, now, d.found())
				break
			}
		}
	}
}
