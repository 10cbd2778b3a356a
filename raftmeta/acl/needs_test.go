package acl

import "testing"

// As in Kafka's Authorizer.authorizeByResourceType, an allow counts unless one deny covers all of its names.
func TestPermissionOnSomeTopic(t *testing.T) {
	type lists = map[Pattern][]Entry
	var (
		allow     = Entry{"User:ann", "*", Write, true}
		deny      = Entry{"User:ann", "*", Write, false}
		allowBob  = Entry{"User:bob", "*", Write, true}
		denyBob   = Entry{"User:bob", "*", Write, false}
		allowRead = Entry{"User:ann", "*", Read, true}
		denyRead  = Entry{"User:ann", "*", Read, false}
	)
	literal := func(name string) Pattern { return Pattern{Topic, name, false} }
	prefix := func(name string) Pattern { return Pattern{Topic, name, true} }
	open := Policy{Open: true}
	for _, c := range []struct {
		what   string
		policy Policy
		lists  lists
		want   bool
	}{
		{"a super user", Policy{SuperUsers: []string{"User:ann"}}, lists{literal("*"): {deny}}, true},
		{"topics without an ACL", open, lists{literal("t"): {deny}}, true},
		{"every topic has an ACL for another user", open, lists{literal("*"): {allowBob}}, false},
		{"only other users and operations", Policy{}, lists{literal("t"): {allowBob, allowRead}}, false},
		{"only a deny", Policy{}, lists{prefix("t"): {deny}}, false},
		{"denies of other users and operations", Policy{}, lists{literal("t"): {allow, denyBob, denyRead}}, true},
		{"the same topic is denied", Policy{}, lists{literal("t"): {allow, deny}}, false},
		{"the same topic is denied, beside a prefix", Policy{}, lists{literal("t"): {allow, deny}, prefix("u"): {denyBob}}, false},
		{"the same prefix is denied", Policy{}, lists{prefix("t"): {allow, deny}}, false},
		{"a longer prefix is denied", Policy{}, lists{prefix("t"): {allow}, prefix("tt"): {deny}}, true},
		{"all topics, but the prefix *", Policy{}, lists{literal("*"): {allow}, prefix("*"): {deny}}, true},
		{"the prefix * is allowed and denied", Policy{}, lists{prefix("*"): {allow, deny}}, false},
	} {
		if got := c.policy.Has(NewRules(c.lists), Client{"User:ann", "h"}, Need{Operation: Write, Type: Topic}); got != c.want {
			t.Errorf("%s: %t", c.what, got)
		}
	}
}

func TestZeroNeedRequiresASuperUser(t *testing.T) {
	p := Policy{SuperUsers: []string{"User:root"}, Open: true}
	rules := NewRules(nil)
	if !p.Has(rules, Client{Principal: "User:root"}, Need{}) || p.Has(rules, Client{Principal: "User:ann"}, Need{}) {
		t.Error("the zero Need does not tell a super user from others")
	}
	for need, want := range map[Need]string{{}: "membership in super.users", {Write, Topic, ""}: "Write on Topic", OnCluster(Alter): "Alter on Cluster kafka-cluster"} {
		if need.String() != want {
			t.Errorf("%q, want %q", need, want)
		}
	}
}

func TestResourceWhoseEntriesWereDeletedHasNoACL(t *testing.T) {
	for _, data := range [][]byte{nil, Encode(nil)} {
		entries, err := Decode(data)
		rules := NewRules(map[Pattern][]Entry{{Type: Topic, Name: "t"}: entries})
		if err != nil || !(&Policy{Open: true}).Allowed(rules, Client{}, Read, Topic, "t") {
			t.Errorf("%q: denied, or %v", data, err)
		}
	}
}

// A field of the wrong type leaves the rest decoded, but the entry may have been a deny for everybody.
func TestPartlyDecodedACLIsAnError(t *testing.T) {
	entries, err := Decode([]byte(`{"version":1,"acls":[{"principal":["User:*"],"permissionType":"Deny","operation":"Read","host":"*"}]}`))
	if err == nil {
		t.Error(entries)
	}
}
