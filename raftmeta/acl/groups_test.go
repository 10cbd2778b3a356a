package acl

import (
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestGroupWithAnAliasIsAuthorizedByItsID(t *testing.T) {
	ann := Client{Principal: "User:ann", Host: "10.0.0.1"}
	for _, c := range []struct {
		pattern Pattern
		groupID string
		want    bool
	}{
		{Pattern{Type: Group, Name: "*"}, "", true},
		{Pattern{Type: Group, Name: "_", Prefixed: true}, "", false},
		{Pattern{Type: Group, Name: "app", Prefixed: true}, "app\x00", true},
		{Pattern{Type: Group, Name: "app\x00"}, "app\x00", true},
		{Pattern{Type: TransactionalID, Name: "app", Prefixed: true}, "app\x00", false}, // only groups have aliases
	} {
		rules := NewRules(map[Pattern][]Entry{c.pattern: {{Principal: ann.Principal, Host: "*", Operation: Read, Allow: true}}})
		if got := new(Policy).Allowed(rules, ann, Read, c.pattern.Type, state.GroupName(c.groupID)); got != c.want {
			t.Errorf("%+v: allowed: %t", c, got)
		}
	}
	if got := (Need{Read, Group, state.GroupName("")}).String(); got != `Read on Group ""` {
		t.Errorf("the missing permission is %s", got)
	}
}
