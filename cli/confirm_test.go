package cli

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
)

func TestConflictingAddresses(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	prod := fakeCluster(t, kfake.ClusterID("prod-id"), kfake.SeedTopics(1, "orders"))
	staging := cmdline.SplitList(fakeCluster(t, kfake.ClusterID("staging-id"), kfake.SeedTopics(1, "orders", "drafts")))
	file := fileWith(t, "bootstrap.servers="+staging[0])
	if got := mustRun(t, "", "topic", "list", "--command-config", file); !strings.Contains(got, "drafts") {
		t.Errorf("the file's address is not the default: %s", got)
	}
	mustRun(t, "", "profile", "set", "prod", "bootstrap.servers="+prod)
	mustRun(t, "", "profile", "use", "prod")
	unreachable := fileWith(t, "bootstrap.servers="+closedAddr(t))
	for _, flags := range [][]string{{"--command-config", file}, {"--command-config", unreachable}, {"--command-config", file, "-b", prod},
		{"--command-config", file, "--profile", "prod"}, {"--profile", "prod", "-b", staging[0]}} {
		if r := run(t, "", append([]string{"topic", "delete", "orders"}, flags...)...); !errors.Is(r.failure, ErrUsage) {
			t.Errorf("%v: %+v", flags, r)
		}
	}
	mustRun(t, "", "topic", "delete", "orders", "--command-config", file, "-b", staging[1])
	mustRun(t, "", "topic", "describe", "orders", "--command-config", file, "-b", prod)
	mustRun(t, "", "topic", "create", "new", "--command-config", unreachable, "-b", prod)
	if r := run(t, "", "topic", "delete", "orders"); r.out != "deleted orders\n" || !strings.Contains(r.err, "cluster prod-id at "+prod+" (bootstrap.servers in profile prod)") {
		t.Errorf("%+v", r)
	}

	admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Barnabas-Cluster"); got != "staging-id" {
			t.Errorf("the admin request is for cluster %q", got)
		}
		_, _ = w.Write([]byte("{}"))
	}))
	defer admin.Close()
	mustRun(t, "", "mirror", "delete", "east", "--command-config", file, "-a", admin.Listener.Addr().String())
}

func TestDryRunsChangeNothing(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(1, "t"))
	do := runnerFor(t, b)
	do("a\nb\n", "produce -t t")
	do("", "group reset-offsets g -t t --to 1")
	do("secret", "user set u")
	do("", "acl allow User:u read topic t")
	state := func() string {
		return do("", "topic describe t") + do("", "group describe g") + do("", "user list") + do("", "acl list")
	}
	before := state()
	for _, line := range []string{"topic delete t", "topic trim t --to latest", "group delete g", "user delete u", "acl delete User:u read topic t"} {
		if got := do("", line+" --dry-run"); !strings.HasPrefix(got, "would ") || state() != before {
			t.Errorf("%s: %s%s", line, got, state())
		}
		missing := strings.Fields(line + " --dry-run -b " + b)
		missing[2] += "x"
		if r := run(t, "", missing...); r.failure == nil {
			t.Errorf("%v: %+v", missing, r)
		}
	}
}

func TestClampedPositionsAreReported(t *testing.T) {
	b := clusterWithLookups(t, allAreOlder)
	do := runnerFor(t, b)
	do(strings.Repeat(`{"timestamp":1000,"value":"x"}`+"\n", 10), "produce -t t -f json")
	do("", "topic trim t --to 2")
	const reset = "group reset-offsets g -t t --to "
	do("", reset+"5")
	for _, c := range [][2]string{
		{reset + "10", ""}, {reset + "latest", ""}, {reset + "earliest", ""}, {reset + "-3", ""},
		{reset + "20260131", "use --to 2026-01-31"},
		{reset + "+6", "t-0: offset 11 is beyond the end; using the end offset 10"},
		{reset + "1", "t-0: offset 1 is before the start; using the start offset 2"},
		{reset + "1h", "all records are older"},
		{"group reset-offsets g --from-file " + fileWith(t, "t,0,99"), "offset 99 is beyond"},
		{"topic trim t --to 2162-01-31", "is in the future"},
	} {
		r := run(t, "", strings.Fields(c[0]+" --dry-run -b "+b)...)
		if r.failure != nil || !strings.Contains(r.err, c[1]) || strings.Contains(r.err, "warning") != (c[1] != "") {
			t.Errorf("%s: %+v", c[0], r)
		}
	}
}
