package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var onCluster = kfake.ACL{Resource: kmsg.ACLResourceTypeCluster, Name: "kafka-cluster", Pattern: kmsg.ACLResourcePatternTypeLiteral, Operation: kmsg.ACLOperationAll, Allow: true}

// clientConfigFor writes a --command-config file with the user's credentials.
func clientConfigFor(t *testing.T, user string) string {
	file := filepath.Join(t.TempDir(), "client.properties")
	text := "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n" +
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="` + user + `" password="pw";`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// Planning fails if ACLs hide a topic from the user. Otherwise a broker that still has replicas of
// that topic could be reported as drained.
func TestPlansNeedAllTopics(t *testing.T) {
	addr := fakeCluster(t, kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "admin", "pw"), kfake.User("PLAIN", "ops", "pw", onCluster), kfake.SeedTopics(3, "hidden"))
	for _, args := range [][]string{{"cluster", "remove", "1", "--yes"}, {"cluster", "balance"}} {
		r := run(t, "", append(args, "-b", addr, "--command-config", clientConfigFor(t, "ops"))...)
		if r.failure == nil || !strings.Contains(r.failure.Error(), "topic hidden") || r.out != "" {
			t.Errorf("%v: %v\n%s", args, r.failure, r.out)
		}
	}
	mustRun(t, "", "cluster", "balance", "-b", addr, "--command-config", clientConfigFor(t, "admin"))
}

// An offline broker cannot list its logs, and may hold every replica of a hidden topic. Removing it
// therefore requires Describe on all topics.
func TestRemovingOfflineBrokerNeedsAllTopics(t *testing.T) {
	onTopic := func(name string, pattern kmsg.ACLResourcePatternType, allow bool) kfake.ACL {
		return kfake.ACL{Resource: kmsg.ACLResourceTypeTopic, Name: name, Pattern: pattern, Operation: kmsg.ACLOperationDescribe, Allow: allow}
	}
	const literal, prefixed = kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed
	all := onTopic("*", literal, true)
	addr := fakeCluster(t, kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "admin", "pw"),
		kfake.User("PLAIN", "all", "pw", onCluster, all),
		kfake.User("PLAIN", "some", "pw", onCluster, onTopic("pay", prefixed, true), onTopic("wages", literal, true)),
		kfake.User("PLAIN", "not-one", "pw", onCluster, all, onTopic("wages", literal, false)),
		kfake.User("PLAIN", "not-many", "pw", onCluster, all, onTopic("pay", prefixed, false)))
	for user, lacks := range map[string]string{"some": "every topic", "not-one": "topic wages", "not-many": "topics with the prefix pay"} {
		r := run(t, "", "cluster", "remove", "9", "-b", addr, "--command-config", clientConfigFor(t, user))
		if r.failure == nil || !strings.Contains(r.failure.Error(), "not authorized to describe "+lacks) || r.out != "" {
			t.Errorf("%s: %v\n%s", user, r.failure, r.out)
		}
	}
	for _, user := range []string{"all", "admin"} {
		mustRun(t, "", "cluster", "remove", "9", "-b", addr, "--command-config", clientConfigFor(t, user))
	}
}

// A broker is not reported as drained while the Raft quorum depends on its vote.
func TestRemoveWarnsAboutQuorum(t *testing.T) {
	const offline = -1
	for name, c := range map[string]struct {
		ends   []int64 // log end offsets of voters 1, 2, ...
		broker int32
		needed bool
	}{
		"the only voter":         {[]int64{5}, 1, true},
		"one of two":             {[]int64{5, 5}, 2, true},
		"another one is offline": {[]int64{5, 5, offline}, 1, true},
		"one of three":           {[]int64{5, 5, 5}, 1, false},
		"not a voter":            {[]int64{5}, 2, false},
	} {
		q := new(kmsg.DescribeQuorumResponseTopicPartition)
		for i, end := range c.ends {
			q.CurrentVoters = append(q.CurrentVoters, kmsg.DescribeQuorumResponseTopicPartitionReplicaState{ReplicaID: int32(i + 1), LogEndOffset: end})
		}
		if advice := drainedAdvice(c.broker, q); strings.Contains(advice, "is drained") == c.needed {
			t.Errorf("%s: %s", name, advice)
		}
	}
}
