package operations

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/releases"
)

// These tests compare the interfaces of this build with those of the last release.

func releasedBuild(t *testing.T) (barnabas, replay string) {
	t.Helper()
	return harness.OfCommit(t, releases.Last().Commit)
}

func outputOf(t *testing.T, program string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = testtool.Root(t), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, &stderr)
	}
	return string(out)
}

// stillOffered reports what only the release has. The samples prove that its list was read
// correctly.
func stillOffered(released, current []string, samples ...string) error {
	for _, sample := range samples {
		if !slices.Contains(released, sample) {
			return fmt.Errorf("%q is not among the %d items found in the release", sample, len(released))
		}
	}
	gone := slices.DeleteFunc(slices.Sorted(slices.Values(released)), func(item string) bool { return slices.Contains(current, item) })
	if len(gone) > 0 {
		return fmt.Errorf("the release has these, and this build does not:\n%s", strings.Join(slices.Compact(gone), "\n"))
	}
	return nil
}

// commandLineOf lists subcommands, aliases and flags, by the binary's shell completion and help.
func commandLineOf(t *testing.T, binary string, path ...string) (items []string) {
	add := func(word string) { items = append(items, strings.Join(append(slices.Clone(path), word), " ")) }
	for line := range strings.Lines(outputOf(t, binary, slices.Concat([]string{"__complete", "help"}, path, []string{""})...)) {
		if name, _, ok := strings.Cut(line, "\t"); ok {
			add(name)
			items = append(items, commandLineOf(t, binary, append(slices.Clone(path), name)...)...)
		}
	}
	help := outputOf(t, binary, append([]string{"help"}, path...)...)
	for _, flag := range regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w.-]+)`).FindAllStringSubmatch(help, -1) {
		if add(flag[2]); flag[1] != "" {
			add(flag[1] + " is " + flag[2])
		}
	}
	if aliases := regexp.MustCompile(`Aliases:\n  (.*)`).FindStringSubmatch(help); aliases != nil {
		for alias := range strings.SplitSeq(aliases[1], ", ") {
			add("alias " + alias)
		}
	}
	return items
}

func TestReleasedSubcommandsFlagsAndKeysRemain(t *testing.T) {
	t.Parallel()
	released, _ := releasedBuild(t)
	list := func(binary string) []string {
		items := commandLineOf(t, binary)
		for _, key := range regexp.MustCompile(`(?m)^(\S+) +(BARNABAS_\w+)`).FindAllStringSubmatch(outputOf(t, binary, "server", "--list-keys"), -1) {
			items = append(items, key[1:]...)
		}
		return items
	}
	if err := stillOffered(list(released), list(harness.Binary(t, false)),
		"cluster doctor", "topic create -p is --partitions", "topic list alias ls", "log.dirs", "BARNABAS_LOG_DIRS"); err != nil {
		t.Error(err)
	}
}

// declaredIn lists the matches of a pattern in the product's source, at a commit or, for
// "--untracked", in the working tree.
func declaredIn(t *testing.T, where, pattern string) []string {
	out := outputOf(t, "git", "grep", "-ohE", "-e", pattern, where, "--", "*.go", ":!*_test.go", ":!integration", ":!bench", ":!tools")
	return strings.Split(strings.TrimSpace(strings.ReplaceAll(out, `"`, "")), "\n")
}

// A running node shows some metrics and fields only after a fault, so the names are also compared
// in the source.
func TestReleasedMetricNamesAndJSONFieldsRemain(t *testing.T) {
	t.Parallel()
	harness.NeedCommit(t, releases.Last().Commit)
	const names = `"(barnabas|kafka)_[a-z_]+"|json:"[A-Za-z_]+`
	if err := stillOffered(declaredIn(t, releases.Last().Commit, names), declaredIn(t, "--untracked", names), "barnabas_raft_term", "json:mood"); err != nil {
		t.Error(err)
	}
}

func TestReleasedRoutesMetricsAndProtocolVersionsRemain(t *testing.T) {
	t.Parallel()
	released, _ := releasedBuild(t)
	routes := append(declaredIn(t, releases.Last().Commit, `"(GET|POST) /[^"]*"`), "GET /metrics?partitions=true")
	for _, form := range declaredIn(t, releases.Last().Commit, `change\{name: "[a-z-]+"`) {
		routes = append(routes, "GET /change/"+strings.TrimPrefix(form, "change{name: ")+"?topic=t&group=g")
	}
	start := func(binary string) *harness.Node {
		c := harness.Prepare(t, harness.Options{})
		c.Node(1).Use(binary)
		c.Node(1).Start()
		c.AwaitServing()
		harness.CreateTopic(t, c.Brokers(), "t", fixture.Partitions, 1, nil)
		fixture.Fill(t, c.Brokers(), "t", 0, 1)
		outputOf(t, released, "consume", "-b", c.Bootstrap(), "-t", "t", "--group", "g", "--from-beginning", "--count", "1") // the released client, at both
		return c.Node(1)
	}
	was, current := servedBy(t, start(released), routes), start(harness.Binary(t, false))
	testtool.Eventually(t, time.Minute, func() error {
		return stillOffered(was, servedBy(t, current, routes),
			"GET /topics/{topic}: 200", "POST /v1/cluster/token: field token", "GET /metrics: kafka_topic_partitions{topic}", "Fetch v0")
	})
}

// servedBy lists a node's routes with their status and JSON fields, its metrics with types and
// labels, and its Kafka API versions.
func servedBy(t *testing.T, n *harness.Node, routes []string) (items []string) {
	example := strings.NewReplacer("{$}", "", "{topic}", "t", "{group}", "g", "{partition}", "0", "{offset}", "0", "{name}", "ruok", "/profile", "/profile?seconds=1")
	metric, labelValue := regexp.MustCompile(`(?m)^# TYPE (barnabas|kafka)_.*|^(barnabas|kafka)_\w+(\{.*\})?`), regexp.MustCompile(`="[^"]*"`)
	for _, route := range routes {
		method, path, _ := strings.Cut(route, " ")
		req, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Admin+example.Replace(path), nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if resp.Body.Close(); err != nil {
			t.Fatal(err)
		}
		if resp.StatusCode == http.StatusNotFound {
			continue
		}
		items = append(items, fmt.Sprintf("%s: %d", route, resp.StatusCode))
		var fields map[string]any
		_ = json.Unmarshal(body, &fields) // most are not JSON
		for field := range fields {
			items = append(items, route+": field "+field)
		}
		for _, series := range metric.FindAllString(string(body), -1) {
			items = append(items, route+": "+labelValue.ReplaceAllString(series, ""))
		}
	}
	versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(t.Context(), harness.Client(t, []string{n.Kafka}))
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range versions.ApiKeys {
		for v := k.MinVersion; v <= k.MaxVersion; v++ {
			items = append(items, fmt.Sprintf("%s v%d", kmsg.NameForKey(k.ApiKey), v))
		}
	}
	return items
}
