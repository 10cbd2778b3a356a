//go:build release

// CI leaves out tests that check what only a broker process has, such as its memory or its files.

package security

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Only their owner may read a node's keys, also after it has replaced the first ones.
func TestKeyFilesArePrivate(t *testing.T) {
	t.Parallel()
	for _, n := range harness.Start(t, harness.Options{Nodes: 3, Joined: true}).Nodes {
		awaitSigningKeys(t, n)
		info, err := os.Stat(keysFile(n))
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode().Perm() != 0o600 {
			t.Errorf("the keys of node %d have mode %v", n.ID, info.Mode())
		}
	}
}

// A plaintext cluster switches to TLS under load. Its CA is then rotated, and a
// node that was offline during the rotation rejoins with a token.
func TestPlainClusterGetsCertificates(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"barnabas.cluster.secret": ""}})
	harness.CreateTopic(t, c.Brokers(), "t", 6, 3, nil)
	var h check.History
	p := harness.Produce(t, c.Brokers(), "t", &h, harness.ProducerOptions{})
	p.AwaitAcks(t, 100)
	fixture.AwaitLog(t, c.Node(1), "traffic between nodes is unencrypted")
	c.Node(1).AwaitVoters(3)
	p.ResetStall()
	fixture.AwaitPost(t, c.Node(1), "/v1/cluster/certify", http.StatusOK, `"away":[]`)
	p.AwaitAcks(t, 1000)
	t.Logf("longest wait of a record while the cluster got certificates: %v", p.Stall())
	first := fixture.NodeKeys(t, c.Node(2))
	if first.Plain != trust.PlainRefused || len(first.Authorities) != 1 {
		t.Errorf("plain connections: %v, %d authorities", first.Plain, len(first.Authorities))
	}

	c.Node(3).Stop()
	p.ResetStall()
	testtool.Eventually(t, harness.StartLimit, func() error { // the other nodes may not have noticed the shutdown yet
		resp, err := http.Post("http://"+c.Node(2).Admin+"/v1/cluster/certify", "", nil)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("certify: %s", resp.Status)
		}
		return nil
	})
	p.AwaitAcks(t, 1000)
	t.Logf("longest wait of a record while the authority changed: %v", p.Stall())
	second := fixture.NodeKeys(t, c.Node(2))
	if _, err := second.Read([]*x509.Certificate{first.Own.Leaf}, time.Now()); err == nil {
		t.Error("certificates of the previous CA are still accepted")
	}
	c.Node(3).Start()
	fixture.AwaitLog(t, c.Node(3), "with a join token")
	c.Node(3).Kill()
	c.Node(3).Configure(map[string]string{"barnabas.token": tokenFor(t, c.Node(1), c.Node(3))})
	c.Node(3).Start()
	c.AwaitServing()
	p.AwaitAcks(t, 100)
	if failed := p.Stop(t); len(failed) > 0 {
		t.Errorf("%d records failed, the first with %v", len(failed), failed[0])
	}
	final := harness.ReadAll(t, c.Brokers(), "t", "final")
	h.Fail(t, final, check.NoLoss(h.Acks(), final))
}
