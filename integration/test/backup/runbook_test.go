//go:build release

package backup

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool/s3test"
)

// runbook holds the sections of the backup guide's runbook that have not been followed yet.
type runbook struct {
	t            *testing.T
	sections     map[string]string // by heading
	replacements []string          // pairs of placeholder and value
}

func readRunbook(t *testing.T) *runbook {
	_, text, _ := strings.Cut(document(t, "docs/guide/backup.md"), "\n## Runbook\n")
	text, _, _ = strings.Cut(text, "\n## ")
	r := &runbook{t: t, sections: map[string]string{}}
	for _, section := range strings.Split(text, "\n### ")[1:] {
		heading, body, _ := strings.Cut(section, "\n")
		r.sections[heading] = body
	}
	return r
}

func (r *runbook) replace(placeholder, value string) {
	r.replacements = append(r.replacements, placeholder, value)
}

// code returns the lines of a section's code blocks in one language.
func (r *runbook) code(heading, language string) (lines []string) {
	r.t.Helper()
	for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)\n```").FindAllStringSubmatch(r.sections[heading], -1) {
		lines = append(lines, strings.Split(strings.NewReplacer(r.replacements...).Replace(block[1]), "\n")...)
	}
	if len(lines) == 0 {
		r.t.Fatalf("the runbook has no %s block under %q", language, heading)
	}
	return lines
}

// follow runs a section's commands and returns their output.
func (r *runbook) follow(heading string) (output string) {
	r.t.Helper()
	for _, line := range r.code(heading, "sh") {
		must(r.t, match(line, `^barnabas .* -[ab] 127\.0\.0\.1:\d+$`)) // never contact a placeholder host
		output += r.run(line)
	}
	delete(r.sections, heading)
	return output
}

// leaderChange matches the failures that an election on a busy machine can cause.
var leaderChange = regexp.MustCompile(`is not backed up|unavailable partitions|update the cluster's metadata`)

// run requires a command to succeed, and repeats it only after a leader change.
func (r *runbook) run(line string) (out string) {
	r.t.Helper()
	eventually(r.t, func() (err error) {
		out, err = fixture.RunCLI(r.t, "", strings.Fields(line)[1:]...)
		r.t.Logf("$ %s\n%s", line, out)
		if strings.Contains(line, "cluster doctor") {
			return checkDoctor(out)
		}
		if !leaderChange.MatchString(out) {
			must(r.t, err)
		}
		return err
	})
	return out
}

// testRunbook runs the guide's commands with the default interval. It replaces only the addresses,
// the store and the time.
func testRunbook(t *testing.T, b bucket) {
	r := readRunbook(t)
	r.replace("s3://backups/production?region=eu-west-1", b.URL(b.prefix))
	r.replace("ACCESS_KEY", s3test.AccessKey)
	r.replace("SECRET_KEY", s3test.SecretKey)
	store := properties{"backup.interval.ms": "60000"}
	for _, line := range r.code("Enable backups", "properties") {
		key, value, _ := strings.Cut(line, "=")
		store[key] = value
	}
	if store["object.storage.url"] != b.URL(b.prefix) || store["object.storage.credentials"] != "" {
		t.Fatalf("the guide's settings do not select the test's store and static keys: %v", store)
	}

	live := start(t, 3)
	live.createTopic(orders)
	early := live.send([]*kgo.Record{{Topic: orders, Value: []byte("early order")}})
	for _, n := range live.Nodes {
		n.Stop()
		n.Configure(store)
		live.startNodes()
		harness.AwaitInSync(t, live.Brokers())
	}
	r.replace("kafka1:9092", live.Node(1).Kafka)
	r.follow("Enable backups")
	r.replace("2026-01-31T12:00:00Z", time.Now().UTC().Format(time.RFC3339Nano))
	live.backUp() // ends a round that may have begun before that time
	late := live.send([]*kgo.Record{{Topic: orders, Value: []byte("late order")}})
	live.backUp()
	r.follow("Restore a topic")
	live.requireRecords("orders-restored", early)

	live.run("topic delete orders")
	r.follow("Restore a deleted topic")
	live.requireRecords(orders, early, late)
	live.backUp()

	observer := b.server.Proxy(t)
	rehearsal := start(t, 1, observer.Settings(b.prefix), readOnly)
	r.replace("drill1:9092", rehearsal.Node(1).Kafka)
	fixture.WantContains(t, r.follow("Run a drill"), "early order\nlate order\n")
	rehearsal.destroy()
	if n := observer.Requests(http.MethodPut) + observer.Requests(http.MethodPost) + observer.Requests(http.MethodDelete); n > 0 {
		t.Errorf("the drill attempted %d writes", n)
	}
	last := live.produce(orders, 2)
	live.backUp()
	live.destroy()

	restored := start(t, 3, store)
	r.replace("new1:9092", restored.Node(1).Kafka)
	r.follow("Restore a cluster")
	restored.requireRecords(orders, early, late, last)
	if replicas := harness.AwaitInSync(t, restored.Brokers(), orders)[orders].Partitions[0].Replicas; len(replicas) != 3 {
		t.Errorf("the restored partition has replicas %v, want 3", replicas)
	}
	for heading := range r.sections {
		t.Errorf("the runbook's section %q is not tested", heading)
	}
}
