//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package security

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Old and new clients authenticate with PLAIN, and with SCRAM credentials created by kafka-configs.
// A wrong password gives an authentication error.
func TestSASLClients(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := harness.Prepare(t, harness.Options{})
	one, saslAddr := c.Nodes[0], fmt.Sprintf("127.0.0.1:%d", testtool.FreePort(t))
	one.Configure(map[string]string{
		"listeners":               one.Property("listeners") + ",SASL_PLAINTEXT://" + saslAddr,
		"advertised.listeners":    one.Property("advertised.listeners") + ",SASL_PLAINTEXT://" + saslAddr,
		"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="in wonderland";`,
	})
	one.Start()
	c.AwaitServing()
	harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
	for _, set := range []string{"SCRAM-SHA-256=[iterations=8192,password=in wonderland]", "SCRAM-SHA-512=[password=in wonderland]"} {
		harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.ConfigCommand", "", "--bootstrap-server", c.Bootstrap(), "--alter", "--entity-type", "users",
			"--entity-name", "alice", "--add-config", set)
	}
	settings := func(mechanism, password string) string {
		module := "org.apache.kafka.common.security.plain.PlainLoginModule"
		if mechanism != "PLAIN" {
			module = "org.apache.kafka.common.security.scram.ScramLoginModule"
		}
		name := filepath.Join(dir, mechanism+password[:2])
		text := strings.Join([]string{"security.protocol=SASL_PLAINTEXT", "sasl.mechanism=" + mechanism, "auto.offset.reset=earliest",
			fmt.Sprintf(`sasl.jaas.config=%s required username="alice" password="%s";`, module, password)}, "\n")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	var want []string
	write := func(tool testtool.Tool, mechanism string) {
		t.Helper()
		line := fmt.Sprintf("%s by %s", tool, mechanism)
		want = append(want, line)
		class, server, config := "kafka.tools.ConsoleProducer", "--broker-list", "--producer.config"
		if tool == testtool.Kafka44 {
			class, server, config = "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", "--command-config"
		}
		harness.Tool(t, tool, class, line+"\n", server, saslAddr, "--topic", "t", config, settings(mechanism, "in wonderland"))
	}
	write(testtool.Kafka0102, "PLAIN") // its SCRAM needs Java 8
	write(testtool.Kafka111, "PLAIN")
	write(testtool.Kafka111, "SCRAM-SHA-256")
	write(testtool.Kafka111, "SCRAM-SHA-512")
	write(testtool.Kafka44, "PLAIN")
	write(testtool.Kafka44, "SCRAM-SHA-256")
	write(testtool.Kafka44, "SCRAM-SHA-512")
	rdkafka := func(mechanism, password string) []string {
		return []string{"-b", saslAddr, "-X", "security.protocol=sasl_plaintext", "-X", "sasl.mechanism=" + mechanism, "-X", "sasl.username=alice", "-X", "sasl.password=" + password}
	}
	for _, m := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
		fixture.WantLines(t, "librdkafka by "+m, harness.Kcat(t, "", append(rdkafka(m, "in wonderland"), "-C", "-t", "t", "-e", "-q")...), want)
		out, err := harness.TryTool(t, testtool.Kafka44, "org.apache.kafka.tools.TopicCommand", "", "--bootstrap-server", saslAddr, "--list", "--command-config", settings(m, "wrong"))
		if err == nil || !strings.Contains(err.Error()+out, "SaslAuthenticationException") {
			t.Errorf("%s with a wrong password: %v %s", m, err, out)
		}
	}
	if out, err := exec.CommandContext(t.Context(), harness.Binary(t, false), "user", "list", "-b", saslAddr, "--command-config", settings("PLAIN", "in wonderland")).CombinedOutput(); err != nil ||
		!strings.Contains(string(out), "alice  SCRAM-SHA-256, SCRAM-SHA-512") {
		t.Errorf("barnabas user list: %v\n%s", err, out)
	}
	for _, m := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
		out, err := exec.CommandContext(t.Context(), harness.Binary(t, false), "topic", "list", "-b", saslAddr, "--command-config", settings(m, "in wonderland")).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "t ") {
			t.Errorf("barnabas topic list by %s: %v\n%s", m, err, out)
		}
	}
	if one.Logged("authentication with", "failed") == 0 || one.Logged("wonderland") > 0 {
		t.Errorf("the log has no refusal, or a password: %s", one.Log(20))
	}
}
