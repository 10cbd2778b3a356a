package security

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// The ZooKeeper port admits a super user's SCRAM password from the CLI. Everybody else stays anonymous, and is warned.
func TestSuperUsersReachTheZooKeeperPortWithSCRAM(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		client := func(mechanism, user, password string) string {
			file := filepath.Join(t.TempDir(), "client.properties")
			text := fmt.Sprintf("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=%s\nsasl.username=%s\nsasl.password=%s\n", mechanism, user, password)
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			return file
		}
		must := func(input string, args ...string) {
			t.Helper()
			if out, err := fixture.RunCLI(t, input, args...); err != nil {
				t.Fatal(args, err, out)
			}
		}
		c := harness.Prepare(t, harness.Options{Joined: true})
		one := c.Nodes[0]
		one.Configure(map[string]string{
			"listeners": "SASL_PLAINTEXT://" + one.Kafka, "advertised.listeners": "SASL_PLAINTEXT://" + one.Kafka, "sasl.enabled.mechanisms": "SCRAM-SHA-512",
			"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin",
		})
		one.Start()
		admin := client("SCRAM-SHA-512", "admin", "a")
		must("a\n", "cluster", "init", "--user", "admin", "-a", one.Admin)
		must("b\n", "user", "set", "bob", "-b", one.Kafka, "--command-config", admin)
		must("", "topic", "create", "orders", "-b", one.Kafka, "--command-config", admin)
		must("", "acl", "allow", "User:bob", "describe", "topic", "orders", "-b", one.Kafka, "--command-config", admin)
		for name, file := range map[string]string{
			"admin":                admin,
			"a wrong password":     client("SCRAM-SHA-512", "admin", "b"),
			"a disabled mechanism": client("SCRAM-SHA-256", "admin", "a"),
			"PLAIN":                client("PLAIN", "admin", "a"),
			"an ordinary user":     client("SCRAM-SHA-512", "bob", "b"),
		} {
			out, err := fixture.RunCLI(t, "", "zk", "ls", "/brokers/topics", "-z", one.ZooKeeper, "--command-config", file)
			if err != nil {
				t.Fatal(name, err, out)
			}
			if isAdmin := file == admin; strings.Contains(out, "orders") != isAdmin || strings.Contains(out, "has not authenticated") == isAdmin {
				t.Errorf("%s: %s", name, out)
			}
		}
	})
}
