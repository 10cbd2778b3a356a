//go:build release || compat

// CI leaves out tests that run broker processes in real time.

package clients

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The tests in javaclient_*.go compare barnabas with Apache Kafka 4.4 through Kafka's Java client.
//
// The program in java/ prints one outcome per step. testdata/kafka44.txt records Kafka's outcomes, and testdata/differences.txt
// the steps where barnabas deliberately differs. After changing a step, record again:
//
//	BARNABAS_UPDATE=1 go test -tags compat -run TestRecordingMatchesKafka ./integration/test/clients

const (
	recording = "testdata/kafka44.txt"
	// absent is the outcome of a step that did not run, such as one for a configuration key that the broker lacks.
	absent = "absent"
)

func TestJavaClientMatchesKafka(t *testing.T) {
	want := parse(t, readFile(t, recording))
	for step, outcome := range parse(t, readFile(t, "testdata/differences.txt")) {
		if outcome == cmp.Or(want[step], absent) {
			t.Errorf("%s is listed as a difference, but Kafka has the same outcome", step)
		}
		want[step] = outcome
	}
	compareOutcomes(t, parse(t, runScenario(t, false)), want)
}

// startBroker starts one broker with an authorizer, and returns the address of its SASL listener.
func startBroker(t *testing.T, kafka bool) string {
	t.Helper()
	properties := map[string]string{
		"sasl.enabled.mechanisms":                             "PLAIN",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret" user_guest="secret";`,

		"authorizer.class.name":            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                      "User:ANONYMOUS;User:admin",
		"listener.security.protocol.map":   "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"delegation.token.secret.key":      "secret key for delegation tokens",
		"auto.create.topics.enable":        "false",
		"compression.gzip.level":           "4",
		"group.initial.rebalance.delay.ms": "0",
		"log.retention.hours":              "1000000", // records have fixed timestamps in 1970
		"offsets.topic.num.partitions":     "1",
		"offsets.topic.replication.factor": "1",
	}
	c := harness.Prepare(t, harness.Options{Kafka44: kafka, Properties: properties})
	node, addr := c.Nodes[0], fmt.Sprintf("127.0.0.1:%d", testtool.FreePort(t))
	config := regexp.MustCompile(`(?m)^(advertised\.)?listeners=.*`).ReplaceAllString(readFile(t, node.Config), "$0,SASL_PLAINTEXT://"+addr)
	if err := os.WriteFile(node.Config, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	node.Start()
	c.AwaitServing()
	return addr
}

// runScenario compiles the Java program, runs it against a new broker and returns its output.
func runScenario(t *testing.T, kafka bool) string {
	t.Helper()
	classes := t.TempDir()
	java := func(class string, args ...string) string {
		cmd := testtool.JavaCommand(t.Context(), t, testtool.Kafka44, class, args...)
		cmd.Args[slices.Index(cmd.Args, "-cp")+1] += string(os.PathListSeparator) + classes
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s\n%s", class, err, out[max(0, len(out)-2000):], stderr.String()[max(0, stderr.Len()-4000):])
		}
		return string(out)
	}
	java("com.sun.tools.javac.Main", "-proc:none", "-nowarn", "-d", classes, "-sourcepath", "java", filepath.Join("java", "Scenario.java"))
	telemetrySeconds := "90"
	if kafka {
		telemetrySeconds = "1" // without a plug-in it never offers a subscription
	}
	return java("Scenario", startBroker(t, kafka), telemetrySeconds)
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// parse reads "step TAB outcome" lines, skipping empty lines and comments.
func parse(t *testing.T, text string) map[string]string {
	t.Helper()
	outcomes := map[string]string{}
	for line := range strings.SplitSeq(text, "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		step, outcome, ok := strings.Cut(line, "\t")
		if !ok || outcomes[step] != "" {
			t.Fatalf("malformed line or duplicate step: %q", line)
		}
		outcomes[step] = outcome
	}
	return outcomes
}

func compareOutcomes(t *testing.T, got, want map[string]string) {
	t.Helper()
	if missed := got["methods not called"]; missed != "[]" {
		t.Errorf("public methods without a step: %s", missed)
	}
	steps := maps.Clone(want)
	maps.Copy(steps, got)
	for _, step := range slices.Sorted(maps.Keys(steps)) {
		if got, want := cmp.Or(got[step], absent), cmp.Or(want[step], absent); got != want {
			t.Errorf("%s\n got %s\nwant %s", step, got, want)
		}
	}
}
