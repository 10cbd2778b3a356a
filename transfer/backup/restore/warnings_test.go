package restore

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// wantWarning checks the line that contains a text. An empty ending means that there must be none.
func wantWarning(t *testing.T, resp *backupapi.Response, text, ending string) {
	t.Helper()
	lines := slices.DeleteFunc(slices.Clone(resp.Warnings), func(line string) bool { return !strings.Contains(line, text) })
	matches := len(lines) == 1 && strings.HasSuffix(lines[0], ending)
	if (ending == "" && len(lines) > 0) || (ending != "" && !matches) {
		t.Errorf("warnings about %q: %q, want %q", text, lines, ending)
	}
}

func excluded(name string, topicID byte) format.Topic {
	return format.Topic{Name: name, ID: id.TopicID{topicID}, Partitions: make([]format.Chain, 1), Excluded: true}
}

func setConfig(typ, name string, entries ...*pb.ConfigEntry) *pb.Command {
	return &pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: typ, Name: name, Entries: entries, ZnodeVersion: -1}}}
}

func commitOffset(group, topic string) *pb.Command {
	return &pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{
		Group: group, Generation: -1, From: pb.OffsetOrigin_ORIGIN_KAFKA, Items: []*pb.OffsetItem{{Topic: topic, Offset: 3, RetentionMs: -1}},
	}}}
}

func TestClusterRestoreNamesWhatItCannotBringBack(t *testing.T) {
	f := newFixture(t)
	threads := &pb.ConfigEntry{Name: "log.cleaner.threads", Value: "2"}
	f.saved = []*pb.Command{
		setConfig("brokers", "1", threads), setConfig("brokers", "2"), setConfig("brokers", state.AllBrokers, threads),
		(&state.Mirror{Name: "m", Servers: []string{"source:9092"}}).Put(),
	}
	topics := []format.Topic{f.topic("tiered", 1, format.Chain{Tiered: true}), f.topic("expired", 2, format.Chain{Tiered: true, Start: 7})}
	for i := range byte(5) {
		topics = append(topics, excluded(fmt.Sprint(i), 3+i))
	}
	f.point(format.PointInfo{}, topics...)
	resp := must(f.Cluster(t.Context(), backupapi.Request{Drill: true, SkipCorrupt: true}))
	wantWarning(t, resp, "backup.enable=false", ": 0, 1, 2, 3, 4")
	wantWarning(t, resp, "individual brokers", ": 1")
	wantWarning(t, resp, "mirrors", ": m")
	wantWarning(t, resp, "a drill can read", ": tiered")
	wantWarning(t, resp, "replication factor", ": tiered, expired, 0, 1, 2, and 2 more")
	wantWarning(t, resp, "none of them are skipped", "verify`")
	wantWarning(t, resp, "is newer", "")
	wantWarning(t, resp, "no topics", "")
}

func TestExcludedTopicIsRestoredOnlyFromANamedPoint(t *testing.T) {
	f := newFixture(t)
	before := f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}), excluded("never", 2))
	f.point(format.PointInfo{Deletion: true}, excluded("t", 1), excluded("never", 2))
	_, err := f.Topic(t.Context(), backupapi.Request{Topic: "t"})
	wantError(t, err, "as it was before that, pass --at "+before.Name())
	_, err = f.Topic(t.Context(), backupapi.Request{Topic: "never"})
	wantError(t, err, "no matching recovery point has its records")
	must(f.Topic(t.Context(), backupapi.Request{Topic: "t", Point: before.Name()}))
}

func TestTopicIsFoundInAnEarlierGeneration(t *testing.T) {
	f := newFixture(t)
	earlier := f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}))
	f.check(format.WritePoint(t.Context(), f.Store, &format.Point{Round: format.Round{Generation: 2}}))
	if got := must(f.Topic(t.Context(), backupapi.Request{Topic: "t"})).Restore.Point; got != earlier.API() {
		t.Errorf("%+v", got)
	}
}

