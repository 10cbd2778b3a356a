package lagwatch

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The member of billing has the client ID "app" on the host "h", and has committed offset 50.
func TestMemberIsNotCreditedWithAnotherGroupsFetches(t *testing.T) {
	assignment := (&kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{0}}}}).AppendTo(nil)
	for name, c := range map[string]struct {
		client, host  string // of the other group's member
		committed     int64  // by the other group; -1: nothing
		fetched, want []id.Offset
	}{
		"one connection for two members": {"app", "h", 50, []id.Offset{50}, nil},
		"the other has no commit":        {"app", "h", -1, []id.Offset{50}, nil},
		"a connection for each":          {"app", "h", 50, []id.Offset{50, 60}, []id.Offset{50, 60}},
		"the other is further":           {"app", "h", 51, []id.Offset{50}, []id.Offset{50}},
		"another client ID":              {"tool", "h", 50, []id.Offset{50}, []id.Offset{50}},
		"another host":                   {"app", "far", 50, []id.Offset{50}, []id.Offset{50}},
	} {
		s, apply := twoGroups(t)
		join := func(group, client, host string, committed int64) {
			var version uint64
			if committed >= 0 {
				apply(commitOf(group, committed))
				g, _ := s.View().Group(group)
				version = g.Version
			}
			apply(&pb.Command{Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{Group: group, Generation: 1, State: pb.GroupState_GROUP_STABLE, GroupVersion: version,
				ProtocolType: "consumer", Members: []*pb.GroupMember{{Id: "m", Client: client, Host: host, Assignment: assignment}}}}})
		}
		join("billing", "app", "h", 50)
		join("shipping", c.client, c.host, c.committed)
		var fetches []lag.Fetch
		for _, offset := range c.fetched {
			fetches = append(fetches, lag.Fetch{ClientID: "app", Host: "h", Requested: offset, Reached: offset})
		}
		var got []id.Offset
		for _, f := range sidesOf(s.View(), "billing", time.Now())[0].ownFetches(id.TopicPartition{Topic: "t"}, fetches) {
			got = append(got, f.Reached)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
