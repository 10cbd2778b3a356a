package authorizer

import (
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// apply applies one entry, and returns the view after it.
func apply(t *testing.T, s *state.State, commands ...*statepb.Command) *state.View {
	for _, c := range commands {
		c.Version = state.CommandVersion
	}
	entry, err := proto.Marshal(&statepb.Entry{Commands: commands})
	if err != nil {
		t.Fatal(err)
	}
	return s.Apply(s.View().Index()+1, 1, entry).View
}

func newState(t *testing.T) *state.State {
	s := state.New()
	apply(t, s, &statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}})
	return s
}

// create creates a znode and its missing parents.
func create(t *testing.T, s *state.State, path string, data []byte) *state.View {
	command := func(path string, data []byte) *statepb.Command {
		return &statepb.Command{Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: path, Data: data}}}
	}
	var commands []*statepb.Command
	for i := 1; i < len(path); i++ {
		if path[i] == '/' {
			commands = append(commands, command(path[:i], nil))
		}
	}
	return apply(t, s, append(commands, command(path, data))...)
}

var (
	ann        = acl.Client{Principal: "User:ann"}
	annMayRead = acl.Encode([]acl.Entry{{Principal: ann.Principal, Host: "*", Operation: acl.Read, Allow: true}})
)

func TestRulesAreThoseOfTheCallersView(t *testing.T) {
	a := New(acl.Policy{}, slog.New(slog.DiscardHandler))
	s := newState(t)
	before := s.View()
	after := create(t, s, "/kafka-acl/Topic/t", annMayRead)
	for _, v := range []*state.View{before, after, before} {
		if got := a.Allowed(a.Rules(v), ann, acl.Read, acl.Topic, "t"); got != (v == after) {
			t.Errorf("at index %d: allowed %t", v.Index(), got)
		}
	}
	if rules := a.Rules(after); a.Rules(create(t, s, "/other", nil)) != rules {
		t.Error("an unrelated change has the ACLs parsed again")
	}
}

func TestUnparsableACLDeniesAccessAndIsLogged(t *testing.T) {
	var log testtool.Log
	a := New(acl.Policy{Open: true}, slog.New(slog.NewTextHandler(&log, nil)))
	s := newState(t)
	create(t, s, "/kafka-acl/Topic/*", annMayRead)
	rules := a.Rules(create(t, s, "/kafka-acl/Topic/t", []byte("{")))
	if a.Allowed(rules, ann, acl.Read, acl.Topic, "t") || !a.Allowed(rules, ann, acl.Read, acl.Topic, "other") {
		t.Error("the fault does not deny exactly its resource")
	}
	if !strings.Contains(log.String(), "/kafka-acl/Topic/t") {
		t.Errorf("log: %s", log.String())
	}
}

func TestACLsAreFoundForEveryName(t *testing.T) {
	for _, c := range []struct {
		path, group string
		allowed     bool
	}{
		{"/kafka-acl/Group/a/b", "a/b", true},
		{"/kafka-acl/Group/a/b", "a", false},
		{"/kafka-acl-extended/prefixed/Group/a", "ab", true},
		{acl.Pattern{Type: acl.Group, Name: "a/", Prefixed: true}.Path(), "a/b", true},
		{acl.Pattern{Type: acl.Group, Name: ".."}.Path(), "..", true},
		{acl.EscapedRoot + "/kafka-acl/Group/%61", "a", false}, // DeleteAcls would not find this spelling
	} {
		a := New(acl.Policy{}, slog.New(slog.DiscardHandler))
		rules := a.Rules(create(t, newState(t), c.path, annMayRead))
		if got := a.Allowed(rules, ann, acl.Read, acl.Group, c.group); got != c.allowed {
			t.Errorf("%+v: %t", c, got)
		}
	}
}
