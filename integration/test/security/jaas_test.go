package security

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A new cluster whose only listener needs SASL takes its users from Kafka's JAAS file, and protects
// its znodes by default, also after a restart.
func TestJAASFileAndProtectedZnodes(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		write := func(text string) string {
			file := filepath.Join(t.TempDir(), "file")
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			return file
		}
		client := write("security.protocol=SASL_PLAINTEXT\nsasl.mechanisms=PLAIN\nsasl.username=ann\nsasl.password=secret\n")
		one := harness.Prepare(t, harness.Options{}).Nodes[0]
		one.Configure(map[string]string{
			"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
			"java.security.auth.login.config": write(`KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="secret"; };
			Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="ann" password="secret"; };`),
		})
		for _, user := range []string{"before-restart", "after-restart"} {
			one.Start()
			testtool.Eventually(t, harness.StartLimit, func() error {
				if out, err := fixture.RunCLI(t, "password\n", "user", "set", user, "-b", one.Kafka, "--command-config", client); err != nil {
					return fmt.Errorf("%w: %s", err, out)
				}
				return nil
			})
			anonymous := fixture.DialZK(t, one.ZooKeeper)
			for path, want := range map[string]error{"/brokers/ids/1": nil, "/config/users/" + user: zk.ErrNoAuth} {
				if _, _, err := anonymous.Get(path); !errors.Is(err, want) {
					t.Errorf("unauthenticated read of %s: %v, want %v", path, err, want)
				}
			}
			if _, err := anonymous.Create("/config/users/new", []byte(`{"version":1,"config":{}}`), 0, zk.WorldACL(zk.PermAll)); !errors.Is(err, zk.ErrNoAuth) {
				t.Errorf("unauthenticated creation of a user: %v", err)
			}
			anonymous.Close()
			if out, _ := fixture.RunCLI(t, "", "zk", "get", "/config/users/"+user, "-z", one.ZooKeeper, "--command-config", client); !strings.Contains(out, "stored_key") {
				t.Errorf("the administrator cannot read credentials: %s", out)
			}
			one.Stop()
		}
	})
}
