package devcluster

import "testing"

// Keys are validated as a node does it: ZooKeeper's camel-case keys are accepted, and a per-node key
// is rejected in any case.
func TestKeysWithCapitals(t *testing.T) {
	if err := CheckSettings([]string{"zookeeper.enforceQuota=true", "zookeeper.skipACL=yes"}); err != nil {
		t.Error(err)
	}
	if CheckSettings([]string{"Node.ID=7"}) == nil {
		t.Error("a node.id for all nodes was accepted")
	}
}

// Variables meant for a Kafka on the same host must not override the nodes' ports and directories.
func TestKafkaVariablesAreNotInherited(t *testing.T) {
	if got := environment([]string{"KAFKA_LOG_DIRS=/data", "HOME=/home/a"}, nil); len(got) != 1 || got[0] != "HOME=/home/a" {
		t.Error(got)
	}
}
