package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// describedSubscriptions returns the topics of each member of the group g. It fails the test unless the Java
// client 0.9.0, for which user data cannot be null, could decode every subscription and assignment.
func describedSubscriptions(t *testing.T, s *harness) (subscriptions []string) {
	t.Helper()
	s.onReply = func(_ string, _ core.Request, response kmsg.Response, _ *pb.Result) {
		for _, m := range response.(*kmsg.DescribeGroupsResponse).Groups[0].Members {
			var subscription kmsg.ConsumerMemberMetadata
			var assignment kmsg.ConsumerMemberAssignment
			if err := subscription.ReadFrom(m.ProtocolMetadata); err != nil || subscription.UserData == nil {
				t.Errorf("%s has the subscription %x: %v", m.MemberID, m.ProtocolMetadata, err)
			}
			if err := assignment.ReadFrom(m.MemberAssignment); err != nil || assignment.UserData == nil {
				t.Errorf("%s has the assignment %x: %v", m.MemberID, m.MemberAssignment, err)
			}
			subscriptions = append(subscriptions, fmt.Sprint(subscription.Topics))
		}
	}
	s.kafka("monitor", &kmsg.DescribeGroupsRequest{Groups: []string{"g"}})
	return subscriptions
}

func TestEveryClientCanDecodeDescribedMembers(t *testing.T) {
	for subscription, want := range map[string]string{"t:1": "[t]", "t:1,absent:1": "[t]", "~t|u": "[t u]"} {
		w := newZKGroup(t)
		w.topic("t", 2)
		w.topic("u", 1)
		w.add("g_a", state.DialectJVM, subscription).start()
		w.pass(time.Minute)
		if got := describedSubscriptions(t, w.harness); !slices.Equal(got, []string{want}) {
			t.Errorf("a ZooKeeper-based consumer of %s has the topics %v, want %s", subscription, got, want)
		}
	}
	for _, join := range []kmsg.Request{consumerBeat(0), threadBeat(0)} {
		s := newAllProtocols(t, core.Config{InitialDelay: -1, Settle: -1})
		s.kafka("member", join)
		if got := describedSubscriptions(t, s.harness); !slices.Equal(got, []string{"[t]"}) {
			t.Errorf("after a %T, the members have the topics %v", join, got)
		}
	}
}

func TestAssignmentHasEmptyUserDataOnlyIfTheSubscriptionHas(t *testing.T) {
	for client, c := range map[string]struct {
		sends    []byte
		getsNull bool
	}{
		"Java 0.9.0":               {[]byte{}, false},
		"sarama":                   {nil, true},
		"sarama's sticky assignor": {[]byte("its last assignment"), true},
	} {
		s := newAllProtocols(t, core.Config{InitialDelay: -1, Settle: -1})
		s.kafka("consumer", consumerBeat(0))
		var joined *kmsg.JoinGroupResponse
		var assignment kmsg.ConsumerMemberAssignment
		err := fmt.Errorf("no SyncGroup response")
		s.onReply = func(_ string, _ core.Request, response kmsg.Response, _ *pb.Result) {
			switch response := response.(type) {
			case *kmsg.JoinGroupResponse:
				joined = response
			case *kmsg.SyncGroupResponse:
				err = assignment.ReadFrom(response.MemberAssignment)
			}
		}
		join := classicJoin()
		join.Protocols[0].Metadata = (&kmsg.ConsumerMemberMetadata{Topics: []string{"t"}, UserData: c.sends}).AppendTo(nil)
		s.kafka("classic", join)
		s.kafka("classic", &kmsg.SyncGroupRequest{Group: "g", MemberID: joined.MemberID, Generation: joined.Generation})
		if err != nil || (assignment.UserData == nil) != c.getsNull || len(assignment.UserData) > 0 {
			t.Errorf("%s gets the user data %#v: %v", client, assignment.UserData, err)
		}
	}
}