func TestOnlyAnotherTopicOfTheSameNameIsAPredecessor(t *testing.T) {
	f := newFixture(t)
	f.objects.Corrupt(f.point(format.PointInfo{}, f.topic("t", 9, format.Chain{})).Key())
	f.point(format.PointInfo{Deletion: true})
	f.point(format.PointInfo{Deletion: true}, f.topic("t", 1, format.Chain{}))
	f.point(format.PointInfo{Deletion: true}, f.topic("t", 1, format.Chain{}))
	wantWarning(t, must(f.Topic(t.Context(), backupapi.Request{Topic: "t"})), "created again", "")
}

func TestCopyOfATopicGivesOffsetsToExistingGroupsOnlyOnRequest(t *testing.T) {
	for _, c := range []struct {
		req     backupapi.Request
		groups  int
		omitted string
	}{
		{backupapi.Request{Topic: "t"}, 2, ""},
		{backupapi.Request{Topic: "t", As: "copy"}, 1, ": existing"},
		{backupapi.Request{Topic: "t", As: "copy", WithOffsets: true}, 2, ""},
	} {
		f := newFixture(t)
		f.saved = []*pb.Command{commitOffset("existing", "t"), commitOffset("deleted", "t"), commitOffset("unrelated", "u")}
		f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}), f.topic("u", 2, format.Chain{}))
		f.metadata.Do(0, &pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{
			Name: "other", TopicId: []byte("0123456789abcdef"), Assignments: must(place("", 1, 1)),
		}}})
		f.metadata.Do(0, commitOffset("existing", "other"))
		resp := must(f.Topic(t.Context(), c.req))
		wantWarning(t, resp, "--with-offsets", c.omitted)
		hasOffset := false
		f.View().TopicOffsets("existing", resp.Restore.Topics[0], func(*state.Offset) bool { hasOffset = true; return false })
		if resp.Restore.Groups != c.groups || hasOffset != (c.omitted == "") {
			t.Errorf("%+v: %d groups; the existing one has an offset: %t", c.req, resp.Restore.Groups, hasOffset)
		}
	}
}

func (f *fixture) setBackupState(b *pb.BackupState) {
	f.metadata.Do(0, &pb.Command{Body: &pb.Command_SetBackupState{SetBackupState: &pb.SetBackupState{State: b}}})
}

func TestEarlierPointWithLostRecordsIsMentioned(t *testing.T) {
	f := newFixture(t)
	topic := f.topic("t", 1, format.Chain{})
	earlier, chosen := f.point(format.PointInfo{}, topic), f.point(format.PointInfo{}, topic)
	f.setBackupState(&pb.BackupState{LostRecords: []*pb.LostRecords{
		{Point: earlier.Key(), Topic: "t"}, {Point: earlier.Key(), Topic: "other"}, {Point: chosen.Key(), Topic: "t"},
	}})
	wantWarning(t, must(f.Topic(t.Context(), backupapi.Request{Topic: "t"})), "lost records", earlier.Name())
}

func TestOwnerLeavesTieredRecordsInTheStoreUnlessItMaySkipSome(t *testing.T) {
	for _, skip := range []bool{false, true} {
		f := newFixture(t)
		f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{Tiered: true}))
		f.setBackupState(&pb.BackupState{Mode: pb.BackupMode_BACKUP_ACTIVE})
		must(f.Topic(t.Context(), backupapi.Request{Topic: "t", SkipCorrupt: skip}))
		if topic, _ := f.View().Topic("t"); f.View().HasTiers(topic.ID) == skip {
			t.Errorf("--skip-corrupt=%t: the records stay remote: %t", skip, !skip)
		}
	}
}

