package state

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const offsetZnode = "/consumers/g/offsets/t/0"

// setSides sets the sides of group g. chosen are the offsets of t's partitions after a join.
func setSides(value string, chosen ...int64) *pb.Command {
	c := &pb.SetConfig{Type: GroupConfigs, Name: "g", ZnodeVersion: -1, Entries: []*pb.ConfigEntry{{Name: "legacy.sides", Value: value}}}
	for n, offset := range chosen {
		c.JoinedOffsets = append(c.JoinedOffsets, &pb.OffsetItem{Topic: "t", Partition: int32(n), Offset: offset})
	}
	return &pb.Command{Body: &pb.Command_SetConfig{SetConfig: c}}
}

func commitV0(offset int64) *pb.Command {
	return commitOf("", -1, pb.OffsetOrigin_ORIGIN_ZNODE, "job@10.9.9.9", offset, 0)
}

func topicFixture(t testing.TB) *fixture {
	f := emptyCluster(t)
	f.ok(mkTopic("t", 1, []int32{1}, []int32{1}))
	return f
}

// separateFixture has group g with separate sides, at the given offsets of t-0.
func separateFixture(t testing.TB, zooKeeper, kafka int64) *fixture {
	f := topicFixture(t)
	f.ok(setSides("separate"))
	f.ok(commitV0(zooKeeper))
	f.ok(commit("g", "t", 0, kafka))
	return f
}

// sidesOf returns what a ZooKeeper client and a Kafka client read for partition 0, with "-" for nothing.
func sidesOf(v *View, topic string) string {
	zooKeeper, kafka := "-", "-"
	if z, ok := v.Znode(offsetZnodePath("g", topic, 0)); ok {
		zooKeeper = string(z.Data)
	} else if o, ok := v.ZooKeeperOffset("g", topic, 0); ok {
		zooKeeper = string(o.ZnodeData())
	}
	if o, ok := v.Offset("g", topic, 0); ok {
		kafka = fmt.Sprint(o.Offset)
	}
	return zooKeeper + " " + kafka
}

func (f *fixture) wantSides(want string) {
	f.t.Helper()
	if got := sidesOf(roundTrip(f.t, f.s).View(), "t"); got != want {
		f.t.Fatalf("ZooKeeper and Kafka have %q, want %q", got, want)
	}
}

func TestSettingSeparatesSidesOnlyFromItsLevel(t *testing.T) {
	f := foundedAt(t, SeparateSidesLevel-1)
	f.ok(commit("g", "t", 0, 5))
	f.ok(setSides("separate")) // version 0.8.0 would only store it
	f.wantSides("5 5")
}

// The model is Kafka with ZooKeeper: each operation changes one store.
func TestSeparateSidesAreTwoStores(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		f := separateFixture(t, 1, 2)
		zooKeeper, kafka := "1", "2"
		for step := range int64(12) {
			n := strconv.FormatInt(10+step, 10)
			switch rapid.IntRange(0, 7).Draw(rt, "operation") {
			case 0:
				f.ok(commit("g", "t", 0, 10+step))
				kafka = n
			case 1:
				f.ok(commitV0(10 + step))
				zooKeeper = n
			case 2:
				zooKeeper = rapid.SampledFrom([]string{n, "", "\xac\xed"}).Draw(rt, "data")
				f.do(create(offsetZnode, ""), set(offsetZnode, zooKeeper, -1))
			case 3:
				f.do(del(offsetZnode, -1))
				zooKeeper = "-"
			case 4:
				f.ok(&pb.Command{Body: &pb.Command_DeleteOffsets{DeleteOffsets: &pb.DeleteOffsets{Group: "g", Items: []*pb.OffsetItem{{Topic: "t"}}}}})
				kafka = "-"
			case 5:
				f.do(&pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "g", KeepZookeeper: true}}})
				kafka = "-"
			case 6:
				if o, ok := f.s.View().Offset("g", "t", 0); ok {
					f.ok(&pb.Command{Body: &pb.Command_ExpireOffsets{ExpireOffsets: &pb.ExpireOffsets{Group: "g", GroupVersion: f.version("g"),
						Items: []*pb.ExpiredOffset{{Topic: "t", Mzxid: int64(o.Mzxid)}}}}})
				}
				kafka = "-"
			case 7:
				f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t"}}})
				f.ok(mkTopic("t", byte(10+step), []int32{1}))
				kafka = "-"
			}
			if got := sidesOf(f.s.View(), "t"); got != zooKeeper+" "+kafka {
				rt.Fatalf("ZooKeeper and Kafka have %q, want %q and %q", got, zooKeeper, kafka)
			}
			checkCounts(rt, f.s)
		}
	})
}

