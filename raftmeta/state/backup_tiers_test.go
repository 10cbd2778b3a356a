package state

import (
	"math"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func setKey(typ, name, key, value string) *pb.Command {
	return &pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: typ, Name: name, Entries: []*pb.ConfigEntry{{Name: key, Value: value}}}}}
}

func tierCommit(c *pb.TierCommit) *pb.Command {
	return &pb.Command{Body: &pb.Command_CommitTiers{CommitTiers: &pb.CommitTiers{Partitions: []*pb.TierCommit{c}}}}
}

func tierStart(c *pb.TierStart) *pb.Command {
	return &pb.Command{Body: &pb.Command_AdvanceTierStarts{AdvanceTierStarts: &pb.AdvanceTierStarts{Partitions: []*pb.TierStart{c}}}}
}

func init() {
	kinds["commit_tiers"] = func(d drawer) *pb.Command {
		at := d.sharePartition()
		return tierCommit(&pb.TierCommit{TopicId: at.TopicId, Partition: at.Partition, LeaderEpoch: at.LeaderEpoch,
			Tier: &pb.Tier{End: at.Start, Bytes: 9, LastEpoch: 1, Manifest: "m", MaxTimestamp: 5}})
	}
	kinds["advance_tier_starts"] = func(d drawer) *pb.Command {
		at := d.sharePartition()
		return tierStart(&pb.TierStart{TopicId: at.TopicId, Partition: at.Partition, LeaderEpoch: at.LeaderEpoch, Start: at.Start})
	}
}

// tieredTopic has the offsets [0, 100) of t-0 in manifest m1.
func tieredTopic(t *testing.T) *fixture {
	f := transactionalFixture(t)
	f.ok(setKey("topics", "t", "remote.storage.enable", "true"))
	f.ok(tierCommit(&pb.TierCommit{TopicId: topicID(1), Tier: &pb.Tier{End: 100, Bytes: 1000, Manifest: "m1"}}))
	return f
}

// wantTier expects no row for the zero Tier.
func (f *fixture) wantTier(partition int32, want Tier) {
	f.t.Helper()
	got, ok := roundTrip(f.t, f.s).View().Tier(id.TopicID(topicID(1)), partition)
	if ok != (want != Tier{}) || ok && *got != want {
		f.t.Fatalf("tier %+v, want %+v", got, want)
	}
}

func TestStaleUploadsAreRefused(t *testing.T) {
	for name, change := range map[string]*pb.Command{
		"new leader epoch": register(1, "dir-1", "b"),
		"another upload":   tierCommit(&pb.TierCommit{TopicId: topicID(1), PreviousManifest: "m1", Tier: &pb.Tier{Manifest: "other"}}),
		"disabled":         setKey("topics", "t", "remote.storage.enable", "false"),
		"compacted":        setKey("brokers", AllBrokers, "log.cleanup.policy", "compact,delete"),
	} {
		f := tieredTopic(t)
		f.ok(change)
		r := f.ok(tierCommit(&pb.TierCommit{TopicId: topicID(1), PreviousManifest: "m1", Tier: &pb.Tier{End: 200, Manifest: "m2"}}))
		if r.Parts[0].Code != pb.Code_STALE {
			t.Errorf("%s: %v", name, r)
		}
	}
}

func TestUploadDoesNotUndoConcurrentDeletion(t *testing.T) {
	f := tieredTopic(t)
	for range 2 { // a retry deducts nothing
		f.ok(tierStart(&pb.TierStart{TopicId: topicID(1), Start: 40, RemovedBytes: 400}))
	}
	f.ok(tierCommit(&pb.TierCommit{TopicId: topicID(1), PreviousManifest: "m1", PreviousBytes: 1000, Tier: &pb.Tier{End: 200, Bytes: 2000, Manifest: "m2"}}))
	f.wantTier(0, Tier{Start: 40, End: 200, Bytes: 1600, Manifest: "m2"})

	f.ok(tierStart(&pb.TierStart{TopicId: topicID(1), Partition: 1, Start: 70}))
	f.ok(tierCommit(&pb.TierCommit{TopicId: topicID(1), Partition: 1, Tier: &pb.Tier{End: 50, Bytes: 500, Manifest: "first"}}))
	f.wantTier(1, Tier{Start: 70, End: 50, Manifest: "first"})
}

func TestTiersAreDroppedOnlyOnRequest(t *testing.T) {
	f, row := tieredTopic(t), Tier{End: 100, Bytes: 1000, Manifest: "m1"}
	f.ok(setKey("topics", "t", "remote.storage.enable", "false"))
	f.deleteWithDelay(1000).ok(undelete(1, false))
	f.wantTier(0, row)
	f.ok(setKey("topics", "t", "remote.log.delete.on.disable", "true"))
	f.wantTier(0, Tier{})

	tieredTopic(t).deleteWithDelay(0).wantTier(0, Tier{})
	f = tieredTopic(t).deleteWithDelay(10)
	f.wantTier(0, row)
	f.do()
	f.wantTier(0, Tier{})
}

func TestTierRowSizeIsBounded(t *testing.T) {
	f := tieredTopic(t)
	before := snapshotBytes(t, f.s).Len()
	f.ok(tierCommit(&pb.TierCommit{TopicId: topicID(1), Partition: 1, Tier: &pb.Tier{Start: math.MaxInt64 - 1, End: math.MaxInt64,
		Bytes: math.MaxInt64, LastEpoch: math.MaxInt32, MaxTimestamp: math.MaxInt64, Manifest: strings.Repeat("k", 100)}}))
	if size := snapshotBytes(t, f.s).Len() - before; size < 100 || size >= 256 {
		t.Errorf("the row takes %d bytes", size)
	}
}
