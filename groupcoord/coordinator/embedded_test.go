package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestSubscriptionsWithoutTrailingFields(t *testing.T) {
	owned := []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "t", Partitions: []int32{1}}}
	for actual := range int16(4) {
		for declared := actual; declared < 6; declared++ {
			raw := (&kmsg.ConsumerMemberMetadata{Version: actual, Topics: []string{"t"}, OwnedPartitions: owned}).AppendTo(nil)
			raw[1] = byte(declared)
			m := &state.Member{Protocols: []state.GroupProtocol{{Name: "range", Metadata: raw}}}
			if got, err := classicSubscription(m, "range"); err != nil || !slices.Equal(got.Topics, []string{"t"}) || len(got.OwnedPartitions) != int(min(actual, 1)) {
				t.Errorf("version %d declared as %d: %+v, %v", actual, declared, got, err)
			}
			if topics, _ := subscriptions(&state.Group{ProtocolType: consumerType, Protocol: "range", State: state.GroupStable, Members: []*state.Member{m}}); !topics["t"] {
				t.Errorf("version %d declared as %d: offset expiry sees %v", actual, declared, topics)
			}
			if got, err := decodeSubscription(raw[:len(raw)-1]); err == nil {
				t.Errorf("version %d declared as %d, truncated within a field: %+v", actual, declared, got)
			}
		}
	}
}

func TestNewcomersDoNotReplaceACustomAssignor(t *testing.T) {
	registration, _ := state.ParseRegistration([]byte(`{"version":1,"subscription":{"t":1},"pattern":"static"}`))
	for _, c := range []struct {
		protocolType, assignor, userData string
		steps                            int // of JoinGroup, SyncGroup and a second JoinGroup
		converts, admitsOld              bool
	}{
		{"consumer", "stream", "tasks", 1, false, false},
		{"consumer", "stream", "tasks", 2, false, false},
		{"consumer", "custom", "shards", 2, false, false},
		{"consumer", "custom", "shards", 3, false, false},
		{"consumer", "custom", "", 2, true, true},
		{"consumer", "sticky", "hint", 2, true, true},
		{"connect", "sessioned", "", 2, false, true}, // it shares no topic with the old consumer
	} {
		s := newAllProtocols(t, core.Config{InitialDelay: -1, Settle: -1})
		join := classicJoin()
		join.ProtocolType, join.Protocols[0].Name = c.protocolType, c.assignor
		s.kafka("app", join)
		join.MemberID = s.row().Leader
		assignment := kmsg.ConsumerMemberAssignment{UserData: []byte(c.userData)}
		sync := &kmsg.SyncGroupRequest{Group: "g", MemberID: join.MemberID, Generation: s.row().Generation,
			GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: join.MemberID, MemberAssignment: assignment.AppendTo(nil)}}}
		for _, req := range []kmsg.Request{sync, join}[:c.steps-1] {
			s.kafka("app", req)
		}
		if why := s.coordinator.mixed.ConsumerRefusal("g", "g_old", registration); (why == "") != c.admitsOld {
			t.Errorf("%+v: the refusal of a ZooKeeper-based consumer is %q", c, why)
		}
		before := s.row()
		s.kafka("stray", threadBeat(0))
		s.kafka("stray", &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "g", MemberID: "m", SubscribedTopicNames: []string{"t"}})
		s.kafka("stray", consumerBeat(0))
		if after := s.row(); after.Consumer != c.converts || !c.converts && after.Generation != before.Generation {
			t.Errorf("%+v: the group is %+v", c, after)
		}
	}
}

func TestStreamsThreadCannotJoinAConsumerGroup(t *testing.T) {
	s := newAllProtocols(t, core.Config{Settle: -1})
	s.kafka("stray", consumerBeat(0))
	join := classicJoin()
	join.Protocols[0].Name = "stream"
	s.kafka("app", join)
	if out := s.out.String(); len(s.row().Members) != 1 || !strings.Contains(out, "change application.id") {
		t.Error(out)
	}
}

func TestFollowerMustSyncAfterItsLeader(t *testing.T) {
	for _, c := range []struct{ syncs, failover bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		s := newAllProtocols(t, core.Config{InitialDelay: time.Second})
		join := classicJoin()
		join.SessionTimeoutMillis = 120_000
		s.kafka("leader", join)
		s.kafka("follower", join)
		s.advance(time.Second)
		s.advance(time.Second)
		if c.failover {
			s.failover()
		}
		row := s.row()
		s.kafka("leader", &kmsg.SyncGroupRequest{Group: "g", MemberID: row.Leader, Generation: row.Generation})
		s.advance(15 * time.Second)
		follower := row.Members[1].ID
		if c.syncs {
			s.kafka("follower", &kmsg.SyncGroupRequest{Group: "g", MemberID: follower, Generation: row.Generation})
		}
		s.advance(10 * time.Second)
		if stays := s.row().Member(follower) != nil; stays != c.syncs || s.row().Member(row.Leader) == nil {
			t.Errorf("%+v:\n%s", c, s.out.String())
		}
	}
}