func TestSnapshotOfAnUnlistedPointIsMentionedIfThereIsNoHead(t *testing.T) {
	later := format.Round{Generation: 1, Number: 2}
	for _, c := range []struct {
		key     string
		hasHead bool
		ending  string
	}{
		{later.NewKey(format.SnapshotKind), false, "delete markers"},
		{later.NewKey(format.SnapshotKind), true, ""},
		{later.NewKey(format.PackKind), false, ""},
	} {
		f := newFixture(t)
		f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}))
		f.check(f.Store.Put(t.Context(), c.key, nil))
		if c.hasHead {
			f.check(format.WriteHead(t.Context(), f.Store, format.Head{Generation: 1}))
		}
		wantWarning(t, must(f.Cluster(t.Context(), backupapi.Request{Drill: true})), "may be lost or hidden", c.ending)
	}
}

// withLiveBroker replaces the cluster with one in which broker 2 is live, and broker 1 is not.
func (f *fixture) withLiveBroker() {
	im := state.NewImporter(state.ImportHeader{ClusterID: "new"})
	im.AddBroker(state.Broker{ID: 1})
	s := im.Finish()
	register := &pb.Command{Version: state.CommandVersion, Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		DirectoryId: "d", Nonce: "n", WantedId: 2, MinLevel: 1, MaxLevel: state.MaxLevel,
	}}}
	entry := must(proto.Marshal(&pb.Entry{Commands: []*pb.Command{register}}))
	f.metadata = s.Apply(s.View().Index()+1, 1, entry).View.Rehearse()
	f.View = f.metadata.View
}

func TestProgressFollowsARestoreToItsEnd(t *testing.T) {
	f := newFixture(t)
	f.withLiveBroker()
	live, _ := f.View().Broker(2)
	f.PlaceReplicas = func(topic string, _, _ int32) ([]*pb.Assignment, error) {
		return []*pb.Assignment{{Replicas: map[string][]int32{"t": {2, 1}, "offline": {1}}[topic]}}, nil
	}
	first := f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}), f.topic("offline", 2, format.Chain{}))
	progress := func(topic string) *backupapi.Restore {
		return must(f.Progress(t.Context(), backupapi.Request{Topic: topic})).Restore
	}
	_, err := f.Progress(t.Context(), backupapi.Request{Topic: "t"})
	wantError(t, err, "was never restored")

	must(f.Topic(t.Context(), backupapi.Request{Topic: "offline"}))
	wantLine(t, progress("offline").Errors, "offline-0 has no live replica")
	if r := progress(""); r.Partitions > 0 {
		t.Errorf("a topic counts as a cluster restore: %+v", r)
	}

	req := backupapi.Request{Topic: "t"}
	must(f.Topic(t.Context(), req))
	topic, _ := f.View().Topic("t")
	f.downloads = []tier.RestoreProgress{{Topic: topic.ID, Error: "lost: " + skipRemedy}}
	if r := progress("t"); len(r.Errors) != 1 || r.PendingPartitions != 1 {
		t.Errorf("%+v", r)
	}
	req.SkipCorrupt = true
	wantWarning(t, must(f.Topic(t.Context(), req)), "", "")
	if r := progress("t"); len(r.Errors) > 0 {
		t.Errorf("after the remedy: %+v", r)
	}
	f.downloads[0].Error = "access denied"
	wantLine(t, progress("t").Errors, "access denied")

	f.metadata.Do(0, &pb.Command{Body: &pb.Command_ReplicasRestored{ReplicasRestored: &pb.ReplicasRestored{
		Broker: 2, BrokerEpoch: uint64(live.Epoch), Partitions: []*pb.TopicPartitions{{TopicId: topic.ID[:], Partitions: []int32{0}}},
	}}})
	req.Point = first.Name()
	wantWarning(t, must(f.Topic(t.Context(), req)), "already finished", "another name with --as")

	second := f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}))
	_, err = f.Topic(t.Context(), backupapi.Request{Topic: "t", At: second.Time()})
	wantError(t, err, "already restored from recovery point "+first.Name())
}