func TestSeparateSidesDoNotSeeEachOthersMembers(t *testing.T) {
	f, sessions := mixedFixture(t)
	f.ok(publish(1, "a", "b"))
	f.ok(commitOf("m", 3, pb.OffsetOrigin_ORIGIN_KAFKA, "c@h", 10, 1))
	listed, _ := f.s.View().Znode("/consumers/g/ids")
	f.ok(setSides("separate"))
	v := f.s.View()
	ids, _ := v.Znode("/consumers/g/ids")
	notified := slices.ContainsFunc(f.last.Changes, func(c Change) bool { return c.Kind == GenerationShown && c.Path == "/consumers/g/ids" })
	if !notified || ids.Stat.Pzxid <= listed.Stat.Pzxid || v.Generation(id.SessionID(sessions["a"].Session), "g") != nil {
		t.Error("the ZooKeeper-based consumers do not rebalance on the live tree")
	}
	if v.HasConsumers("g") || v.Holding("g", "t", 0).Owner != nil || v.GateOn("g", GateClaim) {
		t.Error("the coordinator still sees the ZooKeeper side")
	}
	if o, ok := v.ZooKeeperOffset("g", "t", 1); !ok || o.Offset != 10 {
		t.Errorf("the consumers take over t-1 at %+v, want 10", o)
	}
	f.want(pb.Code_STALE, publish(1, "a", "b"))
	f.ok(claimAs(sessions["b"], "1", "b-0"))
	f.ok(f.give("m", 0, 1))
	f.ok(commitOf("m", 3, pb.OffsetOrigin_ORIGIN_KAFKA, "c@h", 30, 0))
	f.ok(commitOf("", -1, pb.OffsetOrigin_ORIGIN_ZNODE, "g@10.0.0.1", 20, 0))
	f.wantSides("20 30")
	f.want(pb.Code_UNKNOWN_MEMBER, commit("g", "t", 3, 1)) // as in any Kafka group with members
	release := del("/consumers/g/owners/t/0", -1)
	release.Origin = sessions["b"]
	f.ok(release)
	f.ok(del(offsetZnode, -1))
	f.ok(ephemeral(sessions["a"].Session, sessions["a"].AttachEpoch, offsetZnode))

	if r := f.want(pb.Code_INVALID, setSides("shared", 20, 10)); !strings.Contains(r.Text, "stop those of one side") {
		t.Error(r.Text)
	}
	f.ok(put("g", f.version("g"), 4, pb.GroupState_GROUP_EMPTY))
	if g, _ := f.s.View().Group("g"); g.EmptySinceMs == 0 {
		t.Error("the ZooKeeper side keeps the Kafka side's offsets from expiring")
	}
	if r := f.want(pb.Code_INVALID, setSides("shared", 20, 10)); !strings.Contains(r.Text, offsetZnode) {
		t.Error(r.Text)
	}
	f.want(pb.Code_NOT_EMPTY, dropGroup("g", false))
	f.ok(del(offsetZnode, -1))
	f.ok(setSides("shared"))
	f.wantSides("30 30")
	v = f.s.View()
	if !v.HasConsumers("g") || v.Holding("g", "t", 1).Consumer != "b" {
		t.Error("the running consumers are no members of the joined group")
	}
}

