package lagwatch

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// world is broker 1 with partition t-0, in which group g has committed 10 of 100 records from the client c at host h.
type world struct {
	t       *testing.T
	state   *state.State
	tracker tracker
	now     time.Duration
	replica partition.ReplicaMarks
	fetches []fetch
	resets  []lag.Reset
	live    bool

	fetchesRead int // the fetches that moment.fetches has returned
}

var start = time.Unix(1_800_000_000, 0)

func newWorld(t *testing.T) *world {
	w := &world{t: t, state: state.New(), replica: partition.ReplicaMarks{TopicPartition: id.TopicPartition{Topic: "t"}, Leads: true}}
	w.apply(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}})
	w.apply(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel}}})
	w.apply(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{
		Name: "t", TopicId: w.replica.TopicID[:], Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}}})
	w.pass(2 * sampleInterval)
	w.write(100)
	w.commit(10)
	w.pass(2 * sampleInterval)
	return w
}

func (w *world) apply(c *pb.Command) {
	w.t.Helper()
	c.Version = state.CommandVersion
	data, err := proto.Marshal(&pb.Entry{WallMs: start.Add(w.now).UnixMilli(), Commands: []*pb.Command{c}})
	if r := w.state.Apply(w.state.View().Index()+1, 1, data).Settled[0].Result; err != nil || r.Code != pb.Code_OK {
		w.t.Fatal(c, err, r)
	}
}

func (w *world) write(end id.Offset) { w.replica.HighWatermark, w.replica.LogEnd = end, end }

func (w *world) commit(offset int64) {
	c := &pb.CommitOffsets{Group: "g", Generation: -1, By: "c@h", Items: []*pb.OffsetItem{{Topic: "t", Offset: offset}}}
	if w.live {
		c.Member, c.Generation = "m", 1
	}
	w.apply(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: c}})
}

func (w *world) join() {
	w.live = true
	w.apply(&pb.Command{Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{Group: "g", Generation: 1, State: pb.GroupState_GROUP_STABLE,
		ProtocolType: "consumer", Members: []*pb.GroupMember{{Id: "m", Client: "c", Host: "h"}}, GroupVersion: w.version()}}})
}

func (w *world) version() uint64 { g, _ := w.state.View().Group("g"); return g.Version }

func (w *world) fetch(client string, reached id.Offset) {
	w.fetches = []fetch{fetchBy(client, "h", reached)}
}

func (w *world) reset(from, to id.Offset, wasReading bool) {
	w.resets = append(w.resets, lag.Reset{TopicPartition: w.replica.TopicPartition, ClientID: "c", Host: "h", From: from, To: to, WasReading: wasReading})
}

func (w *world) moment() moment {
	fetches := func() map[id.TopicPartition][]fetch {
		w.fetchesRead += len(w.fetches)
		return map[id.TopicPartition][]fetch{w.replica.TopicPartition: w.fetches}
	}
	return moment{now: w.now, date: start.Add(w.now), view: w.state.View(), fetches: fetches, owners: newAttribution(w.state.View())}
}

func (w *world) pass(d time.Duration) {
	for range d / sampleInterval {
		w.now += sampleInterval
		w.tracker.observe(&sample{moment: w.moment(), self: 1, replicas: []partition.ReplicaMarks{w.replica}, resets: w.resets})
		w.resets = nil
	}
}

// trim advances the log start, and takes a sample.
func (w *world) trim(to id.Offset) { w.replica.LogStart = to; w.pass(sampleInterval) }

func (w *world) timing() groupcoord.LagTiming { return w.tracker.timings(new(w.moment()))[0] }

func TestWhatCountsAsSkipped(t *testing.T) {
	const long = 2 * commitInterval
	for name, tc := range map[string]struct {
		happen func(*world)
		want   int64
	}{
		"stopped":                   {func(w *world) { w.trim(40); w.trim(70); w.pass(long) }, 60},
		"stopped beside a reader":   {func(w *world) { w.fetch("other", 100); w.trim(40) }, 30},
		"stopped beside a namesake": {func(w *world) { w.fetch("c", 100); w.trim(40); w.pass(long) }, 30},
		"stopped long ago":          {func(w *world) { w.fetch("c", 100); w.pass(long); w.trim(40) }, 30},
		"assigns, and commits late": {func(w *world) { w.fetch("c", 100); w.trim(40); w.commit(100); w.pass(long) }, 0},
		"one offset behind":         {func(w *world) { w.commit(99); w.trim(100) }, 0},
		"member without a fetch":    {func(w *world) { w.join(); w.trim(40) }, 30},
		"paused member":             {func(w *world) { w.join(); w.fetch("c", 10); w.trim(40); w.pass(long) }, 30},
		"member has received them":  {func(w *world) { w.join(); w.fetch("c", 100); w.trim(40); w.pass(long) }, 0},
		"received, and crashed":     {func(w *world) { w.join(); w.fetch("c", 100); w.trim(40); w.fetches = nil; w.pass(long) }, 30},
		"works through its buffer": {func(w *world) {
			w.join()
			w.fetch("c", 10)
			w.trim(40)
			for _, offset := range []int64{20, 30, 35, 50} {
				w.pass(time.Minute)
				w.commit(offset)
			}
			w.pass(long)
		}, 0},
		"reset and committed at once": {func(w *world) { w.reset(20, 100, false); w.commit(100); w.trim(40) }, 80},
		"reset is reported late":      {func(w *world) { w.commit(100); w.trim(40); w.reset(20, 100, true); w.pass(long) }, 80},
		"resumes at the end":          {func(w *world) { w.trim(40); w.pass(long); w.reset(10, 100, false); w.pass(long) }, 90},
		"resumes at the start":        {func(w *world) { w.trim(40); w.reset(10, 40, false); w.pass(long) }, 30},
		"another reader is reset":     {func(w *world) { w.trim(8); w.reset(5, 100, true); w.pass(long) }, 0},
		"was ahead of the log":        {func(w *world) { w.reset(50, 100, true); w.pass(long) }, 0},
		"operator skips":              {func(w *world) { w.commit(100); w.trim(70) }, 0},
		"operator rewinds too far":    {func(w *world) { w.commit(80); w.trim(70); w.commit(0); w.reset(0, 100, false); w.pass(long) }, 0},
		"deleted before a restart":    {func(w *world) { w.trim(40); w.tracker = tracker{}; w.pass(long); w.trim(45) }, 5},
		"deleted under another leader": {func(w *world) {
			w.replica.Leads = false
			w.trim(40)
			w.replica.Leads = true
			w.pass(long)
		}, 0},
	} {
		w := newWorld(t)
		tc.happen(w)
		if got := w.timing().Skipped; got != tc.want {
			t.Errorf("%s: %d records, want %d", name, got, tc.want)
		}
	}
}

