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

// Use sets the binary for the node's next start.
func (n *Node) Use(binary string) {
	n.command = func() *exec.Cmd {
		if n.files == 0 {
			return exec.Command(binary, "server", "--config", n.Config)
		}
		return exec.Command("sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, n.files), binary, "server", "--config", n.Config)
	}
}
