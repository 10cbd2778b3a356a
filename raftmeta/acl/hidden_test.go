package acl

import "testing"

func TestHidesNames(t *testing.T) {
	visitor := Client{Principal: "User:ANONYMOUS", Host: "192.0.2.7"}
	forOwner := []Entry{{Principal: "User:owner", Host: "*", Operation: All, Allow: true}}
	forAll := []Entry{{Principal: "User:*", Host: "*", Operation: Read, Allow: true}}
	open := Policy{Open: true}
	for _, c := range []struct {
		name   string
		policy Policy
		lists  map[Pattern][]Entry
		want   bool
	}{
		{"everyone is allowed", open, nil, false},
		{"nobody is allowed", Policy{}, nil, true},
		{"a super user", Policy{SuperUsers: []string{visitor.Principal}}, nil, false},
		{"a reserved topic", open, map[Pattern][]Entry{{Type: Topic, Name: "t"}: forOwner}, true},
		{"a reserved group", open, map[Pattern][]Entry{{Type: Group, Name: "g"}: forOwner}, true},
		{"a reserved transactional ID", open, map[Pattern][]Entry{{Type: TransactionalID, Name: "x"}: forOwner}, true},
		{"a reserved cluster", open, map[Pattern][]Entry{{Type: Cluster, Name: ClusterName}: forOwner}, false},
		{"a topic that all may read", open, map[Pattern][]Entry{{Type: Topic, Name: "t"}: forAll}, false},
		{"a reserved prefix that is also the name of an open topic", open,
			map[Pattern][]Entry{{Type: Topic, Name: "t", Prefixed: true}: forOwner, {Type: Topic, Name: "t"}: forAll}, true},
		{"wildcards for all", Policy{}, map[Pattern][]Entry{
			{Type: Topic, Name: "*"}: forAll, {Type: Group, Name: "*"}: forAll, {Type: TransactionalID, Name: "*"}: forAll}, false},
	} {
		if got := c.policy.HidesNames(NewRules(c.lists), visitor); got != c.want {
			t.Errorf("%s: %t, want %t", c.name, got, c.want)
		}
	}
}

func TestAllowsByName(t *testing.T) {
	visitor := Client{Principal: "User:ANONYMOUS", Host: "192.0.2.7"}
	for entry, want := range map[Entry]bool{
		{Principal: visitor.Principal, Host: visitor.Host, Operation: Describe, Allow: true}:  true,
		{Principal: "User:*", Host: visitor.Host, Operation: Describe, Allow: true}:           false,
		{Principal: visitor.Principal, Host: "192.0.2.8", Operation: Describe, Allow: true}:   false,
		{Principal: visitor.Principal, Host: visitor.Host, Operation: Describe, Allow: false}: false,
	} {
		rules := NewRules(map[Pattern][]Entry{{Type: Cluster, Name: ClusterName}: {entry}})
		if got := rules.AllowsByName(visitor, OnCluster(Describe)); got != want {
			t.Errorf("%+v: %t, want %t", entry, got, want)
		}
	}
}
