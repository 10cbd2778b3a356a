// Package groups tests classic, KIP-848, streams, share and ZooKeeper-based groups and their
// offsets on clusters.
//
// An "old" consumer is the high-level consumer of Kafka 0.8 to 1.1, or a port of it. It registers
// under /consumers/GROUP/ids and claims a partition by creating an owner znode. A gate is a
// coordinator rule that delays ("holds") or rejects such a consumer's request to make its rebalance
// safe; see docs/dev/design/zookeeper-groups.md. The settle window is the coordinator's wait for more
// membership changes before it publishes a generation. The fetch gates delay fetch responses:
// "fence" for a member that was replaced while frozen, and "pause" for an owner that has yet to
// release. In a mixed group, placeholder registrations represent the Kafka-protocol members to the
// old ones.
//
// Tests use either real client processes (package consumers) or in-process members that can stop at
// any protocol step (scenario_test.go).
package groups

import (
	"os"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
)

// otherMain, if a build tag sets it, may run the test binary as another program.
var otherMain func() (ran bool)

func TestMain(m *testing.M) {
	if otherMain != nil && otherMain() {
		return
	}
	os.Exit(consumers.Main(m))
}
