package restore

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/partition/tier"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

func TestClusterRestoreStartsOnceAndAttaches(t *testing.T) {
	f, req := newFixture(t), backupapi.Request{TakeOver: true}
	complete := f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}))
	partial := f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{Partial: true}))
	first := must(f.Cluster(t.Context(), req))
	wantLine(t, first.Warnings, "--at "+partial.Name())
	wantLine(t, first.Warnings, "replication factor is reduced")
	if b := f.View().Backup(); b.Mode != pb.BackupMode_BACKUP_ACTIVE || b.Generation != 2 || b.CurrentMs != complete.TimeMs {
		t.Errorf("backup state %v", b)
	}
	f.downloads = []tier.RestoreProgress{{Topic: id.TopicID{1}, Bytes: 100, Error: "access denied"}}
	r := must(f.Cluster(t.Context(), req)).Restore
	if !r.Attached || f.takeOvers != 1 || r.Point != complete.API() || r.PendingPartitions != 1 || r.PendingBytes != first.Restore.Bytes-100 {
		t.Errorf("after %d take-overs: %+v", f.takeOvers, r)
	}
	wantLine(t, r.Errors, "t-0 on broker 1: access denied")
	req.Point = partial.Name()
	_, err := f.Cluster(t.Context(), req)
	wantError(t, err, "already restored from recovery point "+complete.Name())
	_, err = f.Cluster(t.Context(), backupapi.Request{Drill: true})
	wantError(t, err, "owns the object store")
}

func TestOnlyAValidTakeOverClaimsTheStore(t *testing.T) {
	f := newFixture(t)
	f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}), f.topic("u", 2, format.Chain{}))
	puts := f.objects.Requests(store.OpPut)
	f.MaxPartitions = 1
	_, err := f.Cluster(t.Context(), backupapi.Request{TakeOver: true})
	wantError(t, err, "max.partitions")
	f.MaxPartitions = 0
	if r := must(f.Cluster(t.Context(), backupapi.Request{TakeOver: true, DryRun: true})).Restore; r.Partitions != 2 || f.View().RestoringPartitions() != 0 {
		t.Errorf("dry run: %+v, %d partitions restoring", r, f.View().RestoringPartitions())
	}
	must(f.Cluster(t.Context(), backupapi.Request{Drill: true}))
	_, err = f.Cluster(t.Context(), backupapi.Request{TakeOver: true})
	wantError(t, err, "restored by a drill")
	if f.takeOvers > 0 || f.objects.Requests(store.OpPut) != puts {
		t.Error("the store was written")
	}
}

func TestRepeatedClusterRestoreDoesNotReuseTopicIDs(t *testing.T) {
	f := newFixture(t)
	f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}))
	for _, same := range []bool{true, false} {
		must(f.Cluster(t.Context(), backupapi.Request{Drill: true}))
		if topic, _ := f.View().Topic("t"); (topic.ID == id.TopicID{1}) != same {
			t.Errorf("topic ID %s, want the original: %v", topic.ID, same)
		}
		f.metadata.Do(0, &pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t"}}})
	}
}

func TestTopicRestoreChoosesItsPoint(t *testing.T) {
	f := newFixture(t)
	original := f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}))
	recreated := f.point(format.PointInfo{Deletion: true}, f.topic("t", 2, format.Chain{}), f.topic("behind", 3, format.Chain{Partial: true}))
	partial := f.point(format.PointInfo{Deletion: true}, f.topic("t", 2, format.Chain{Partial: true}))
	f.point(format.PointInfo{Deletion: true})
	f.point(format.PointInfo{})
	for _, c := range []struct {
		by      backupapi.Selector
		want    format.PointInfo
		warning string
	}{
		{backupapi.Selector{}, recreated, "earlier topic, pass --at " + original.Name()},
		{backupapi.Selector{At: partial.Time()}, recreated, "pass --at " + partial.Name()},
		{backupapi.Selector{At: original.Time()}, original, "retention.ms"},
		{backupapi.Selector{Point: partial.Name()}, partial, "transactions may be incomplete"},
	} {
		resp := must(f.Topic(t.Context(), backupapi.Request{Topic: "t", Selector: c.by, DryRun: true}))
		if resp.Restore.Point != c.want.API() {
			t.Errorf("%+v chose %s, want %s", c.by, resp.Restore.Point.Name, c.want.Name())
		}
		wantLine(t, resp.Warnings, c.warning)
	}
	for _, attached := range []bool{false, true} {
		if r := must(f.Topic(t.Context(), backupapi.Request{Topic: "t", As: "copy"})).Restore; r.Attached != attached {
			t.Errorf("%+v, want attached: %v", r, attached)
		}
	}
	for text, req := range map[string]backupapi.Request{
		"in no matching recovery point": {Topic: "unknown"},
		"--at " + recreated.Name():      {Topic: "behind"},
		"copy already exists":           {Topic: "behind", As: "copy"},
		"cannot restore as":             {Topic: "t", As: "a/b"},
		"generated from the metadata":   {Topic: "__consumer_offsets"},
		`no recovery point "typo"`:      {Topic: "t", Selector: backupapi.Selector{Point: "typo"}},
	} {
		_, err := f.Topic(t.Context(), req)
		wantError(t, err, text)
	}
	_, err := f.Cluster(t.Context(), backupapi.Request{TakeOver: true})
	wantError(t, err, "already has topics")
}

// With a mistyped prefix, a new cluster claims it and finds only its own backup there.
func TestOwnEmptyPointIsNotRestored(t *testing.T) {
	f := newFixture(t)
	empty, req := f.point(format.PointInfo{}), backupapi.Request{TakeOver: true, DryRun: true}
	foreign := must(f.Cluster(t.Context(), req))
	wantLine(t, foreign.Warnings, "has no topics")
	f.View = newMetadata("a").View
	_, err := f.Cluster(t.Context(), req)
	wantError(t, err, "check object.storage.url")
	req.Point = empty.Name() // it may have znodes
	must(f.Cluster(t.Context(), req))
}
