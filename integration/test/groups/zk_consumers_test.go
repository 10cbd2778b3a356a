package groups

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// TestOldGroup has four members of one group, 0.8.2.2's high-level consumers, share a topic while
// one is killed and one leaves.
func TestOldGroup(t *testing.T) {
	t.Parallel()
	to := fixture.SharedTarget(t)
	const partitions = 12
	harness.CreateTopic(t, to.Brokers, "shared", partitions, to.Replicas, nil)
	var h check.History
	producer := harness.Produce(t, to.Brokers, "shared", &h, harness.ProducerOptions{})
	files, folder := map[string]string{}, testtool.Folder(t)
	for _, name := range []string{"a", "b", "c", "d"} {
		files[name] = filepath.Join(folder, name+".json")
	}
	watch := observe(t, to.ZooKeeper, "old", "shared", files)
	member := func(name string) *testtool.Process {
		return testtool.Start(t, name, testtool.JavaCommand(context.Background(), t, testtool.Programs, "HighLevelConsumer082",
			"--zookeeper", to.ZooKeeper, "--group", "old", "--topic", "shared", "--id", name, "--auto-commit-ms", "200", "--output", files[name],
			"--flush", "line", // log each record before it can be committed
			"--property", "rebalance.max.retries=20", "--property", "rebalance.backoff.ms=500"))
	}
	a, b, c, d := member("a"), member("b"), member("c"), member("d")
	awaitReceipts(t, files, "a", "b", "c", "d")
	producer.AwaitAcks(t, 500)
	if err := a.Stop(time.Minute); err != nil {
		t.Errorf("a did not shut down cleanly: %v", err)
	}
	b.Kill() // its partitions are free when its session ends
	producer.AwaitAcks(t, 500)
	if failed := producer.Stop(t); len(failed) > 0 {
		t.Errorf("%d records failed, first: %v", len(failed), failed[0])
	}
	want := map[check.Place]bool{}
	for _, r := range h.Acks() {
		want[r.Place()] = true
	}
	testtool.Eventually(t, harness.StartLimit, func() error {
		missing := len(want)
		seen := map[check.Place]bool{}
		for _, r := range receipts(t, files, "shared") {
			if want[r.Place()] && !seen[r.Place()] {
				seen[r.Place()] = true
				missing--
			}
		}
		if missing > 0 {
			return fmt.Errorf("%d of %d acked records were received by no member", missing, len(want))
		}
		return nil
	})
	for name, p := range map[string]*testtool.Process{"c": c, "d": d} {
		if err := p.Stop(time.Minute); err != nil {
			t.Errorf("%s did not shut down cleanly: %v", name, err)
		}
	}
	all := receipts(t, files, "shared")
	faults := append(watch.verify(3*time.Second), check.NoLoss(h.Acks(), all)...)
	h.Fail(t, all, append(append(faults, check.NoDuplicate(all)...), check.OffsetUnique(h.Acks(), all)...))
}
