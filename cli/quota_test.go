package cli

import (
	"errors"
	"strings"
	"testing"
)

// Quotas can be set, listed and removed, for a named entity or as the default.
func TestQuotas(t *testing.T) {
	b := fakeCluster(t)
	quota := func(args ...string) string {
		t.Helper()
		return mustRun(t, "", append([]string{"quota"}, append(args, "-b", b)...)...)
	}
	quota("set", "--user", "alice", "consumer_byte_rate=1048576", "request_percentage=12.5")
	quota("set", "--client-id", "*", "producer_byte_rate=5")
	got := strings.Join(strings.Fields(quota("list")), " ")
	for _, want := range []string{"alice consumer_byte_rate=1048576", "alice request_percentage=12.5", "* producer_byte_rate=5"} {
		if !strings.Contains(got, want) {
			t.Errorf("%s\nwant %s", got, want)
		}
	}
	quota("unset", "--user", "alice", "consumer_byte_rate")
	if got := quota("list"); strings.Contains(got, "consumer_byte_rate") || !strings.Contains(got, "request_percentage") {
		t.Error(got)
	}
	for want, args := range map[string]string{"specify a user": "set consumer_byte_rate=5", "not a positive number": "set --user alice consumer_byte_rate=many"} {
		if r := run(t, "", append(strings.Fields("quota "+args), "-b", b)...); !errors.Is(r.failure, ErrUsage) || !strings.Contains(r.failure.Error(), want) {
			t.Errorf("%s: %v, want %s", args, r.failure, want)
		}
	}
}
