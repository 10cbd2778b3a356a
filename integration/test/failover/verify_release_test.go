//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package failover

import (
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// verify reports no false positives on Apache Kafka.
func TestVerifyPassesApacheKafka(t *testing.T) {
	t.Parallel()
	kafka := reference.Kafka44(t)
	kafka.AwaitCoordinators(t) // or loading them could take the whole run
	if v, passed := verify(t, func() {}, "-b", kafka.Addr, "--time", "5s"); !passed || v.Groups != 2 || v.Acked < 100 || v.Committed < 1 {
		t.Errorf("Kafka 4.4: %+v", v)
	}
	zk := reference.ZooKeeper(t)
	old := reference.Kafka(t, testtool.Kafka111, zk.Addr+"/kafka")
	old.AwaitCoordinators(t)
	if v, passed := verify(t, func() {}, "-b", old.Addr, "-z", zk.Addr+"/kafka", "--time", "5s"); !passed || v.Groups != 3 || v.Acked < 100 || v.Committed < 1 || v.ZnodeWrites < 10 {
		t.Errorf("Kafka 1.1.1: %+v", v)
	}
	testtool.Eventually(t, harness.StartLimit, func() error {
		groups, _, err := fixture.DialZK(t, zk.Addr).Children("/kafka/consumers")
		if len(groups) > 0 {
			t.Errorf("%v are left in ZooKeeper", groups)
		}
		return err
	})
}
