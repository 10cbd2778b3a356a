package log

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// rewriteCase has three segments of twelve batches, in which three producers run transactions.
type rewriteCase struct {
	*testing.T
	rng *rand.Rand
}

func (c rewriteCase) ok(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c rewriteCase) open(fsys vfs.FS) *Log {
	l, _, err := Open(fsys, "data/t-0", Config{TopicID: id.TopicID{1}, Logger: slog.New(slog.DiscardHandler)}, 0)
	c.ok(err)
	return l
}

func (c rewriteCase) fill(l *Log) {
	var sequences [3]int32
	for i := range 36 {
		pid, epoch := c.rng.Int64N(3), id.LeaderEpoch(i/5)
		b, err := record.AppendMarker(nil, Marker{ProducerID: pid, Commit: c.rng.IntN(2) == 0})
		if _, _, open := l.Producers().OpenTransaction(pid); !open || c.rng.IntN(3) == 0 {
			h := record.BatchHeader{ProducerID: pid, BaseSequence: sequences[pid], Transactional: true}
			b, err = new(record.Codecs).Build(nil, h, []record.Record{{Value: []byte("a")}, {Offset: 1, Value: []byte("b")}})
			sequences[pid] += 2
		}
		c.ok(err)
		_, err = l.AppendAsLeader(b, epoch, 0)
		c.ok(err)
		if i%12 == 11 {
			c.ok(l.Roll(0))
		}
	}
}

// read returns the batches, and the outcome that the markers give to each one with records.
func (c rewriteCase) read(l *Log) (batches []record.Batch, outcomes map[id.Offset]string) {
	outcomes, open := map[id.Offset]string{}, map[int64][]id.Offset{}
	for at := id.Offset(0); at < l.LogEnd(); {
		data, err := l.Read(Fetch{Offset: at, UpTo: All, MinOneBatch: true})
		c.ok(err)
		b := record.Batch(slices.Clone(data))
		if m, ok := b.Marker(); ok {
			for _, offset := range open[m.ProducerID] {
				outcomes[offset] = fmt.Sprint("committed: ", m.Commit)
			}
			delete(open, m.ProducerID)
		} else if b.Count() > 0 {
			outcomes[at], open[b.ProducerID()] = "open", append(open[b.ProducerID()], at)
		}
		batches, at = append(batches, b), b.LastOffset()+1
	}
	return batches, outcomes
}

// Any byte of up to four consecutive batches is corrupt. The rewrite drops just those, and a replica
// copied from the result has the same leader epochs and transaction outcomes.
func TestRewriteKeepsOtherBatchesAndOutcomes(t *testing.T) {
	for seed := range uint64(200) {
		c, disk := rewriteCase{t, rand.New(rand.NewPCG(seed, 0))}, vfs.NewMem(nil)
		l := c.open(disk)
		c.fill(l)
		batches, want := c.read(l)
		segment, first := batches[12*c.rng.IntN(3):][:12], c.rng.IntN(12)
		victims := segment[first:min(12, first+1+c.rng.IntN(4))]
		dropped := adminapi.OffsetRange{First: victims[0].BaseOffset(), Last: victims[len(victims)-1].LastOffset()}
		for _, b := range victims {
			at := c.rng.IntN(len(b))
			if at/4 == 3 { // a corrupt leader epoch is corrected on read
				at = 11
			}
			delete(want, b.BaseOffset())
			b[at] ^= 1 << c.rng.IntN(8)
		}
		f, err := disk.OpenRW(segmentPath(l.files.dir, l.BaseOf(dropped.First), logSuffix))
		c.ok(err)
		_, err = f.WriteAt(slices.Concat(segment...), 0)
		c.ok(err)
		c.ok(f.Close())

		plan, err := l.Repairer().PlanRewrite(dropped.First, func(id.Offset, id.Offset) [][]byte { return nil })
		c.ok(err)
		if !slices.Equal(plan.Drop, []adminapi.OffsetRange{dropped}) {
			t.Fatalf("seed %d: would drop %v, want %v", seed, plan.Drop, dropped)
		}
		_, err = plan.Apply("corrupt", func(int64) error { return nil })
		c.ok(err)
		restarted, follower := c.open(disk.CrashClone(c.rng, vfs.Crash{})), c.open(vfs.NewMem(nil))
		batches, got := c.read(restarted)
		if !maps.Equal(got, want) {
			t.Fatalf("seed %d, dropped %v: outcomes %v, want %v", seed, dropped, got, want)
		}
		_, err = follower.AppendAsFollower(slices.Concat(batches...), 0)
		c.ok(err)
		if !slices.Equal(follower.segments.current.Load().epochs, l.segments.current.Load().epochs) {
			t.Fatalf("seed %d: the follower has other leader epochs", seed)
		}
		for _, each := range []*Log{l, restarted, follower} {
			c.ok(each.Close())
		}
	}
}
