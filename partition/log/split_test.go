package log

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// The fourth of eight synced batches has a corrupt length, and the power fails again at each step of
// the recovery. The later batches survive. If the corrupt one could have ended a transaction, its
// earlier records are not served to read_committed consumers.
func TestRecoveryKeepsSyncedBatchesAfterCorruptHeader(t *testing.T) {
	for _, transactional := range []bool{false, true} {
		c, disk := rewriteCase{t, rand.New(rand.NewPCG(1, 0))}, vfs.NewMem(nil)
		l := c.open(disk)
		for i := range int32(8) {
			b, err := new(record.Codecs).Build(nil, record.BatchHeader{BaseSequence: i, Transactional: transactional}, []record.Record{{}})
			c.ok(err)
			_, err = l.AppendAsLeader(b, id.LeaderEpoch(i/2), 0)
			c.ok(err)
		}
		epochs, segment := l.segments.current.Load().epochs, l.segments.current.Load().active.log
		_, err := segment.WriteAt([]byte{0xff}, l.Size()/8*3+9)
		c.ok(err)
		_, err = l.Sync()
		c.ok(err)
		disk = disk.CrashClone(c.rng, vfs.Crash{})
		c.ok(l.Close())

		cfg, crashed := Config{TopicID: id.TopicID{1}, DurableTo: 8, Logger: slog.New(slog.DiscardHandler)}, []*vfs.Mem{disk}
		l, _, err = Open(vfs.WithFaults(disk, func(vfs.Op) error {
			crashed = append(crashed, disk.CrashClone(c.rng, vfs.Crash{Keep: 0.5}))
			return nil
		}), "data/t-0", cfg, 0)
		c.ok(err)
		c.ok(l.Close())
		for step, disk := range crashed {
			l, found, err := Open(disk, "data/t-0", cfg, 0)
			c.ok(err)
			if l.LogEnd() != 8 || len(found.Damaged) != 1 || !slices.Equal(l.segments.current.Load().epochs, epochs) {
				t.Fatalf("step %d: end %d, epochs %v, %+v", step, l.LogEnd(), l.segments.current.Load().epochs, found)
			}
			if _, err := l.Aborted(0, 3); errors.Is(err, record.ErrCorrupt) != transactional {
				t.Fatalf("step %d, transactional %t: the outcome of the first records: %v", step, transactional, err)
			}
			plan, err := l.Repairer().PlanRewrite(3, func(id.Offset, id.Offset) [][]byte { return nil })
			c.ok(err)
			if !slices.Equal(plan.Drop, []adminapi.OffsetRange{{First: 3, Last: 3}}) {
				t.Fatalf("step %d: a repair would drop %v", step, plan.Drop)
			}
			c.ok(l.Close())
		}
	}
}