func TestSeparatingKeepsWhatEachStoreWould(t *testing.T) {
	kafka := func(offset int64) *pb.Command { return commit("g", "t", 0, offset) }
	stable := put("g", 0, 1, pb.GroupState_GROUP_STABLE, "m")
	for name, c := range map[string]struct {
		before []*pb.Command
		want   string
	}{
		"only Kafka commits":                   {[]*pb.Command{kafka(5)}, "- 5"},
		"only ZooKeeper writes":                {[]*pb.Command{commitV0(5)}, "5 -"},
		"auto-commit ran ahead of the job":     {[]*pb.Command{commitV0(50), kafka(50), kafka(100), kafka(120)}, "50 120"},
		"the znode ran ahead of Kafka commits": {[]*pb.Command{kafka(50), set(offsetZnode, "100", -1)}, "100 50"},
		"a reset through the znode":            {[]*pb.Command{kafka(100), set(offsetZnode, "50", -1)}, "50 50"},
		"a reset through Kafka":                {[]*pb.Command{commitV0(100), kafka(50)}, "50 50"},
		"a member has yet to commit":           {[]*pb.Command{stable, commitV0(5)}, "5 5"},
		"an old consumer has yet to commit":    {[]*pb.Command{kafka(5), create("/consumers/g/owners", ""), create("/consumers/g/owners/t", "")}, "5 5"},
		"the znode was deleted":                {[]*pb.Command{commitV0(4), kafka(5), del(offsetZnode, -1)}, "- 5"},
	} {
		for route, change := range map[string]*pb.Command{
			"group": setSides("separate"), "default": setKey("brokers", AllBrokers, "barnabas.legacy.sides", " separate"),
		} {
			t.Run(name+"/"+route, func(t *testing.T) {
				f := topicFixture(t)
				f.do(c.before...)
				f.ok(change)
				f.wantSides(c.want)
			})
		}
	}
}

func TestSeparatingIsInvisibleToAWriterOfTheZnode(t *testing.T) {
	f := topicFixture(t)
	f.ok(commitV0(5))
	version := f.ok(set(offsetZnode, "007", -1)).Stat.Version
	f.ok(setSides("separate"))
	f.wantSides("007 -")
	f.ok(set(offsetZnode, "8", version))
}

func TestJoiningSides(t *testing.T) {
	for name, c := range map[string]struct {
		zooKeeper, kafka int64
		chosen           []int64
		want             string
	}{
		"equal":                      {50, 50, nil, "50 50"},
		"the lower is in ZooKeeper":  {50, 100, []int64{50}, "50 50"},
		"the lower is in Kafka":      {100, 50, []int64{50}, "50 50"},
		"the higher is chosen":       {50, 100, []int64{100}, "100 100"},
		"the log starts in between":  {50, 100, []int64{70}, "70 70"},
		"the choice is beyond both":  {50, 100, []int64{900}, "100 100"},
		"both have moved on":         {50, 100, []int64{10}, "50 50"},
		"-1 in ZooKeeper means none": {-1, 100, nil, "100 100"},
		"-1 in Kafka means none":     {50, -1, nil, "50 50"},
	} {
		t.Run(name, func(t *testing.T) {
			f := separateFixture(t, c.zooKeeper, c.kafka)
			f.ok(setSides("shared", c.chosen...))
			f.wantSides(c.want)
			f.ok(commit("g", "t", 0, 200))
			f.wantSides("200 200")
		})
	}
}

