package operations

import (
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool/releases"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

func TestUpgradeFromReleaseAndRollback(t *testing.T) {
	t.Parallel()
	upgradeFromRelease(t, releases.Last())
}

// upgradeFromRelease upgrades a cluster and rolls it back under load. After a second upgrade it
// raises the feature level, if this build has a higher one, and restarts each node.
func upgradeFromRelease(t *testing.T, release releases.Release) {
	released, releasedReplay := harness.OfCommit(t, release.Commit)
	c := runMixedGroup(t, released, harness.Binary(t, false), released)
	stopAndCompareStates(t, c, releasedReplay)
	for _, n := range c.Nodes {
		n.Use(harness.Binary(t, false))
		n.Start()
	}
	c.AwaitServing()
	harness.CreateTopic(t, c.Brokers(), "raised", fixture.Partitions, 3, nil)
	producer := harness.Produce(t, c.Brokers(), "raised", &check.History{}, harness.ProducerOptions{Interval: 10 * time.Millisecond})
	producer.AwaitAcks(t, 100)
	outputOf(t, harness.Binary(t, false), "cluster", "level", "-a", c.Node(1).Admin)
	for _, n := range c.Nodes {
		n.Exchange(harness.Binary(t, false))
		producer.AwaitAcks(t, 100)
	}
	for _, err := range producer.Stop(t) {
		t.Error(err)
	}
}

// runMixedGroup starts a cluster with the binary earlier. While a mixed group consumes, it restarts each
// node with each of the further binaries. It returns the cluster running.
func runMixedGroup(t *testing.T, earlier string, further ...string) *harness.Cluster {
	c := harness.Prepare(t, harness.Options{Nodes: 3})
	for _, n := range c.Nodes {
		n.Use(earlier)
		n.Start()
	}
	c.AwaitServing()
	g := consumers.NewMixedGroup(t, fixture.Target{Cluster: c, Brokers: c.Brokers(), Bootstrap: c.Bootstrap(), ZooKeeper: c.ZooKeeper(), Replicas: 3}, "upgraded")
	g.StartOld()
	g.JoinOld("a", "b")
	g.Join(consumers.CommittingClient("consumer"), "new")
	g.Until("all members", func() error { return g.CheckAssigned(2, 1) })
	g.StartLoad()
	for _, binary := range further {
		for _, n := range c.Nodes {
			g.Producer.AwaitAcks(t, 200)
			n.Exchange(binary)
			g.Until(fmt.Sprintf("node %d with %s", n.ID, binary), func() error { return g.CheckAssigned(2, 1) })
		}
	}
	g.Producer.AwaitAcks(t, 200)
	g.Finish()
	return c
}

// stopAndCompareStates stops all nodes, and replays the metadata log with this build and an earlier one.
func stopAndCompareStates(t *testing.T, c *harness.Cluster, earlierReplay string) {
	for _, n := range c.Nodes {
		n.Stop()
	}
	sameStates(t, fixture.RaftDir(c.Node(1)), harness.Replay(t), earlierReplay)
}

// sameStates replays a stopped node's log with two builds. Their state hashes must match after each
// entry, also when each resumes from the other's snapshot.
func sameStates(t *testing.T, dir, replay, other string) {
	t.Helper()
	type entry struct {
		Index, Term uint64
		Data        []byte
	}
	var all []entry
	if err := raftmeta.Inspect(dir, func(index, term uint64, data []byte) error {
		all = append(all, entry{index, term, slices.Clone(data)})
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if len(all) < 100 || all[0].Index > 10 {
		t.Fatalf("the log has %d entries from index %d, want the full history", len(all), all[0].Index)
	}
	folder := t.TempDir()
	halves := [][]entry{all[:len(all)/2], all[len(all)/2:]}
	var files []string
	for i, half := range halves {
		files = append(files, filepath.Join(folder, fmt.Sprint("entries", i)))
		f, err := os.Create(files[i])
		if err != nil {
			t.Fatal(err)
		}
		enc := gob.NewEncoder(f)
		for _, e := range half {
			err = errors.Join(err, enc.Encode(e))
		}
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	run := func(program string, args ...string) []string {
		out, err := exec.Command(program, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s %v: %v\n%s", program, args, err, out)
		}
		return strings.Split(strings.TrimSpace(string(out)), "\n")
	}
	a, b := filepath.Join(folder, "a"), filepath.Join(folder, "b")
	for i, hashes := range [][2][]string{
		{run(replay, "-to", a, files[0]), run(other, "-to", b, files[0])},
		{run(replay, "-from", b, files[1]), run(other, "-from", a, files[1])},
	} {
		if len(hashes[0]) != len(halves[i]) {
			t.Fatalf("%d hashes of %d entries", len(hashes[0]), len(halves[i]))
		}
		for j, h := range hashes[0] {
			if h != hashes[1][j] {
				t.Fatalf("the states diverge at an entry of %d bytes: index and hash are %s here, %s in the other build", len(halves[i][j].Data), h, hashes[1][j])
			}
		}
	}
	t.Logf("the same state after each of %d entries", len(all))
}
