package round

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
	"github.com/barnabas-mq/barnabas/transfer/backup/verify"
)

// operation is a call of the Leader, on a cluster whose tiered partition has 20 records.
type operation struct {
	prepare func(*testCluster, *testPartition)
	call    func(*testCluster) error
}

func flush(c *testCluster) error { return c.leader.Flush(c.t.Context()) }

func reclaim(c *testCluster) error { return c.leader.Reclaim(c.t.Context(), false) }

// saveMetadata returns a function that replaces the metadata with its present state, as `cluster recover` does.
func (c *testCluster) saveMetadata() (recoverFromIt func()) {
	var saved bytes.Buffer
	must(c.state.Snapshot().WriteTo(&saved))
	return func() {
		c.state = must(state.Restore(&saved, false))
		c.recoverMetadata()
	}
}

func (c *testCluster) reportLost(keys ...string) error {
	lost := verify.Keys{}
	for _, key := range keys {
		lost[key] = true
	}
	_, err := c.leader.ReportLost(c.t.Context(), lost, false)
	return err
}

var operations = map[string]operation{
	"first round": {func(*testCluster, *testPartition) {}, flush},
	"round after a restart of all nodes": {func(c *testCluster, p *testPartition) {
		c.backUp()
		p.produce(1)
		c.started = time.Now().Add(time.Second)
		c.restart()
	}, flush},
	"round in a copy of the store": {func(c *testCluster, _ *testPartition) {
		c.backUp()
		moved := storetest.New()
		c.copyTo(moved, "")
		c.useStore(moved)
	}, flush},
	"round after an unclean election": {func(c *testCluster, p *testPartition) {
		p.produce(1)
		c.backUp()
		p.produce(2)
		c.backUp()
		p.electUncleanly(22)
	}, flush},
	"round after a recovery": {func(c *testCluster, p *testPartition) {
		check(c.leader.own(c.t.Context()))
		recoverFromIt := c.saveMetadata()
		c.backUp()
		p.evictBelow(20)
		recoverFromIt()
		time.Sleep(2 * interval)
	}, flush},
	"round with a restored topic": {func(c *testCluster, p *testPartition) {
		c.backUp()
		must(c.restores().Topic(c.t.Context(), backupapi.Request{Topic: "tiered", As: "copy"}))
	}, flush},
	"round that replaces a manifest": {func(c *testCluster, p *testPartition) {
		c.backUp()
		p.evictBelow(20)
		p.produce(20)
		c.backUp()
		c.remove(p.tier().Manifest)
		check(c.reportLost(p.tier().Manifest))
	}, flush},
	"report of a loss after a partial point": {func(c *testCluster, p *testPartition) {
		c.backUp()
		p.produce(1)
		leader := p.row().Leader
		p.elect(-1)
		c.leader.round(c.t.Context())
		p.elect(leader)
	}, func(c *testCluster) error { return c.reportLost(c.leader.previous.Snapshot) }},
	"reversal of a take-over": {func(c *testCluster, _ *testPartition) {
		c.backUp()
		must(newCluster(c.t, "b", c.store).leader.TakeOver(c.t.Context(), false))
		c.expectFailure(pb.BackupMode_BACKUP_SUPERSEDED, "has taken over")
	}, reclaim},
	"take-over for a restore": {func(c *testCluster, _ *testPartition) {}, func(c *testCluster) error {
		_, err := c.leader.TakeOver(c.t.Context(), true)
		c.setBackupState(func(b *pb.BackupState) { b.Mode = pb.BackupMode_BACKUP_ACTIVE })
		return err
	}},
	"check": {func(c *testCluster, _ *testPartition) { c.backUp() }, func(c *testCluster) error {
		if _, passed := c.leader.check(c.t.Context()); !passed {
			return store.ErrDenied // it has no other result
		}
		return nil
	}},
}

// repeatedRequests counts the first requests of an operation whose failure it can ignore, because it makes them again.
var repeatedRequests = map[string]int{"reversal of a take-over": 3}

// Whichever request or proposal fails, the caller learns of it, the backup stays readable, and a retry succeeds.
func TestEachFailureIsReported(t *testing.T) {
	for name, op := range operations {
		for n, failed := repeatedRequests[name], true; failed; n++ {
			synctest.Test(t, func(t *testing.T) {
				c := newUpgradedCluster(t)
				p := c.createTopic("tiered", 1)[0]
				p.produce(20)
				op.prepare(c, p)
				hook, request := storetest.FailNth(n)
				c.store.Before(hook)
				c.beforePropose = func(cmd *pb.Command) error { return hook(t.Context(), "propose", fmt.Sprintf("%T", cmd.Body)) }
				err := op.call(c)
				failed = request() != ""
				if reported := err != nil && strings.Contains(err.Error(), "denied"); reported != failed {
					t.Errorf("%s, with a failure of %q (%d): %v", name, request(), n, err)
				}
				c.store.Before(nil)
				c.beforePropose = nil
				if err := op.call(c); err != nil {
					t.Fatalf("%s, after a failure of %q (%d): %v", name, request(), n, err)
				}
				point := must(c.leader.Create(t.Context())).Point
				p.checkRow(new(p.tier()))
				stored := must(format.ReadPoint(t.Context(), c.store, format.PointPrefix+point.Name))
				for _, topic := range stored.Topics {
					if got, _ := p.read(&topic.Partitions[0]); len(got) != len(p.history) {
						t.Errorf("%s, after a failure of %q: %s has %d of %d records", name, request(), topic.Name, len(got), len(p.history))
					}
				}
			})
		}
	}
}
