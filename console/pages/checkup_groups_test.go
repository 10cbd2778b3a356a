package pages

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestCheckupNamesStalledMembers(t *testing.T) {
	member := func(name string, stalled bool) *state.Shown {
		m := &state.Shown{View: &state.MemberView{Stalled: stalled}}
		m.ID = name
		return m
	}
	var a advice
	a.stalledMembers(&state.Legacy{Group: "client-assigned", Members: []*state.Shown{{}}})
	a.stalledMembers(&state.Legacy{Group: "healthy", Coordinated: true, Members: []*state.Shown{member("a", false)}})
	a.stalledMembers(&state.Legacy{Group: "billing", Coordinated: true, Members: []*state.Shown{member("a", true), member("b", false), member("c", true)}})
	const want = "Group billing 2 members stalled and left partitions unread: a, c."
	if len(a.all) != 1 || !strings.Contains(fmt.Sprint(a.all), want) {
		t.Errorf("found %v, want only %q", a.all, want)
	}
}
