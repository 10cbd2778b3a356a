package harness

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// journal is where a binary of Options.Struck notes the changes of names that it has not synced.
func (n *Node) journal() string { return n.faultFile() + vfs.JournalSuffix }

// loseNames ends the power cut that a kill has begun. Half of all cuts undo every change that they may. What was undone is listed beside the run's log.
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
