package zookeeper

import (
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Version 0.6.0 ends the digest with whether a Kafka-protocol member asks for range.
func TestStoredRangeRequestDoesNotChangeTheAssignor(t *testing.T) {
	for stored, want := range map[string]bool{"digesttrue": false, "digest follows=false": false, "digest follows=true": true} {
		if got := followedKafka(&state.ZooKeeperGroup{Coordinated: true, KafkaSide: stored}); got != want {
			t.Errorf("%q: %v", stored, got)
		}
	}
}
