package state

import (
	"strings"
	"testing"
)

func TestCheckZnodeName(t *testing.T) {
	longest := strings.Repeat("x", MaxText)
	escaped := strings.Repeat("%2F", MaxText)
	for pattern, name := range map[string]string{
		"/config/users/*": escaped, "/config/clients/*": longest, "/config/users/a/clients/*": escaped, "/config/users/*/clients/c": longest,
		"/consumers/g/ids/*": longest, "/consumers/g/owners/*": longest, "/consumers/g/owners/*/0": longest,
		"/consumers/g/offsets/*/0": longest, "/delegation_token/tokens/*": longest,
		"/kafka-acl/Topic/*": longest, "/kafka-acl/Group/*": "A/" + longest[2:], "/kafka-acl-extended/prefixed/Topic/*": "%41" + longest[3:],
		"/kafka-acl-extended/escaped/kafka-acl/Group/*": escaped,
	} {
		if err := CheckZnodeName(strings.Replace(pattern, "*", name, 1)); err != nil {
			t.Errorf("%s: %v", pattern, err)
		}
		if CheckZnodeName(strings.Replace(pattern, "*", name+"x", 1)) == nil {
			t.Errorf("%s: a long name is accepted", pattern)
		}
	}
	for _, parent := range []string{"/app/", "/consumers/", "/consumers/g/other/"} { // no response lists these
		if err := CheckZnodeName(parent + longest + "x"); err != nil {
			t.Errorf("%s: %v", parent, err)
		}
	}
}

func TestCheckZnodeData(t *testing.T) {
	long := strings.Repeat("x", MaxText+1)
	doc := func(key, value string) string { return `{"a":[{"` + key + `":"` + value + `"}]}` }
	for i, c := range []struct {
		path, data, stored string
		refused            bool
	}{
		{"/config/topics/t", doc("k", long), "", true},
		{"/config/topics/t", doc(long, "v"), "", true},
		{"/config/topics/t", doc(long[1:], long[1:]), "", false},
		{"/config/topics/t", doc("k", strings.Repeat("\xff", MaxText/3+1)), "", true},
		{"/config/topics/t", `{"k":1,"k":"` + long + `"}`, "", true},
		{"/config/topics/t", doc("other", long), doc("k", long), false},
		{"/config/topics/t", doc("k", long+"x"), doc("k", long), true},
		{"/kafka-acl/Topic/t", doc("principal", long), "", true},
		{"/delegation_token/tokens/t", doc("owner", long), "", true},
		{"/consumers/g/ids/m", doc(long, "1"), "", false}, // a whitelist may be longer
		{"/app", doc("k", long), "", false},
	} {
		if err := CheckZnodeData(c.path, []byte(c.data), func() []byte { return []byte(c.stored) }); (err != nil) != c.refused {
			t.Errorf("case %d: %v", i, err)
		}
	}
}
