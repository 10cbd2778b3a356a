//go:build release

// CI leaves out tests that need SeaweedFS, Chromium or a Kerberos KDC.

package security

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// startKDC starts a KDC for EXAMPLE.COM and returns the directory with krb5.conf and the keytabs.
// See integration/rig/kerberos/Kdc.java.
func startKDC(t *testing.T, keytabs ...string) string {
	t.Helper()
	dir := testtool.Folder(t)
	kdc := testtool.Start(t, "kdc", testtool.JavaCommand(t.Context(), t, testtool.Kerby, filepath.Join("..", "..", "rig", "kerberos", "Kdc.java"), append([]string{strconv.Itoa(testtool.FreePort(t)), dir}, keytabs...)...))
	testtool.Eventually(t, harness.StartLimit, func() error {
		if said := kdc.Tail(5); !strings.Contains(said, "the KDC serves") {
			return fmt.Errorf("the KDC does not serve: %s", said)
		}
		return nil
	})
	return dir
}

// Old and new clients authenticate with Kerberos on the Kafka and ZooKeeper ports, and ACLs apply
// to their principals.
func TestKerberosClients(t *testing.T) {
	t.Parallel()
	dir := startKDC(t, "kafka.keytab=kafka/localhost", "zookeeper.keytab=zookeeper/localhost", "alice.keytab=alice", "bob.keytab=bob")
	const module = `com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab="%s/%s.keytab" principal="%s@EXAMPLE.COM";`
	c := harness.Prepare(t, harness.Options{})
	one, saslAddr := c.Nodes[0], fmt.Sprintf("localhost:%d", testtool.FreePort(t))
	one.Configure(map[string]string{
		"listeners": one.Property("listeners") + ",SASL_PLAINTEXT://" + saslAddr, "advertised.listeners": one.Property("advertised.listeners") + ",SASL_PLAINTEXT://" + saslAddr,
		"sasl.enabled.mechanisms": "GSSAPI", "sasl.kerberos.service.name": "kafka",
		"listener.name.sasl_plaintext.gssapi.sasl.jaas.config": fmt.Sprintf(module, dir, "kafka", "kafka/localhost"),
		"zookeeper.sasl.jaas.config":                           fmt.Sprintf(module, dir, "zookeeper", "zookeeper/localhost"),
		"authorizer.class.name":                                "kafka.security.auth.SimpleAclAuthorizer", "allow.everyone.if.no.acl.found": "true", "super.users": "User:ANONYMOUS",
	})
	one.Start()
	c.AwaitServing()
	harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
	harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.AclCommand", "", "--bootstrap-server", c.Bootstrap(), "--add", "--allow-principal", "User:alice", "--operation", "All", "--topic", "t")

	write := func(name, text string) string {
		name = filepath.Join(dir, name)
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	settings := write("client.properties", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI\nsasl.kerberos.service.name=kafka\n")
	java := func(who string, tool testtool.Tool, input, class string, args ...string) string {
		t.Helper()
		jaas := write(who+".jaas", fmt.Sprintf("KafkaClient { %[1]s };\nClient { %[1]s };\n", fmt.Sprintf(module, dir, who, who)))
		cmd := testtool.JavaCommand(t.Context(), t, tool, class, args...)
		cmd.Stdin, cmd.Env = strings.NewReader(input), append(os.Environ(), "JDK_JAVA_OPTIONS=-Djava.security.krb5.conf="+dir+"/krb5.conf -Djava.security.auth.login.config="+jaas+
			" --add-exports=java.security.jgss/sun.security.krb5=ALL-UNNAMED") // the 0.9 client uses it to find the default realm
		out, _ := cmd.CombinedOutput()
		return string(out)
	}
	var want []string
	for _, tool := range []testtool.Tool{testtool.Kafka090, testtool.Kafka0102, testtool.Kafka111, testtool.Kafka44} {
		class, server, config := "kafka.tools.ConsoleProducer", "--broker-list", "--producer.config"
		if tool == testtool.Kafka44 {
			class, server, config = "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", "--command-config"
		}
		want = append(want, string(tool))
		if out := java("alice", tool, string(tool)+"\n", class, server, saslAddr, "--topic", "t", config, settings); strings.Contains(out, "Exception") {
			t.Errorf("%s: %s", tool, out)
		}
	}
	fixture.WantLines(t, "a consumer", harness.Kcat(t, "", "-b", c.Bootstrap(), "-C", "-t", "t", "-e", "-q"), want)
	list := func(who string) string {
		return java(who, testtool.Kafka44, "", "org.apache.kafka.tools.TopicCommand", "--bootstrap-server", saslAddr, "--list", "--command-config", settings)
	}
	if out := list("bob"); strings.Contains("\n"+out, "\nt\n") || strings.Contains(out, "Exception") {
		t.Errorf("bob sees alice's topic or cannot authenticate: %s", out)
	}

	shell := func(who string, tool testtool.Tool, commands string) string {
		return java(who, tool, commands+"\nquit\n", "org.apache.zookeeper.ZooKeeperMain", "-server", strings.Replace(one.ZooKeeper, "127.0.0.1", "localhost", 1))
	}
	for _, tool := range []testtool.Tool{testtool.Kafka082, testtool.ZooKeeper395} { // the shells of 3.4.6 and 3.9.5
		node := "/" + string(tool)
		if out := shell("alice", tool, "create "+node+" hidden sasl:alice@EXAMPLE.COM:cdrwa\nget "+node); !strings.Contains(out, "hidden\n") {
			t.Errorf("the shell of %s: %s", tool, out)
		}
		if out := shell("bob", tool, "get "+node); strings.Contains(out, "hidden") {
			t.Errorf("bob can read alice's znode: %s", out)
		}
	}

	run := func(program string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Env = append(os.Environ(), "KRB5_CONFIG="+dir+"/krb5.conf", "KRB5_CLIENT_KTNAME="+dir+"/alice.keytab", "KRB5CCNAME=FILE:"+dir+"/tickets")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v %s", program, err, out)
		}
		return string(out)
	}
	topics := func(config string) { // by franz-go
		t.Helper()
		if out := run(harness.Binary(t, false), "topic", "list", "-b", saslAddr, "--command-config", config); !strings.Contains(out, "\nt ") {
			t.Errorf("barnabas topic list: %s", out)
		}
	}
	topics(write("own.properties", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI\nsasl.kerberos.service.name=kafka\nsasl.jaas.config="+fmt.Sprintf(module, dir, "alice", "alice")))
	t.Run("librdkafka", func(t *testing.T) {
		testtool.Need(t, testtool.Gssapi)
		fixture.WantLines(t, "librdkafka", run(testtool.Need(t, testtool.Kcat), "-b", saslAddr, "-C", "-t", "t", "-e", "-q", "-X", "security.protocol=sasl_plaintext", "-X", "sasl.mechanism=GSSAPI",
			"-X", "sasl.kerberos.kinit.cmd=true"), want)
		topics(settings) // uses the ticket cache that kcat filled
	})

	other := keytab.New() // a key that cannot decrypt the KDC's tickets
	if err := other.AddEntry("kafka/localhost", "EXAMPLE.COM", "other", time.Now(), 1, etypeID.AES256_CTS_HMAC_SHA1_96); err != nil {
		t.Fatal(err)
	}
	data, err := other.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	write("kafka.keytab", string(data))
	if out := list("alice"); !strings.Contains(out, "SaslAuthenticationException") || one.Logged("authentication with GSSAPI failed", "invalid Kerberos ticket") == 0 {
		t.Errorf("with a ticket for another key: %s\n%s", out, one.Log(20))
	}
}
