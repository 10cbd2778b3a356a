package round

import (
	"bytes"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/archive/internal/store/storetest"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// clone returns a cluster with a copy of the metadata, as from disk snapshots.
func (c *testCluster) clone() *testCluster {
	var saved bytes.Buffer
	must(c.state.Snapshot().WriteTo(&saved))
	other := &testCluster{t: c.t, state: must(state.Restore(&saved, false))}
	other.view.Store(other.state.View())
	other.useStore(c.store)
	return other
}

func (c *testCluster) recoverMetadata() {
	c.state.Resume(c.view.Load().Index(), 1, time.Now())
	c.registerBrokers(time.Now().String())
	c.restart()
}

func TestCopyOfTheClusterLeavesTheBackupAlone(t *testing.T) {
	for _, recovered := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			original := newCluster(t, "a", storetest.New())
			original.backUp()
			other := original.clone()
			if recovered {
				other.recoverMetadata()
				other.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "once the original has stopped")
			}
			original.createTopic("plain", 1)[0].produce(1)
			original.backUp()
			other.expectReadOnly(pb.BackupMode_BACKUP_SUPERSEDED, "another copy of this cluster")
			for range 20 { // neither a longer Raft log nor an idle original ends that
				must(other.leader.barrier(t.Context()))
			}
			other.restart()
			other.expectReadOnly(pb.BackupMode_BACKUP_SUPERSEDED, "another copy of this cluster")
			original.checkPoint(original.backUp())

			other.recoverMetadata()
			if p := other.backUp(); p.Round.Generation != 2 {
				t.Errorf("after the remedy, the point is %s", p.Name())
			}
		})
	}
}