func TestWhichRecordGivesTheAge(t *testing.T) {
	const long = 10 * time.Minute
	for name, tc := range map[string]struct {
		happen       func(*world)
		want         time.Duration
		isLowerBound bool
	}{
		"behind":                {func(w *world) { w.pass(long) }, long + sampleInterval, false},
		"overtaken":             {func(w *world) { w.write(200); w.pass(long); w.trim(100) }, long, false},
		"committed the marker":  {func(w *world) { w.commit(99); w.pass(long) }, 0, false},
		"marker, then a record": {func(w *world) { w.commit(99); w.pass(long); w.write(101); w.pass(long) }, long - sampleInterval, false},
		"one unread record":     {func(w *world) { w.commit(100); w.write(101); w.pass(long) }, long - sampleInterval, false},
		"member awaits marker":  {func(w *world) { w.join(); w.commit(100); w.write(101); w.pass(long) }, 0, false},
		"member has hung":       {func(w *world) { w.join(); w.commit(100); w.pass(long); w.write(101); w.pass(long) }, long - sampleInterval, false},
		"restarted":             {func(w *world) { w.tracker = tracker{}; w.pass(long) }, long - sampleInterval, true},
		"restarted at a marker": {func(w *world) { w.join(); w.commit(99); w.pass(long); w.tracker = tracker{}; w.pass(long) }, 0, false},
	} {
		w := newWorld(t)
		tc.happen(w)
		if got := w.timing(); got.Seconds != tc.want.Seconds() || got.IsLowerBound != tc.isLowerBound {
			t.Errorf("%s: %+v, want %v", name, got, tc.want)
		}
	}
}

// The group has committed in u-0 as a member, and has stopped. No sample has seen it read u-1.
func TestStoppedGroupLagsOnlyWhereItsBeginningIsKnown(t *testing.T) {
	for name, tc := range map[string]struct {
		writtenBefore, restarts bool
		want                    lag.Total
	}{
		"written afterwards": {want: lag.Total{Records: 50, WithoutCommit: 50}},
		"written before":     {writtenBefore: true, want: lag.Total{Omitted: 50}},
		"restarted":          {restarts: true, want: lag.Total{Omitted: 50}},
	} {
		w := newWorld(t)
		w.replica.Topic, w.replica.TopicID, w.replica.Partition = "u", id.TopicID{1}, 1
		w.apply(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{
			Name: "u", TopicId: w.replica.TopicID[:], Assignments: []*pb.Assignment{{Replicas: []int32{1}}, {Replicas: []int32{1}}}}}})
		w.write(0)
		if tc.writtenBefore {
			w.write(50)
		}
		w.pass(time.Minute)
		w.join()
		w.apply(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Member: "m", Generation: 1,
			Items: []*pb.OffsetItem{{Topic: "u"}}}}})
		w.apply(&pb.Command{Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{Group: "g", Generation: 2, State: pb.GroupState_GROUP_EMPTY,
			ProtocolType: "consumer", GroupVersion: w.version()}}})
		w.write(50)
		if tc.restarts {
			w.tracker = tracker{}
		}
		w.pass(time.Minute)
		logs := &groupcoord.LagLogs{}
		logs.SetRange(w.replica.TopicPartition, groupcoord.LogRange{End: 50})
		for key, d := range w.tracker.details(new(w.moment()), []string{"g"}) {
			logs.SetDetail(key, d)
		}
		got := groupcoord.MeasureLag(w.state.View(), "g", logs)[0].Partitions[2].Lag()
		hasAge := len(w.tracker.timings(new(w.moment()))) > 0
		if got != tc.want || hasAge != (tc.want.Records > 0) {
			t.Errorf("%s: %+v; has an age: %v", name, got, hasAge)
		}
	}
}

func TestTopicWithoutLagHasNoAgeOfItsOwn(t *testing.T) {
	w := newWorld(t)
	if got := w.timing(); got.Topic != "t" {
		t.Errorf("behind: %+v", got)
	}
	w.commit(100)
	if got := w.timing(); got.Topic != "" || got.Seconds != 0 {
		t.Errorf("at the end: %+v", got)
	}
}

func TestDeletedGroupsAndReplicasAreForgotten(t *testing.T) {
	w := newWorld(t)
	w.trim(40)
	w.apply(&pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "g"}}})
	w.pass(pruneEvery * sampleInterval)
	w.tracker.observe(&sample{moment: w.moment()})
	if n := len(w.tracker.losses.all) + len(w.tracker.skipped) + len(w.tracker.logs); n > 0 {
		t.Errorf("%d entries remain", n)
	}
}
