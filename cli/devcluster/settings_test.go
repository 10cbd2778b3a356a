package devcluster

import "testing"

// Keys are taken as a node takes them: ZooKeeper's own have capitals.
func TestKeysWithCapitals(t *testing.T) {
	if err := CheckSettings([]string{"zookeeper.enforceQuota=true", "zookeeper.skipACL=yes"}); err != nil {
		t.Error(err)
	}
	if CheckSettings([]string{"Node.ID=7"}) == nil {
		t.Error("all nodes may get one id")
	}
}
