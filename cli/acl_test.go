package cli

import (
	"errors"
	"strings"
	"testing"
)

// ACLs can be added, listed and deleted. Invalid arguments and deleting a missing ACL are errors.
func TestACLs(t *testing.T) {
	b := fakeCluster(t)
	acl := func(args ...string) string {
		t.Helper()
		return mustRun(t, "", append([]string{"acl"}, append(args, "-b", b)...)...)
	}
	if got := acl("allow", "User:alice", "read,describe-configs", "topic", "orders"); got != "changed 2 ACLs of User:alice\n" {
		t.Error(got)
	}
	acl("deny", "User:bob", "all", "group", "pay", "--prefixed", "--host", "10.1.2.3")
	acl("allow", "User:alice", "alter", "cluster")
	rows := func() (out []string) {
		for line := range strings.Lines(acl("list")) {
			out = append(out, strings.Join(strings.Fields(line), " "))
		}
		return out[1:]
	}
	if got, want := strings.Join(rows(), "\n"), "cluster kafka-cluster User:alice * allow alter\ngroup pay (prefix) User:bob 10.1.2.3 deny all\n"+
		"topic orders User:alice * allow describe-configs\ntopic orders User:alice * allow read"; got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
	if got := acl("delete", "User:alice", "read", "topic", "orders"); got != "deleted 1 ACL of User:alice\n" {
		t.Error(got)
	}
	if got := rows(); len(got) != 3 {
		t.Errorf("%q", got)
	}
	for want, args := range map[string]string{
		"use User:alice": "allow alice read topic orders", `unknown operation "rite"`: "allow User:alice rite topic orders", `unknown operation "any"`: "deny User:alice any topic orders",
		`"queue" is not one of`: "allow User:alice read queue orders", "the topic name is required": "delete User:alice read topic",
	} {
		if r := run(t, "", append(strings.Fields("acl "+args), "-b", b)...); !errors.Is(r.failure, ErrUsage) || !strings.Contains(r.failure.Error(), want) {
			t.Errorf("%s: %v, want %s", args, r.failure, want)
		}
	}
	if r := run(t, "", "acl", "delete", "User:alice", "read", "topic", "orders", "-b", b); r.failure == nil || !strings.Contains(r.failure.Error(), "no matching ACL") {
		t.Errorf("%+v", r)
	}
}
