//go:build release

// CI leaves out tests that build the broker once more.

package failover

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// TestRacing runs the faults once on a binary with the race detector, which also sees the code for real
// files and sockets. A race ends the node and fails the test.
func TestRacing(t *testing.T) {
	l := underLoad(t, harness.Options{Race: true})
	n := l.leader(false)
	l.lose(n, fmt.Sprintf("SIGKILL of node %d", n.ID), n.Kill, n.Start)
	n = l.leader(true)
	l.lose(n, fmt.Sprintf("SIGSTOP of node %d, the Raft leader", n.ID), n.Pause, n.Resume)
	l.verify()
	for _, n := range l.Nodes {
		n.Stop()
	}
}
