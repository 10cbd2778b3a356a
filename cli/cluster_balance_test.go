package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Who may change the cluster, and may not see all topics, is not told that a broker with replicas of those is not needed any more.
func TestPlansNeedAllTopics(t *testing.T) {
	onCluster := kfake.ACL{Resource: kmsg.ACLResourceTypeCluster, Name: "kafka-cluster", Pattern: kmsg.ACLResourcePatternTypeLiteral, Operation: kmsg.ACLOperationAll, Allow: true}
	addr := fake(t, kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "admin", "pw"), kfake.User("PLAIN", "ops", "pw", onCluster), kfake.SeedTopics(3, "hidden"))
	as := func(user string) string {
		file := filepath.Join(t.TempDir(), "client.properties")
		text := "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n" +
			`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="` + user + `" password="pw";`
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	for _, verb := range [][]string{{"cluster", "remove", "1", "--yes"}, {"cluster", "balance"}} {
		r := run(t, "", append(verb, "-b", addr, "--command-config", as("ops"))...)
		if r.failure == nil || !strings.Contains(r.failure.Error(), "topic hidden") || r.out != "" {
			t.Errorf("%v: %v\n%s", verb, r.failure, r.out)
		}
	}
	ok(t, "", "cluster", "balance", "-b", addr, "--command-config", as("admin"))
}
