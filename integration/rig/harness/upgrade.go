package harness

import (
	"fmt"
	"os/exec"
)

// Exchange restarts the node with another binary and waits until all running nodes serve.
func (n *Node) Exchange(binary string) {
	n.t.Helper()
	n.Stop()
	n.Use(binary)
	n.Start()
	n.cluster.AwaitServing()
}

// Use sets the binary for the node's next start. It needs a cluster of processes.
func (n *Node) Use(binary string) {
	h := n.host.(*processHost)
	h.command = func() *exec.Cmd {
		if h.openFiles == 0 {
			return exec.Command(binary, "server", "--config", n.Config)
		}
		return exec.Command("sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, h.openFiles), binary, "server", "--config", n.Config)
	}
}
