package raftmeta

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// backupWait is how long Backup waits to commit a no-op, which brings the local state up to date.
const backupWait = 10 * time.Second

// Backup writes the current state to w, in the format that TakeBackup reads. It fails without a
// leader, since the local state might be stale.
func (n *Node) Backup(ctx context.Context, w io.Writer) error {
	if !n.opened.Load() {
		return ErrNotStarted
	}
	hadMirrors := len(n.View().Mirrors()) > 0
	once, cancel := context.WithTimeout(ctx, backupWait)
	defer cancel()
	tick, err := n.Proposer.ProposeRaw(once, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	if err != nil {
		return fmt.Errorf("a backup needs a Raft leader; if a majority of voters is lost, run `barnabas cluster recover` on a stopped node: %w",
			err)
	}
	err = n.inst.Load().r.Snapshot().Error()
	if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return fmt.Errorf("raftmeta: snapshot: %w", err)
	}
	latest := n.stores.Log.Snapshot()
	if latest.Index < tick.Index {
		// A reopened Raft instance has nothing to snapshot, although its latest snapshot may be old.
		return errors.New("raftmeta: Raft was reopened during the backup: retry shortly")
	}
	f, err := storage.OpenSnapshotFile(n.cfg.FS, n.stores.Snapshots.Path(latest))
	if err != nil {
		return err
	}
	// The snapshot lies between the two views, and a mirror may have been created or deleted meanwhile.
	if !hadMirrors && len(n.View().Mirrors()) == 0 {
		return errors.Join(f.Export(w), f.Close())
	}
	st, err := state.Restore(f, false)
	if err == nil {
		st.RemoveMirrorCredentials() // they would grant access to other clusters
		err = f.ExportWithBody(w, st.Snapshot())
	}
	return errors.Join(err, f.Close())
}
