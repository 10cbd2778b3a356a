//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package security

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Java clients are denied until an ACL allows them, and again after its removal. This holds for
// ACLs written through the Kafka port and the ZooKeeper port. Other users gain no access.
func TestAccessControlLists(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := harness.Prepare(t, harness.Options{})
	one, saslAddr := c.Nodes[0], fmt.Sprintf("127.0.0.1:%d", testtool.FreePort(t))
	one.Configure(map[string]string{
		"listeners":               one.Property("listeners") + ",SASL_PLAINTEXT://" + saslAddr,
		"advertised.listeners":    one.Property("advertised.listeners") + ",SASL_PLAINTEXT://" + saslAddr,
		"sasl.enabled.mechanisms": "PLAIN",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="a" user_bob="b";`,
		"authorizer.class.name":                               "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                                         "User:ANONYMOUS", // the test administers through the plaintext listener
	})
	one.Start()
	c.AwaitServing()
	harness.CreateTopic(t, c.Brokers(), "orders", 1, 1, nil)
	as := func(user string) string {
		name := filepath.Join(dir, user)
		text := fmt.Sprintf("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nauto.offset.reset=earliest\n"+
			"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\";\n", user, user[:1])
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	client := func(class, input string, args ...string) string { // the tools exit 0 when denied, so check the output
		cmd := testtool.JavaCommand(t.Context(), t, testtool.Kafka44, class, args...)
		cmd.Stdin = strings.NewReader(input)
		out, _ := cmd.CombinedOutput()
		return string(out)
	}
	write := func(user string) string {
		return client("org.apache.kafka.tools.ConsoleProducer", "by "+user+"\n", "--bootstrap-server", saslAddr, "--topic", "orders", "--request-timeout-ms", "60000", "--command-config", as(user))
	}
	read := func(user string) string {
		return client("org.apache.kafka.tools.consumer.ConsoleConsumer", "", "--bootstrap-server", saslAddr, "--topic", "orders", "--group", "readers",
			"--max-messages", "1", "--timeout-ms", "600000", "--command-config", as(user))
	}
	check := func(what, got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s\nwant %s", what, got, want)
		}
	}
	const forbidden = "AuthorizationException"
	check("alice writes without an ACL", write("alice"), forbidden)
	check("alice reads without an ACL", read("alice"), forbidden)
	acls := func(args ...string) string {
		return harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.AclCommand", "", append([]string{"--bootstrap-server", c.Bootstrap()}, args...)...)
	}
	old := func(args ...string) string {
		return harness.Tool(t, testtool.Kafka111, "kafka.admin.AclCommand", "", append([]string{"--authorizer-properties", "zookeeper.connect=" + one.ZooKeeper}, args...)...)
	}
	acls("--add", "--allow-principal", "User:alice", "--producer", "--topic", "ord", "--resource-pattern-type", "prefixed")
	old("--add", "--allow-principal", "User:alice", "--consumer", "--topic", "orders", "--group", "readers")
	if got := write("alice"); strings.Contains(got, forbidden) {
		t.Errorf("alice has the ACL, but producing failed: %s", got)
	}
	check("alice reads", read("alice"), "by alice")
	check("bob writes", write("bob"), forbidden)
	check("bob reads", read("bob"), forbidden)
	check("ACLs listed through the Kafka port", acls("--list", "--topic", "orders"), "User:alice")
	acls("--remove", "--force", "--allow-principal", "User:alice", "--consumer", "--topic", "orders", "--group", "readers")
	if got := old("--list", "--topic", "orders"); strings.Contains(got, "alice") {
		t.Errorf("the ZooKeeper port still lists the removed ACL: %s", got)
	}
	check("alice reads after the ACL is removed", read("alice"), forbidden)
	for _, line := range [][]string{{"not authorized", "User:alice", "orders"}, {"alter ACLs", "User:ANONYMOUS", "port=kafka"}, {"alter ACLs", "port=zookeeper", "Group:readers"}} {
		if one.Logged(line...) == 0 {
			t.Errorf("the log does not say %q: %s", line, one.Log(20))
		}
	}
}