func TestNoRouteJoinsDifferentOffsetsUnseen(t *testing.T) {
	const key = "barnabas.legacy.sides"
	unset := []*pb.ConfigEntry{{Name: key, Remove: true}}
	for name, c := range map[string]*pb.SetConfig{
		"the group's value":        setSides("shared").GetSetConfig(),
		"the default's value":      setKey("brokers", AllBrokers, key, "shared").GetSetConfig(),
		"unsetting the default":    {Type: "brokers", Name: AllBrokers, Entries: unset},
		"replacing the defaults":   {Type: "brokers", Name: AllBrokers, Replace: true},
		"deleting default's znode": {Type: "brokers", Name: AllBrokers, RemoveRow: true, ZnodeVersion: -1},
	} {
		t.Run(name, func(t *testing.T) {
			f := topicFixture(t)
			f.ok(setKey("brokers", AllBrokers, key, "separate"))
			f.ok(commitV0(50))
			f.ok(commit("g", "t", 0, 100))
			change := &pb.Command{Body: &pb.Command_SetConfig{SetConfig: c}}
			if r := f.want(pb.Code_INVALID, change); !strings.Contains(r.Text, "barnabas group join-sides g") {
				t.Error(r.Text)
			}
			f.wantSides("50 100")
			f.ok(commitV0(100))
			f.ok(change)
			f.ok(commitV0(110))
			f.wantSides("110 110")
		})
	}
}

func TestGroupsOwnSidesOutlastTheDefault(t *testing.T) {
	f := separateFixture(t, 50, 100)
	f.ok(setKey("brokers", AllBrokers, "barnabas.legacy.sides", "separate"))
	f.ok(setKey("brokers", AllBrokers, "barnabas.legacy.sides", "shared"))
	f.wantSides("50 100")
}

func TestJoiningKeepsDataThatIsNoNumber(t *testing.T) {
	f := separateFixture(t, 50, 100)
	f.ok(set(offsetZnode, "serialized", -1))
	f.ok(setSides("shared"))
	f.ok(commit("g", "t", 0, 110))
	f.wantSides("serialized 110")
	f.ok(set(offsetZnode, "", -1))
	f.ok(commit("g", "t", 0, 120))
	f.wantSides("120 120")
}

func TestChangingSidesKeepsPendingOffsets(t *testing.T) {
	f := separateFixture(t, 50, 100)
	f.ok(&pb.Command{Body: &pb.Command_InitTransactionalId{InitTransactionalId: &pb.InitTransactionalId{Id: "x", Producer: -1, Epoch: -1, TimeoutMs: 9000}}})
	x, _ := f.s.View().Transaction("x")
	producer, epoch := x.Producer.ID, int32(x.Producer.Epoch)
	f.ok(&pb.Command{Body: &pb.Command_AddToTransaction{AddToTransaction: &pb.AddToTransaction{Id: "x", Producer: producer, Epoch: epoch}}})
	pending := commit("g", "t", 0, 120).GetCommitOffsets()
	pending.Items[0].TopicId = topicID(1)
	f.ok(&pb.Command{Body: &pb.Command_StageOffsets{StageOffsets: &pb.StageOffsets{Id: "x", Producer: producer, Epoch: epoch, Offsets: pending}}})
	f.ok(setSides("shared", 50))
	f.ok(setSides("separate"))
	f.ok(&pb.Command{Body: &pb.Command_EndTransaction{EndTransaction: &pb.EndTransaction{Id: "x", Producer: producer, Epoch: epoch, Commit: true}}})
	f.wantSides("50 120")
}

func TestRepeatedCommitKeepsANewerZnode(t *testing.T) {
	f := separateFixture(t, 50, 100)
	repeated := commitV0(60)
	repeated.GetCommitOffsets().NotSince = int64(f.s.View().ZXID())
	f.ok(commit("g", "t", 0, 110))
	f.ok(repeated)
	f.wantSides("60 110")
	f.ok(set(offsetZnode, "70", -1))
	f.ok(repeated)
	f.wantSides("70 110")
}

func TestLossLowersBothSides(t *testing.T) {
	f := separateFixture(t, 50, 100)
	lower := func(end int64) {
		f.ok(&pb.Command{Body: &pb.Command_LowerOffsets{LowerOffsets: &pb.LowerOffsets{TopicId: topicID(1), LeaderEpoch: int32(f.part("t", 0).LeaderEpoch), LogEnd: end}}})
	}
	lower(70)
	f.wantSides("50 70")
	f.ok(&pb.Command{Body: &pb.Command_DeleteOffsets{DeleteOffsets: &pb.DeleteOffsets{Group: "g"}}})
	lower(40)
	f.wantSides("40 -")
}

