//go:build release

// CI leaves out tests that need real data directories, and so broker processes in real time.

package backup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// Metadata recovered from an old file has outdated tier rows. Records that were evicted since exist
// only in the store.
func TestMetadataRecoveryKeepsEvictedRecords(t *testing.T) {
	t.Parallel()
	store, file := newDirectory(t), filepath.Join(t.TempDir(), "metadata")
	c := prepare(t, harness.Options{Joined: true}, store.settings(), shortWindow)
	n := c.Node(1)
	n.Start()
	n.Init()
	c.AwaitServing()
	c.createTopic(orders, tiered...)
	before := c.fillTiered(orders)
	c.createTopic("young", tiered...) // has no rows in the file
	c.run("cluster backup " + file)
	after, young := c.fillTiered(orders), c.fillTiered("young")
	c.backUp()
	c.awaitCollection(store)
	n.Kill()
	must(t, os.RemoveAll(fixture.RaftDir(n)))
	if out, err := fixture.RunCLI(t, "", "cluster", "recover", n.Property("log.dirs"), "--from", file, "--yes"); err != nil {
		t.Fatal(err, out)
	}
	c.startNodes()
	added := c.produce(orders, 2)
	c.backUp()
	c.requireRecords(orders, before, after, added)
	c.requireRecords("young", young)
	c.destroy()
	drill(t, store.settings()).requireRecords(orders, before, after, added)
}
