package harness

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// journal returns the path where a fault injection binary records its unsynced directory
// operations.
func (n *Node) journal() string { return n.faultFile() + vfs.JournalSuffix }

// undoUnsyncedDirOps completes the simulated power failure after a kill. Half the time it undoes
// every eligible operation, otherwise a random subset. They are listed next to the run's log.
func (n *Node) undoUnsyncedDirOps() {
	rng := rand.New(rand.NewPCG(rand.Uint64(), 0))
	undone, err := vfs.LoseNames(n.journal(), rng, []float64{0, 0.5}[rng.IntN(2)])
	if err == nil && len(undone) > 0 {
		err = os.WriteFile(filepath.Join(n.dir, n.proc.Name+".undone"), []byte(strings.Join(undone, "\n")+"\n"), 0o644)
	}
	if err != nil {
		n.t.Errorf("the power cut of node %d: %v", n.ID, err)
	}
}
