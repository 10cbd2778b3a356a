package mirror

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestMirrorThatChangedIsNotPromoted(t *testing.T) {
	withMirror(t, "its worker has ended", func(f *fixture) {
		f.startSource()
		replaced, stop := context.WithCancel(f.t.Context())
		w := newWorker(&f.Config, f.mirror(), &history{}, stop)
		stop()
		w.run(replaced)
		s := &Service{Config: f.Config, term: f.t.Context(), workers: map[string]*worker{"m": w}}
		resp, err := s.handle(f.t.Context(), "m", mirrorapi.Promote, mirrorapi.Request{QuietMs: 1})
		if err != nil || !slices.Contains(resp.Waiting, "the mirror was changed meanwhile") {
			f.t.Errorf("got the response %v and the error %v", resp, err)
		}
		f.expectWritable(false)
	})
}

func TestFailoverOfADeletedMirrorProposesNothing(t *testing.T) {
	withMirror(t, "deleted after the request arrived", func(f *fixture) {
		attempt := &failover{mirror: f.mirror(), topics: f.View().MirroredTopics("m"), warnings: findings{}}
		f.request(mirrorapi.Failover, mirrorapi.Request{AsIs: true}, "")
		f.request(mirrorapi.Delete, mirrorapi.Request{}, "")
		f.Propose = func(_ context.Context, c *pb.Command) (*pb.Result, error) {
			f.t.Errorf("proposed %v", c)
			return &pb.Result{}, nil
		}
		attempt.Service = &Service{Config: f.Config, term: f.t.Context()}
		_, err := attempt.begin(f.t.Context(), mirrorapi.Request{})
		if err == nil || !strings.Contains(err.Error(), "was deleted") {
			f.t.Errorf("got the error %v", err)
		}
	})
}

func TestActiveGroupKeepsItsOffsets(t *testing.T) {
	offsetAt := func(offset int64) *pb.MirrorOffsets {
		return &pb.MirrorOffsets{Mirror: "m", Group: "g", Items: []*pb.OffsetItem{{Topic: "t", Offset: offset, RetentionMs: -1}}}
	}
	for _, action := range []mirrorapi.Action{mirrorapi.Promote, mirrorapi.Failover} {
		withMirror(t, string(action), func(f *fixture) {
			f.do(&pb.Command{Body: &pb.Command_MirrorOffsets{MirrorOffsets: offsetAt(4)}})
			f.addMember("g")
			if !f.View().GroupActive("g") {
				f.t.Fatal("the group has no member")
			}
			if action == mirrorapi.Promote {
				f.startSource()
			} else {
				checkpoint := checkpointOf("t")
				checkpoint.Groups = []*pb.MirrorOffsets{offsetAt(3)}
				f.do(setCheckpoint("m", checkpoint, false))
				f.progress.RolledBack = true
			}
			f.request(action, mirrorapi.Request{QuietMs: 1}, "")
			o, ok := f.View().Offset("g", "t", 0)
			if !ok || o.Offset != 4 {
				f.t.Errorf("the group's offset is %v, want 4", o)
			}
		})
	}
}

// ACLs that cannot be read must not count as revoked.
func TestUnreadableACLsAreKeptAndPreventPromotion(t *testing.T) {
	withMirror(t, "permission denied", func(f *fixture) {
		c := f.startSource()
		c.ControlKey(kmsg.DescribeACLs.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			resp := req.ResponseKind().(*kmsg.DescribeACLsResponse)
			resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
			return resp, nil, true
		})
		m := *f.mirror()
		m.ACLs = true
		f.do(m.Put())
		pattern := acl.Pattern{Type: acl.Topic, Name: "t"}
		const entries = `{"version":1,"acls":[{"principal":"User:a","permissionType":"Deny","operation":"Read","host":"*"}]}`
		for _, path := range []string{"/kafka-acl", "/kafka-acl/Topic", pattern.Path()} {
			f.metadata.Do(0, &pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Data: []byte(entries)}}}) // a parent may exist
		}
		copied := aclKey(pattern, localACLs(f.View())[pattern][0])
		f.do(&pb.Command{Body: &pb.Command_TrackMirrorAcls{TrackMirrorAcls: &pb.TrackMirrorAcls{Mirror: "m", Add: []string{copied}}}})
		f.request(mirrorapi.Promote, mirrorapi.Request{QuietMs: 1}, "the source needs an authorizer") // the fixture's ChangeACL would panic
		f.expectWritable(false)
		if !tracks(f.mirror(), copied) {
			f.t.Error("the ACL counts as revoked")
		}
	})
}
