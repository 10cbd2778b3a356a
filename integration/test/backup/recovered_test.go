//go:build release

// CI leaves out tests that need real data directories, and so broker processes in real time.

package backup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// The recovered metadata predates remote.storage.enable. Consumers of evicted records wait while the
// store is away, and then continue without an operator's help.
func TestTieredConsumersDoNotResetAfterARecovery(t *testing.T) {
	t.Parallel()
	store, file := newDirectory(t), filepath.Join(t.TempDir(), "metadata")
	c := prepare(t, harness.Options{Joined: true}, store.settings())
	n := c.Node(1)
	n.Start()
	n.Init()
	c.AwaitServing()
	c.createTopic(orders, "segment.bytes=40000")
	c.backUp()
	c.run("cluster backup " + file)
	c.run("config set topic orders remote.storage.enable=true local.retention.bytes=1")
	evicted := c.fillTiered(orders)
	c.backUp()
	n.Kill()
	must(t, os.RemoveAll(fixture.RaftDir(n)))
	if out, err := fixture.RunCLI(t, "", "cluster", "recover", n.Property("log.dirs"), "--from", file, "--yes"); err != nil {
		t.Fatal(err, out)
	}
	must(t, os.Rename(store.path, store.path+"-away"))
	c.startNodes()
	c.ends(orders) // waits for the leaders
	earliest := kmsg.NewPtrListOffsetsRequest()
	earliest.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: orders, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -2}}}}
	resp, err := earliest.RequestWith(limited(t), c.client().SeedBrokers()[0])
	must(t, err)
	if p := resp.Topics[0].Partitions[0]; !errors.Is(kerr.ErrorForCode(p.ErrorCode), kerr.KafkaStorageError) {
		t.Errorf("the log start offset is %d with error code %d, want a retriable error", p.Offset, p.ErrorCode)
	}
	must(t, os.RemoveAll(store.path))
	must(t, os.Rename(store.path+"-away", store.path))
	c.backUp()
	c.requireRecords(orders, evicted)
}
