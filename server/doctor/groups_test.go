package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestCheckupNamesStalledMembers(t *testing.T) {
	member := func(name string, stalled bool) *state.Shown {
		m := &state.Shown{MemberView: &state.MemberView{Stalled: stalled}}
		m.ID = name
		return m
	}
	var a advice
	a.stalledMembers(&state.ZooKeeperGroup{Group: "client-assigned", Members: []*state.Shown{{}}})
	a.stalledMembers(&state.ZooKeeperGroup{Group: "healthy", Coordinated: true, Members: []*state.Shown{member("a", false)}})
	a.stalledMembers(&state.ZooKeeperGroup{Group: "billing", Coordinated: true, Members: []*state.Shown{member("a", true), member("b", false), member("c", true)}})
	const want = "Group billing 2 members stalled and left partitions unread: a, c."
	if len(a.all) != 1 || !strings.Contains(fmt.Sprint(a.all), want) {
		t.Errorf("found %v, want only %q", a.all, want)
	}
}

func TestCheckupMentionsAStoredFallback(t *testing.T) {
	set := func(group, key, value string) *pb.Command {
		return &pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: state.GroupConfigs, Name: group, ZnodeVersion: -1,
			Entries: []*pb.ConfigEntry{{Name: key, Value: value}}}}}
	}
	s := newState(t, set("billing", "legacy.fallback", "billing_host-1"), set("healthy", "legacy.assignor", "range"))
	got := assertFound(t, "checkup", Input{View: s.View()}, "legacy.fallback=billing_host-1", "barnabas config unset group billing legacy.fallback")
	if strings.Contains(got, "Group healthy") {
		t.Errorf("a group without a fallback is mentioned: %s", got)
	}
}

func TestKafkaSideTopicsOfOtherProtocols(t *testing.T) {
	subscription := (&kmsg.ConsumerMemberMetadata{Topics: []string{"orders"}}).AppendTo(nil)
	subscribed := []*state.Member{{Protocols: []state.GroupProtocol{{Metadata: subscription}}}}
	topology := &state.Topology{Subtopologies: []state.Subtopology{{Sources: []string{"orders"}}}}
	for name, test := range map[string]struct {
		group state.Group
		reads bool
	}{
		"consumer":                    {state.Group{ProtocolType: "consumer", Members: subscribed}, true},
		"consumer without a protocol": {state.Group{ProtocolType: "consumer", Members: []*state.Member{{}}}, false},
		"Connect worker":              {state.Group{ProtocolType: "connect", Members: subscribed}, false},
		"streams":                     {state.Group{Streams: &state.StreamsGroup{Topology: topology}}, true},
		"streams without a topology":  {state.Group{Streams: &state.StreamsGroup{}}, false},
	} {
		got := kafkaSideTopics(state.New().View(), &test.group)
		if got["orders"] != test.reads {
			t.Errorf("%s: the topics are %v", name, got)
		}
	}
}
