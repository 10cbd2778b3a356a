//go:build release

// CI leaves out tests that need real data directories, and so broker processes in real time.

package operations

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestRestoreLowersOffsetsAndPausesRetention(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Joined: true, Properties: map[string]string{"log.retention.check.interval.ms": "100"}})
	o := operator{t, c.Node(1)}
	backup, data := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "data")
	o.run("", "topic create t -p 1", "created")
	o.run("a\nb\n", "produce -t t", "")
	o.run("", "consume -t t -g g --from-beginning -n 2", "a\nb\n")
	o.run("", "config set topic t retention.ms=1", "")
	o.run("", "cluster backup "+backup, "wrote")
	o.n.Kill()
	runRecover(t, data, "--from", backup, "--yes")
	o.n.Configure(map[string]string{"log.dirs": data, "barnabas.replace": "true"})
	o.n.Start()
	c.AwaitServing()
	o.await("cluster retention", "paused")
	o.refused("cluster retention --resume", "unavailable partitions")
	admin := kadm.NewClient(harness.Client(t, c.Brokers()))
	testtool.Eventually(t, harness.StartLimit, func() error {
		_, err := admin.ElectLeaders(t.Context(), kadm.ElectLiveReplica, nil)
		return err
	})
	o.run("first\nsecond\nthird\n", "produce -t t", "")
	if out, _ := fixture.RunCLI(t, "", "cluster", "doctor", "-a", o.n.Admin); !strings.Contains(out, "t-0 from 2 to 0") || !strings.Contains(out, "are paused") {
		t.Errorf("doctor: %s", out)
	}
	o.run("", "consume -t t -g g -n 1", "first")

	// A consumer that ran through the restore commits its old position again.
	stale := kadm.Offsets{}
	stale.AddOffset("t", 0, 2, 0)
	if err := admin.CommitAllOffsets(t.Context(), "stale", stale); err != nil {
		t.Fatal(err)
	}
	o.run("", "consume -t t -g stale -n 1", "continuing at offset 0 instead of 2")
	o.run("", "consume -t t -g stale -n 1", "second")

	o.run("", "cluster retention", "retention.ms is 1")
	o.run("", "cluster retention --resume", "are running")
	o.await("cluster retention", "no topic has records to delete")
}
