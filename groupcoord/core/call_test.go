package core_test

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// viewWithGroup returns metadata in which group g is at generation 7.
func viewWithGroup(t *testing.T) *state.View {
	t.Helper()
	s := state.New()
	for _, c := range []*statepb.Command{
		{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}},
		{Body: &statepb.Command_PutGroup{PutGroup: &statepb.PutGroup{
			Group: "g", ProtocolType: "consumer", Generation: 7, State: statepb.GroupState_GROUP_EMPTY,
		}}},
	} {
		c.Version = state.CommandVersion
		entry, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{c}})
		if err != nil {
			t.Fatal(err)
		}
		result := s.Apply(s.View().Index()+1, 1, entry).Settled[0].Result
		if result.Code != statepb.Code_OK {
			t.Fatal(result)
		}
	}
	return s.View()
}

func TestEarliestDeadlineLastsAcrossCalls(t *testing.T) {
	call := core.NewCall(&core.Config{})
	if call.Next != core.Never {
		t.Fatalf("a new term has the deadline %v", call.Next)
	}
	for _, c := range []struct{ at, next time.Duration }{{5, 5}, {9, 5}, {3, 3}} {
		call.Begin(nil, 1)
		returned := call.At(c.at)
		if returned != c.at || call.Next != c.next {
			t.Errorf("At(%d) returns %d, and the next deadline is %d, want %d", c.at, returned, call.Next, c.next)
		}
	}
}

func TestProposalIDsNeverRepeatOrMeetThoseOfRequests(t *testing.T) {
	call := core.NewCall(&core.Config{})
	last := core.RequestID(1 << 63)
	for range 2 {
		call.Begin(nil, 0)
		command := &statepb.Command{}
		id := call.Propose(command)
		if id <= last {
			t.Errorf("ID %d follows %d", id, last)
		}
		actions := call.Actions()
		if len(actions) != 1 || actions[0] != (core.Action{Request: id, Propose: command}) {
			t.Errorf("actions: %+v", actions)
		}
		last = id
	}
}

func TestRefusalIsLoggedAndAddedToTheHistory(t *testing.T) {
	v := viewWithGroup(t)
	for group, generation := range map[string]int32{"g": 7, "unknown": 0} {
		call := core.NewCall(&core.Config{})
		call.Begin(v, 0)
		call.ExplainRefusal(group, "m", "the group is full")
		actions := call.Actions()
		if len(actions) != 2 {
			t.Fatalf("%s: %+v", group, actions)
		}
		wantNote := "{a member was refused: the group is full [group " + group + " member m]}"
		if got := fmt.Sprint(*actions[0].Note); got != wantNote {
			t.Errorf("logged %s, want %s", got, wantNote)
		}
		want := &statepb.ExplainRefusal{
			Group:     group,
			Rebalance: &statepb.Rebalance{Cause: "refused", Text: "m was refused: the group is full", Generation: generation},
		}
		if got := actions[1].Propose.GetExplainRefusal(); !proto.Equal(got, want) {
			t.Errorf("proposed %v, want %v", got, want)
		}
	}
}

func TestRefusalIsOnlyLoggedWhenTheMetadataIsFull(t *testing.T) {
	call := core.NewCall(&core.Config{MaxMetadata: 1})
	call.Begin(viewWithGroup(t), 0)
	call.ExplainRefusal("g", "m", "the group is full")
	actions := call.Actions()
	if len(actions) != 1 || actions[0].Note == nil {
		t.Errorf("%+v", actions)
	}
}

func TestRefusalsOfAMemberAreReportedOnceAMinute(t *testing.T) {
	v := viewWithGroup(t)
	call := core.NewCall(&core.Config{})
	for _, c := range []struct {
		now           time.Duration
		group, member string
		reported      bool
	}{
		{0, "g", "m", true},
		{0, "g", "other", true},
		{0, "other", "m", true},
		{0, "gm", "", true},
		{time.Minute - 1, "g", "m", false},
		{time.Minute, "g", "m", true},
		{time.Minute + 1, "g", "m", false},
	} {
		call.Begin(v, c.now)
		call.ExplainRefusal(c.group, c.member, "why")
		if got := len(call.Actions()) > 0; got != c.reported {
			t.Errorf("%+v: reported %t", c, got)
		}
	}
}

// Clients choose the names, so the coordinator cannot remember all of them.
func TestRememberedRefusalsAreBounded(t *testing.T) {
	v := viewWithGroup(t)
	for others, forgotten := range map[int]bool{1000: false, 1001: true} {
		call := core.NewCall(&core.Config{})
		call.Begin(v, 0)
		call.ExplainRefusal("g", "first", "why")
		for i := range others {
			call.ExplainRefusal("g", fmt.Sprint(i), "why")
		}
		call.Begin(v, 0)
		call.ExplainRefusal("g", "first", "why")
		if got := len(call.Actions()) > 0; got != forgotten {
			t.Errorf("after %d other members, the first is reported again: %t", others, got)
		}
	}
}
