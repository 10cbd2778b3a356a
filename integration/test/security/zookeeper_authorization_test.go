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

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const kazooLogin = `
import queue, sys
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
def client(**more):
    c = KazooClient(hosts=sys.argv[1], **more)
    c.start(timeout=30)
    return c
def sasl(password): return {'sasl_options': {'mechanism': 'DIGEST-MD5', 'username': 'admin', 'password': password}}
def refused(f, *args):
    try: f(*args)
    except NoAuthError: return
    assert False, args
nobody = client(auth_data=[('digest', 'admin:secret')]) # digest credentials are not verified
assert 'orders' not in nobody.get_children('/brokers/topics')
for path in ['/config/users/alice', '/kafka-acl/Topic/orders', '/brokers/topics/orders']:
    refused(nobody.get, path)
    refused(nobody.set, path, b'{}')
refused(nobody.create, '/admin/delete_topics/orders')
admin = client(**sasl('secret'))
assert b'stored_key' in admin.get('/config/users/alice')[0]
assert admin.get_children('/brokers/topics') == ['orders']
wrong, states = KazooClient(hosts=sys.argv[1], **sasl('wrong')), queue.Queue()
wrong._session_callback = states.put # kazoo is CLOSED a moment later, and a request then fails with another error
wrong.start_async()
while (state := states.get(timeout=60)) != 'AUTH_FAILED':
    assert state != 'CLOSED'
nobody.stop(); admin.stop()
print('fine')
`

// With an authorizer, host-based ACLs admit an unmodified 0.8.2 consumer to its own group only, and
// deleting them evicts it. kazoo, Kafka 1.1 tools and the ZooKeeper 3.9 shell must authenticate to
// read protected znodes.
func TestZooKeeperPortAuthorization(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := harness.Prepare(t, harness.Options{})
	one, saslAddr := c.Nodes[0], fmt.Sprintf("127.0.0.1:%d", testtool.FreePort(t))
	one.Configure(map[string]string{
		"listeners":               one.Property("listeners") + ",SASL_PLAINTEXT://" + saslAddr,
		"advertised.listeners":    one.Property("advertised.listeners") + ",SASL_PLAINTEXT://" + saslAddr,
		"sasl.enabled.mechanisms": "PLAIN",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret";`,
		"zookeeper.sasl.jaas.config":                          `org.apache.zookeeper.server.auth.DigestLoginModule required user_admin="secret";`,
		"authorizer.class.name":                               "kafka.security.auth.SimpleAclAuthorizer",
		"super.users":                                         "User:admin",
	})
	one.Start()
	c.AwaitServing()
	write := func(name, text string) string {
		name = filepath.Join(dir, name)
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	client := harness.Client(t, []string{saslAddr}, kgo.SASL(plain.Auth{User: "admin", Pass: "secret"}.AsMechanism()))
	admin := kadm.NewClient(client)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(admin.CreateTopic(t.Context(), 1, 1, nil, "orders"))
	must(admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "x"}}))
	produce := func(text string) {
		t.Helper()
		must(client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte(text)}).First())
	}
	produce("first")
	produce("second")

	if out, err := exec.CommandContext(t.Context(), testtool.Need(t, testtool.Python), "-c", kazooLogin, one.ZooKeeper).CombinedOutput(); err != nil || !strings.Contains(string(out), "fine") {
		t.Errorf("kazoo: %v\n%s", err, out)
	}

	readACLs := kadm.NewACLs().Allow("User:ANONYMOUS").AllowHosts("127.0.0.1").Topics("orders").Groups("readers").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
	must(admin.CreateACLs(t.Context(), readACLs))
	java := func(tool testtool.Tool, input string, options, class string, args ...string) string {
		cmd := testtool.JavaCommand(t.Context(), t, tool, class, args...)
		cmd.Stdin, cmd.Env = strings.NewReader(input), append(os.Environ(), "JDK_JAVA_OPTIONS="+options)
		out, _ := cmd.CombinedOutput()
		return string(out)
	}
	consume := func(group string, what ...string) string {
		file := write(group, "group.id="+group+"\nconsumer.timeout.ms=300000\n")
		return java(testtool.Kafka082, "", "", "kafka.tools.ConsoleConsumer", append([]string{"--zookeeper", one.ZooKeeper, "--consumer.config", file, "--from-beginning", "--max-messages", "2"}, what...)...)
	}
	if out := consume("readers", "--whitelist", ".*"); !strings.Contains(out, "first\nsecond\n") {
		t.Errorf("authorized 0.8.2 consumer: %s", out)
	}
	if out := consume("others", "--topic", "orders"); !strings.Contains(out, "NoAuth") {
		t.Errorf("a consumer of 0.8.2 in a group that it may not read: %s", out)
	}

	member := consumers.HighLevel("0.8.2.2", testtool.Kafka082).Start(t, fixture.Target{ZooKeeper: one.ZooKeeper}, "readers", "orders", "m")
	produce("third")
	logged := func(what ...string) {
		t.Helper()
		testtool.Eventually(t, harness.StartLimit, func() error {
			if one.Logged(what...) == 0 {
				return fmt.Errorf("the log does not say %q: %s", what, one.Log(20))
			}
			return nil
		})
	}
	testtool.Eventually(t, harness.StartLimit, func() error {
		if records, others := member.Received(t); len(records) == 0 {
			return fmt.Errorf("the member has no record: %q", others)
		}
		return nil
	})
	must(admin.DeleteACLs(t.Context(), readACLs))
	logged("a client that is no longer authorized", "/consumers/readers/", "User:ANONYMOUS")
	logged("not authorized", "op=create", "/consumers/readers/ids/")

	jaas := write("jaas", `Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="admin" password="secret"; };`)
	login := "-Djava.security.auth.login.config=" + jaas
	if out := java(testtool.ZooKeeper395, "get /config/users/alice\nquit\n", login+" -Dzookeeper.fips-mode=false", "org.apache.zookeeper.ZooKeeperMain", "-server", one.ZooKeeper); !strings.Contains(out, "stored_key") {
		t.Errorf("the shell of 3.9.5 after a login: %s", out)
	}
	acls := func(options string, args ...string) string {
		return java(testtool.Kafka111, "", options, "kafka.admin.AclCommand", append([]string{"--authorizer-properties", "zookeeper.connect=" + one.ZooKeeper}, args...)...)
	}
	if out := acls(login, "--add", "--allow-principal", "User:bob", "--producer", "--topic", "orders"); !strings.Contains(out, "Current ACLs") {
		t.Errorf("kafka-acls of 1.1.1 after a login: %s", out)
	}
	if out := acls("-Da=b", "--list"); !strings.Contains(out, "NoAuth") || strings.Contains(out, "User:bob") {
		t.Errorf("kafka-acls of 1.1.1 without a login: %s", out)
	}
	logged("alter ACLs", "port=zookeeper", "principal=User:admin", "Topic:orders")
	if one.Logged("secret") > 0 {
		t.Errorf("a password is in the log")
	}
}
