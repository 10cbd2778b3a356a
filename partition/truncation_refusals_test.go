package partition

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// failSetAside fails every write to a directory for records that are set aside.
func (b *broker) failSetAside() {
	fault := func(op vfs.Op) error {
		if op.Kind == vfs.OpWriteAt && strings.Contains(op.Name, "-stray") {
			return errors.New("disk error")
		}
		return nil
	}
	b.fault.Store(&fault)
}

func TestOnlyCopyIsNotTruncatedUntilItIsSetAside(t *testing.T) {
	for name, leaderStart := range map[string]id.Offset{"truncation": 0, "reset": 4} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := loseByUncleanElection(t, state.MaxLevel)
				must(t, c.deleteBelow(leaderStart))
				b := c.brokers[1]
				before := segmentBytes(t, b)
				b.failSetAside()
				b.start()
				time.Sleep(10 * time.Second)
				if !bytes.Equal(segmentBytes(t, b), before) {
					t.Error("the log has changed")
				}
				b.fault.Store(nil)
				c.waitISR("t", 0, 2)
				if !b.stores("precious") {
					t.Errorf("none of %v has the record", b.dirs())
				}
			})
		})
	}
}

func TestRepairDropsNothingThatItCannotSetAside(t *testing.T) {
	for refusal, obstruct := range map[string]func(*broker){
		"disk error":       (*broker).failSetAside,
		"bytes are needed": func(b *broker) { b.usable.Store(logdir.ReservedBytes + 1) },
	} {
		synctest.Test(t, func(t *testing.T) {
			b := fillSegments(t, 150, 1).brokers[1]
			flip(t, b.disk, segmentAt(10), 70)
			before := segmentBytes(t, b)
			obstruct(b)
			_, err := b.m.DropCorrupt(t.Context(), adminapi.RepairRequest{Topic: "t", Drop: []adminapi.OffsetRange{{First: 10, Last: 14}}})
			if err == nil || !strings.Contains(err.Error(), refusal) || !bytes.Equal(segmentBytes(t, b), before) {
				t.Errorf("got %v, want %q and an unchanged log", err, refusal)
			}
		})
	}
}

func TestRefusedDeleteRecordsKeepsTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{})
		c.createTopic("t", 1, []int32{1, 2})
		mustProduce(t, c.leader("t", 0), "t", 0, five...)
		c.brokers[2].unreachable.Store(id.BrokerID(1), struct{}{})
		c.brokers[1].produce("t", 0, -1, time.Millisecond, batchOf(t, "uncommitted"))
		if !c.brokers[1].stores("uncommitted") {
			t.Fatal("the log has no record above its high watermark")
		}
		expectRefusal := func(offset id.Offset, want error) {
			t.Helper()
			synctest.Wait()
			err := c.deleteBelow(offset)
			if !errors.Is(err, want) {
				t.Errorf("offset %d: got %v, want %v", offset, err, want)
			}
			c.wantRecords(5)
		}
		expectRefusal(6, ErrOffsetOutOfRange)
		expectRefusal(-2, ErrOffsetOutOfRange)
		c.setConfig("t", "cleanup.policy", "compact")
		expectRefusal(5, ErrPolicyViolation)
	})
}
