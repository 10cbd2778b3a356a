package cli

import (
	"strings"
	"testing"
)

// A SCRAM user can be created, updated, listed and deleted. Passwords are never printed.
func TestUsers(t *testing.T) {
	b := fakeCluster(t)
	for _, password := range []string{"first secret\n", "second secret"} {
		if got := mustRun(t, password, "user", "set", "alice", "-b", b); got != "changed alice\n" {
			t.Error(got)
		}
	}
	if got := mustRun(t, "", "user", "list", "-b", b); !strings.Contains(got, "alice  SCRAM-SHA-256, SCRAM-SHA-512") {
		t.Error(got)
	}
	if got := mustRun(t, "", "user", "delete", "alice", "-b", b); got != "deleted alice\n" {
		t.Error(got)
	}
	for want, args := range map[string][]string{"no password": {"set", "alice"}, `user "alice" does not exist`: {"delete", "alice"}} {
		if r := run(t, "", append([]string{"user"}, append(args, "-b", b)...)...); r.failure == nil || !strings.Contains(r.failure.Error(), want) {
			t.Errorf("%v: %+v", args, r)
		}
	}
}