func TestUndeleteAfterSeparatingRestoresBothSides(t *testing.T) {
	f := topicFixture(t)
	f.ok(commitV0(50))
	f.ok(commit("g", "t", 0, 100))
	f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t", DefaultDelayMs: 9000}}})
	f.ok(setSides("separate"))
	f.ok(&pb.Command{Body: &pb.Command_UndeleteTopic{UndeleteTopic: &pb.UndeleteTopic{TopicId: topicID(1)}}})
	f.wantSides("50 100")
}

func TestBackupsKeepBothSides(t *testing.T) {
	saved := separateFixture(t, 50, 100).s.View()
	topic, _ := saved.Topic("t")
	for name, c := range map[string]struct {
		before, restore *pb.Command
		topic, want     string
	}{
		"cluster":                        {session(), restoreCluster(saved, 200), "t", "50 100"},
		"cluster with a shorter log":     {session(), restoreCluster(saved, 40), "t", "40 40"},
		"topic under another name":       {session(), restoreTopic(saved, topic, "copy", 2, 70), "copy", "50 70"},
		"topic for a group that shares":  {commit("g", "other", 0, 1), restoreTopic(saved, topic, "t", 2, 200), "t", "50 50"},
		"cluster in which it must share": {setSides("shared"), restoreCluster(saved, 200), "t", "50 50"},
	} {
		f := emptyCluster(t)
		f.ok(c.before)
		f.ok(c.restore)
		if got := sidesOf(roundTrip(t, f.s).View(), c.topic); got != c.want {
			t.Errorf("%s: ZooKeeper and Kafka have %q, want %q", name, got, c.want)
		}
	}
}

func TestImporterKeepsBothSides(t *testing.T) {
	im := NewImporter(ImportHeader{ClusterID: "imported", Term: 3, WallMs: 1000})
	requireNoError(t, im.AddConfig(GroupConfigs, "g", map[string]string{"legacy.sides": "separate"}))
	for _, path := range []string{"/consumers/g", "/consumers/g/offsets", "/consumers/g/offsets/t", offsetZnode} {
		requireNoError(t, im.AddZnode(path, Znode{Data: []byte("50"), Stat: Stat{Version: 7}}, false, 0))
	}
	im.AddOffset(GroupOffset{"g", "t", Offset{Offset: 100, Origin: FromKafka, Mtime: 77}})
	v := im.Finish().View()
	z, _ := v.Znode(offsetZnode)
	if o, _ := v.Offset("g", "t", 0); sidesOf(v, "t") != "50 100" || z.Stat.Version != 7 || o.Mtime != 77 {
		t.Fatalf("the znode is %+v, and the offset %+v", z, o)
	}
}

func TestMirrorWritesEachSide(t *testing.T) {
	f := emptyCluster(t)
	f.ok(newMirror(false))
	f.ok(mirrored(mkTopic("t", 1, []int32{1})))
	mirror := func(from pb.OffsetOrigin, offset int64) *pb.MirrorOffsets {
		c := mirroredOffset("g", "t", offset)
		c.GetMirrorOffsets().From = from
		f.ok(c)
		return c.GetMirrorOffsets()
	}
	mirror(pb.OffsetOrigin_ORIGIN_ZNODE, 60)
	f.ok(setSides("separate"))
	mirror(pb.OffsetOrigin_ORIGIN_KAFKA, 100)
	last := mirror(pb.OffsetOrigin_ORIGIN_ZNODE, 50) // its own value also moves back
	f.wantSides("50 100")
	if changes := f.s.View().MirroredOffsetChanges(last); len(changes) > 0 {
		t.Errorf("the mirror would write %v again", changes)
	}
	f.ok(set(offsetZnode, "70", -1))
	mirror(pb.OffsetOrigin_ORIGIN_ZNODE, 55)
	f.wantSides("70 100")
}
