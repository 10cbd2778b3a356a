//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package zookeeper

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const readOnlyClient = `
import sys
from kazoo.client import KazooClient
c = KazooClient(hosts=sys.argv[1], read_only=True, connection_retry=dict(max_tries=-1, max_delay=0.5))
c.start(timeout=120)
print(c.client_state, c.get('/kept')[0].decode())
`

func TestReadOnlyAtANodeThatStartsAlone(t *testing.T) {
	t.Parallel()
	python := testtool.Need(t, testtool.Python)
	c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"readonlymode.enabled": "true"}})
	alone := c.Node(1)
	writer := fixture.DialZK(t, alone.ZooKeeper)
	if _, err := writer.Create("/kept", []byte("before"), 0, zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	alone.Start()
	if out, err := exec.CommandContext(t.Context(), python, "-c", readOnlyClient, alone.ZooKeeper).CombinedOutput(); err != nil || !strings.Contains(string(out), "CONNECTED_RO before") {
		t.Fatalf("%v\n%s", err, out)
	}
	fixture.WantContains(t, fixture.AdminText(t, alone.Admin, "/commands/is_read_only"), `"read_only":true`)
	if fixture.SumMetric(t, []*harness.Node{alone}, "barnabas_zk_packets_received_total") == 0 {
		t.Error("the read-only client's packets were not counted")
	}
	c.Node(2).Start()
	testtool.Eventually(t, harness.StartLimit, func() error {
		if text := fixture.AdminText(t, alone.Admin, "/commands/is_read_only"); !strings.Contains(text, `"read_only":false`) {
			return errors.New(text)
		}
		_, err := writer.Set("/kept", []byte("after"), -1)
		return err
	})
}
