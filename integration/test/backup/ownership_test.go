package backup

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
)

// Without a take-over, a cluster never changes another cluster's prefix, although it has permission.
func TestForeignPrefixIsNotModified(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t)
		owner := start(t, 1, store.settings())
		owner.createTopic(orders, tiered...)
		written := owner.fillTiered(orders)
		owner.backUp()
		owner.kill()
		before := store.files()

		other := start(t, 1, store.settings(), shortWindow)
		other.awaitState(backupapi.Foreign)
		other.refuses("backup create", "another cluster", "cluster restore")
		other.refuses("cluster restore", "--take-over", "--drill")
		other.run("cluster restore --take-over --dry-run")
		other.createTopic("own")
		other.refuses("cluster restore --take-over", `\bown\b`, "delete|empty|new cluster")
		other.run("topic delete own")
		other.run("cluster restore --drill")
		other.run("cluster retention --resume --force")
		added := other.send(newRecords(orders, 30, 5000))
		other.restart(nil)
		other.awaitState(backupapi.Drill)
		other.refuses("backup create", "drill")
		other.requireRecords(orders, written, added)
		other.run("topic delete orders")
		other.run("backup verify")
		other.Node(1).Stop()
		if after := store.files(); !maps.EqualFunc(before, after, bytes.Equal) {
			t.Errorf("the store changed from %q to %q", slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)))
		}
	})
}

// A cluster that was presumed lost keeps serving after a take-over, but stops using the prefix
// until it takes the backup over again.
func TestTakeOverFencesThePreviousOwner(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t)
		old := start(t, 1, store.settings())
		old.createTopic(orders, tiered...)
		common := old.fillTiered(orders)
		old.backUp()

		successor := start(t, 1, store.settings())
		successor.refuses("cluster restore --take-over", "still running", "--force")
		successor.run("cluster restore --take-over --force")
		first := old.produce(orders, 1)
		old.awaitState(backupapi.Superseded)
		old.restart(shortWindow)
		diverged := old.send(newRecords(orders, 30, 5000))
		old.refuses("backup create", "taken|took", "object.storage.url")
		added := successor.produce(orders, 5)
		successor.backUp()
		drill(t, store.settings()).requireRecords(orders, common, added)
		if uploaded, local := len(store.holding(diverged[0])), len(old.replica(orders, 0).holding(diverged[0])); uploaded != 0 || local != 1 {
			t.Errorf("a record of the superseded cluster is in %d objects and %d segments, want 0 and 1", uploaded, local)
		}

		old.refuses("backup take-over", "still running", "--force")
		old.run("backup take-over --force")
		successor.awaitState(backupapi.Superseded)
		old.kill() // its short window could expire a point during the drill
		drill(t, store.settings()).requireRecords(orders, common, first, diverged)
	})
}

// A file:// directory that is not shared between the brokers would give an unrestorable backup.
func TestUnsharedDirectoryIsReported(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		shared := newDirectory(t).settings()
		c := start(t, 3, shared)
		harness.CreateTopic(t, c.Brokers(), orders, partitions, 1, nil)
		c.backUp()
		odd := c.Node(int(harness.Leaders(t, c.Brokers(), orders)[0]))
		odd.Kill()
		odd.Configure(newDirectory(t).settings())
		c.startNodes()
		written := c.produce(orders, 5)
		c.awaitError("object.storage.url", "shared|same")

		odd.Kill()
		odd.Configure(shared)
		c.startNodes()
		c.awaitRound()
		c.destroy()
		drill(t, shared).requireRecords(orders, written)
	})
}

// A store that is configured later, or replaced by an empty one, receives the existing records.
func TestNewURLGetsAFullBackup(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := start(t, 1)
		c.createTopic(orders)
		c.refuses("backup create", "object.storage.url")
		written := newRecords(orders, 250, 25_000)
		for _, r := range written { // more than one segment object
			r.Partition = 0
		}
		c.send(written)
		for range 2 {
			written = append(written, c.produce(orders, 5)...)
			store := newDirectory(t).settings()
			c.restart(store)
			c.awaitRound()
			drill(t, store).requireRecords(orders, written)
		}
	})
}
