package round

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/claim"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// clone returns a cluster with a copy of the metadata, as from disk snapshots.
func (c *testCluster) clone() *testCluster {
	var saved bytes.Buffer
	must(c.state.Snapshot().WriteTo(&saved))
	other := &testCluster{t: c.t, started: time.Now(), state: must(state.Restore(&saved, false))}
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
			time.Sleep(2 * interval) // that round consolidated a tail, and so wrote a point

			other.recoverMetadata()
			if p := other.backUp(); p.Round.Generation != 2 {
				t.Errorf("after the remedy, the point is %s", p.Name())
			}
		})
	}
}

// whileAnswering calls fn while the cluster runs, but is idle.
func (c *testCluster) whileAnswering(fn func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var answering sync.WaitGroup
	defer answering.Wait()
	defer cancel()
	answering.Go(func() { c.leader.answerChallenges(ctx) })
	fn()
}

// expectHarmless makes a copy delete its topics and collect garbage. It may only write a challenge.
func (c *testCluster) expectHarmless() {
	c.t.Helper()
	c.store.Before(func(_ context.Context, op store.Op, key string) error {
		if (op == store.OpPut || op == store.OpDelete) && key != claim.ChallengeKey {
			c.t.Errorf("the copy made the request %s %s", op, key)
		}
		return nil
	})
	defer c.store.Before(nil)
	for topic := range c.view.Load().Topics {
		if !state.InternalTopic(topic.Name) {
			c.deleteTopic(topic.Name)
		}
	}
	time.Sleep(2 * interval)
	c.collectAll()
	c.expectFailure(pb.BackupMode_BACKUP_SUPERSEDED, "another copy of this cluster")
	c.restart()
	c.expectFailure(pb.BackupMode_BACKUP_SUPERSEDED, "another copy of this cluster")
}

func (c *testCluster) moveTo(host string) {
	c.host = host
	c.registerBrokers(host)
}

func TestCurrentCopyCannotHarmAnIdleOrStoppedOriginal(t *testing.T) {
	for _, recovered := range []bool{true, false} {
		for _, stopped := range []bool{true, false} {
			withPartition(t, "tiered", func(_ *testing.T, c *testCluster, _ *testPartition) {
				c.backUp()
				other := c.clone()
				if recovered {
					other.recoverMetadata()
				}
				if stopped {
					other.moveTo("staging")
					other.expectHarmless()
					c.started = time.Now()
					c.restart()
				} else {
					c.whileAnswering(other.expectHarmless)
				}
				c.backUp()
				c.expectRestorable()
			})
		}
	}
}

func TestCopyStopsWhenAFrozenOriginalResumes(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		p.evictBelow(20)
		other := c.clone()
		other.deleteTopic("tiered")
		other.backUp()
		c.expectFailure(pb.BackupMode_BACKUP_SUPERSEDED, "backup take-over")
		check(c.leader.answer(t.Context()))
		check(other.leader.answer(t.Context()))
		other.expectReadOnly(pb.BackupMode_BACKUP_SUPERSEDED, "another copy of this cluster")
		other.whileAnswering(func() { check(c.leader.Reclaim(t.Context(), false)) })
		c.backUp()
		c.expectRestorable()
	})
}

func TestMovedClusterContinuesItsChainsOnRequest(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		before := firstChain(c.backUp()).Manifest
		c.started = time.Now()
		c.moveTo("elsewhere")
		c.restart()
		c.expectFailure(pb.BackupMode_BACKUP_SUPERSEDED, "backup take-over")
		for range 2 {
			check(c.leader.Reclaim(t.Context(), false))
		}
		if point := c.backUp(); point.Round.Generation != 2 || firstChain(point).Manifest != before {
			t.Errorf("the point is %+v", point)
		}
	})
}
