package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A new cluster whose only listener needs SASL takes its users from Kafka's JAAS file, and protects its znodes by default, also after a restart.
func TestJAASFileAndProtectedZnodes(t *testing.T) {
	t.Parallel()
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
			if out, err := verb(t, "password\n", "user", "set", user, "-b", one.Kafka, "--command-config", client); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
		if out, err := verb(t, "", "zk", "get", "/brokers/ids/1", "-z", one.ZooKeeper); err != nil {
			t.Errorf("an unauthenticated client cannot read the broker's registration: %s", out)
		}
		for _, request := range []string{"get /config/users/" + user, "create /config/users/new-" + user + ` {"version":1,"config":{}}`} {
			args := strings.Fields("zk " + request + " -z " + one.ZooKeeper)
			if _, err := verb(t, "", args...); err == nil {
				t.Errorf("%s succeeded without authentication", request)
			}
			if out, err := verb(t, "", append(args, "--command-config", client)...); err != nil {
				t.Errorf("%s failed for the administrator: %s", request, out)
			}
		}
		one.Stop()
	}
}
