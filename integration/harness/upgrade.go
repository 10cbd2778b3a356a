package harness

import (
	"fmt"
	"os/exec"
)

// Exchange has the node go on with another binary, and returns when all living nodes serve.
func (n *Node) Exchange(binary string) {
	n.t.Helper()
	n.Stop()
	n.Use(binary)
	n.Start()
	n.cluster.AwaitServing()
}

// Use has the node's next run be of another binary.
func (n *Node) Use(binary string) {
	n.command = func() *exec.Cmd {
		if n.files == 0 {
			return exec.Command(binary, "server", "--config", n.Config)
		}
		return exec.Command("sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, n.files), binary, "server", "--config", n.Config)
	}
}
