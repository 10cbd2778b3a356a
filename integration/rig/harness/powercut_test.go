package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func TestOnlyKillUndoesUnsyncedDirOps(t *testing.T) {
	const names = 64 // enough that they cannot all survive by chance
	n := &Node{t: t, cluster: &Cluster{}, dir: t.TempDir()}
	host := &processHost{node: n, command: func() *exec.Cmd { return exec.Command("sleep", "1000") }}
	n.host = host
	stop := func() { n.shouldRun = false; host.latest.Kill() } // like Stop, without checking the exit code
	for how, c := range map[string]struct {
		end   func()
		loses bool
	}{
		"killed":               {n.Kill, true},
		"stopped, and killed":  {func() { stop(); n.Kill() }, false},
		"killed in a next run": {func() { stop(); n.Start(); n.Kill() }, false},
	} {
		n.Start()
		data, fsys := t.TempDir(), vfs.WithNameJournal(host.journal())
		for i := range names {
			if err := fsys.MkdirAll(filepath.Join(data, fmt.Sprint(i))); err != nil {
				t.Fatal(err)
			}
		}
		c.end()
		if left, err := os.ReadDir(data); err != nil || (len(left) < names) != c.loses {
			t.Errorf("%s: %d of %d directories remain, %v", how, len(left), names, err)
		}
	}
}
