package mirror

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

func TestPromotionRequiresACompleteCopy(t *testing.T) {
	for name, c := range map[string]struct {
		refusal string
		prepare func(*fixture)
	}{
		"lag":              {"has not caught up", func(f *fixture) { f.progress.End-- }},
		"longer copy":      {"has not caught up", func(f *fixture) { f.progress.End++ }},
		"open transaction": {"a transaction is open", func(f *fixture) { f.progress.OpenTransactions = 1 }},
		"no contact":       {"not been compared", func(f *fixture) { f.progress.SourceEnd = -1 }},
	} {
		withMirror(t, name, func(f *fixture) {
			f.startSource()
			c.prepare(f)
			f.request(mirrorapi.Promote, mirrorapi.Request{QuietMs: 1}, c.refusal)
			f.expectWritable(false)
		})
	}
	withMirror(t, "unreachable source", func(f *fixture) {
		f.request(mirrorapi.Promote, mirrorapi.Request{QuietMs: 1}, "if the source is lost")
		f.expectWritable(false)
	})
}

func TestUnknownEndIsNotAnEmptyPartition(t *testing.T) {
	p := mirrorapi.Partition{Topic: "t", State: mirrorapi.Mirroring}
	empty := source.Watermarks{keyOf(p): 0}
	for _, got := range []string{obstacle(p, nil, empty), obstacle(p, empty, nil)} {
		if !strings.Contains(got, "does not report its end") {
			t.Errorf("got the obstacle %q", got)
		}
	}
}

func TestDivergedCopyGetsNoOffsets(t *testing.T) {
	withMirror(t, "promotion", func(f *fixture) {
		f.startSource()
		f.progress.State = faultDiverged
		f.request(mirrorapi.Promote, mirrorapi.Request{QuietMs: 1}, "t-0")
		f.expectWritable(false)
		if _, stored := f.View().Offset("g", "t", 0); stored {
			f.t.Error("the group's offset was stored")
		}
	})
}

func TestFailoverRequiresItsCheckpointAndOffsetsToBeStored(t *testing.T) {
	for refusal, fails := range map[string]func(*pb.Command) bool{
		"no quorum: run the command again": func(c *pb.Command) bool { return c.GetPromoteTopics() == nil && c.GetMirrorOffsets() == nil },
		"cannot restore all offsets":       func(c *pb.Command) bool { return c.GetMirrorOffsets() != nil },
	} {
		withMirror(t, refusal, func(f *fixture) {
			checkpoint := checkpointOf("t")
			checkpoint.Groups = []*pb.MirrorOffsets{{Mirror: "m", Group: "g", Items: []*pb.OffsetItem{{Topic: "t", Offset: 3}}}}
			f.do(setCheckpoint("m", checkpoint, false))
			f.progress.RolledBack = true
			f.Propose = func(_ context.Context, c *pb.Command) (*pb.Result, error) {
				if fails(c) {
					return nil, errors.New("no quorum")
				}
				return f.metadata.Do(0, c), nil
			}
			f.request(mirrorapi.Failover, mirrorapi.Request{}, refusal)
			f.expectWritable(false)
		})
	}
}

func TestFailoverTruncatesNoPartitionOutsideItsCheckpoint(t *testing.T) {
	for name, progress := range map[string]mirrorapi.Partition{
		"shorter": {Topic: "t", State: mirrorapi.Mirroring, End: 7},
		"offline": {Topic: "t", State: mirrorapi.Unknown, End: -1},
	} {
		withMirror(t, name, func(f *fixture) {
			attempt := &failover{topics: f.View().MirroredTopics("m"), copied: &copyState{f.View(), []mirrorapi.Partition{progress}}, warnings: findings{}}
			plan := attempt.restrict(checkpointOf("t"), false)
			if plan.Topics[0].Partitions[0].End != keepAll {
				f.t.Errorf("the plan is %v", plan)
			}
		})
	}
}

func TestMirrorWithTopicsIsNotDeleted(t *testing.T) {
	withMirror(t, "one topic", func(f *fixture) {
		f.request(mirrorapi.Delete, mirrorapi.Request{}, "keep them with")
		if f.mirror() == nil {
			f.t.Error("the mirror was deleted")
		}
	})
}

func TestRejectedOrLatePromotionIsReported(t *testing.T) {
	withMirror(t, "rejected", func(f *fixture) {
		f.Propose = func(context.Context, *pb.Command) (*pb.Result, error) {
			return &pb.Result{Code: pb.Code_STALE, Text: "stale"}, nil
		}
		f.request(mirrorapi.Failover, mirrorapi.Request{AsIs: true}, "stale: run the command again")
		f.expectWritable(false)
	})
	withMirror(t, "finished", func(f *fixture) {
		f.request(mirrorapi.Failover, mirrorapi.Request{AsIs: true}, "")
		f.request(mirrorapi.Resume, mirrorapi.Request{Resync: true}, "has ended")
		f.expectRewind(false)
	})
}

// A failover truncates the copy to a checkpoint, and resets the groups that it lacks.
func TestIncompleteSampleIsNoCheckpoint(t *testing.T) {
	for name, obstruct := range map[string]func(*fixture, *round){
		"complete":         nil,
		"unreadable group": func(f *fixture, _ *round) { f.groupError.Store(-1) }, // UNKNOWN_SERVER_ERROR
		"new partitions":   func(_ *fixture, r *round) { r.remote.Topics["t"].Leaders = nil },
	} {
		withMirror(t, name, func(f *fixture) {
			f.startSource()
			l := &link{}
			defer l.close()
			r, err := l.begin(f.t.Context(), &f.Config, f.mirror())
			if err != nil {
				f.t.Fatal(err)
			}
			if obstruct != nil {
				obstruct(f, r)
			}
			s := r.sample(f.t.Context(), f.View().MirroredTopics("m"), nil)
			if (s.checkpoint == nil) != (obstruct != nil) {
				f.t.Errorf("got the checkpoint %v and the error %v", s.checkpoint, s.err)
			}
		})
	}
}

func TestCheckpointRequiresTheRecordsThatGroupsReadNext(t *testing.T) {
	withMirror(t, "group at offset 3", func(f *fixture) {
		c := checkpointOf("t")
		c.Groups = []*pb.MirrorOffsets{{Group: "g", Items: []*pb.OffsetItem{{Topic: "t", Offset: 3}}}}
		for start, want := range map[int64]bool{3: true, 4: false} {
			f.progress.Start = start
			copied := &copyState{f.View(), []mirrorapi.Partition{f.progress}}
			if copied.contains(c) != want {
				f.t.Errorf("a copy that starts at %d contains the checkpoint: %v", start, !want)
			}
		}
	})
}

func TestFailbackWithoutTopicsRevokesNoACL(t *testing.T) {
	m := &state.Mirror{Failback: true}
	r := &round{mirror: m, notes: findings{}}
	local := map[acl.Pattern][]acl.Entry{{Type: acl.Topic, Name: "*"}: {{Principal: "User:a", Allow: true}}}
	changes, adopted := r.planACLs(m, nil, local, nil)
	if len(changes)+len(adopted) > 0 {
		t.Errorf("got the changes %v, and adopted %v", changes, adopted)
	}
}
