package log

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// corruptLog has one corrupt batch in its first segment, of which another replica has a copy.
type corruptLog struct {
	rewriteCase
	log        *Log
	batches    []record.Batch // as they were written
	peerCopies [][]byte
	admission  error
	failing    string // files whose names contain this cannot be synced
}

const corruptBatch = 3

func newCorruptLog(t *testing.T) *corruptLog {
	c := &corruptLog{rewriteCase: rewriteCase{t, rand.New(rand.NewPCG(1, 0))}}
	c.log = c.open(vfs.WithFaults(vfs.NewMem(nil), func(op vfs.Op) error {
		if op.Kind == vfs.OpSync && c.failing != "" && strings.Contains(op.Name, c.failing) {
			return syscall.EIO
		}
		return nil
	}))
	t.Cleanup(func() { c.ok(c.log.Close()) })
	c.fill(c.log)
	c.batches, _ = c.read(c.log)
	c.corrupt(corruptBatch)
	return c
}

func (c *corruptLog) path() string { return segmentPath(c.log.files.dir, 0, logSuffix) }

func (c *corruptLog) segment() []byte {
	data, err := vfs.ReadFile(c.log.files.fs, c.path())
	c.ok(err)
	return data
}

// corrupt inverts the last byte of a batch, and gives the other replica its copy.
func (c *corruptLog) corrupt(batch int) {
	f, err := c.log.files.fs.OpenRW(c.path())
	c.ok(err)
	last := len(slices.Concat(c.batches[:batch+1]...)) - 1
	_, err = f.WriteAt([]byte{^c.segment()[last]}, int64(last))
	c.ok(errors.Join(err, f.Close()))
	c.peerCopies = append(c.peerCopies, slices.Clone(c.batches[batch]))
}

func (c *corruptLog) plan() *Rewrite {
	plan, err := c.log.Repairer().PlanRewrite(0, func(id.Offset, id.Offset) [][]byte { return c.peerCopies })
	c.ok(err)
	return plan
}

func TestRewriteTakesOnlyATrueCopy(t *testing.T) {
	// The checksum does not cover the base offset and the leader epoch.
	for field, position := range map[string]int{"base offset": 7, "leader epoch": 15, "checksum": 20} {
		c := newCorruptLog(t)
		if c.plan().Copied != 1 {
			t.Fatal("the true copy was not taken")
		}
		c.peerCopies[0][position]++
		if c.plan().Copied != 0 {
			t.Errorf("a copy with another %s was taken", field)
		}
	}
}

func TestRefusedRewriteKeepsTheSegment(t *testing.T) {
	for name, tc := range map[string]struct {
		afterPlan func(*corruptLog)
		want      error
	}{
		"the copy is gone":                {func(c *corruptLog) { c.peerCopies = nil }, errLogChanged},
		"another batch is corrupt":        {func(c *corruptLog) { c.corrupt(corruptBatch + 3) }, errLogChanged},
		"there is no space":               {func(c *corruptLog) { c.admission = syscall.ENOSPC }, syscall.ENOSPC},
		"the new segment is not durable":  {func(c *corruptLog) { c.failing = ".repair.tmp" }, syscall.EIO},
		"the corrupt bytes are not saved": {func(c *corruptLog) { c.failing = ".damaged" }, syscall.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCorruptLog(t)
			plan := c.plan()
			tc.afterPlan(c)
			before := c.segment()
			_, err := plan.Apply("corrupt", func(int64) error { return c.admission })
			if !errors.Is(err, tc.want) || !bytes.Equal(c.segment(), before) {
				t.Errorf("got %v, want %v and an unchanged segment", err, tc.want)
			}
		})
	}
}

// Offsets 1 and 2 are corrupt. Offset 0 has leader epoch 1, and each later one the next.
func TestRewriteTakesEachCopyThatFits(t *testing.T) {
	copyOf := func(offset id.Offset) []byte { return numbered(t, offset, id.LeaderEpoch(offset+1)) }
	for name, c := range map[string]struct {
		start   id.Offset
		copies  [][]byte
		dropped string
	}{
		"the earliest copy comes first": {0, [][]byte{copyOf(1), copyOf(2)}, "[]"},
		"a copy begins too early":       {0, [][]byte{copyOf(0)}, "[1 2]"},
		"the epochs are deleted":        {4, [][]byte{copyOf(1), copyOf(2)}, "[]"},
	} {
		f := newFixture(t)
		f.follow(copyOf(0), copyOf(1), copyOf(2), copyOf(3), copyOf(4))
		f.roll()
		must(t, f.Retention().SetLogStart(c.start, now))
		writeAt(t, f.disk, pathOf(0, logSuffix), f.position(1), make([]byte, f.position(2)))
		plan, err := f.Repairer().PlanRewrite(0, func(id.Offset, id.Offset) [][]byte { return c.copies })
		must(t, err)
		var dropped []id.Offset
		for _, r := range plan.Drop {
			dropped = append(dropped, r.First, r.Last)
		}
		wantPrinted(t, name, dropped, c.dropped)
	}
}

func TestRewriteNeedsASegmentThatIsStillSealed(t *testing.T) {
	noCopies := func(id.Offset, id.Offset) [][]byte { return nil }
	f := newFixture(t, 3, 1)
	f.corruptRecord(0, 1)
	_, err := f.Repairer().PlanRewrite(3, noCopies)
	wantEqual(t, "the active segment is refused", err != nil, true)
	plan, err := f.Repairer().PlanRewrite(1, noCopies)
	must(t, err)
	f.disk.once(vfs.OpSync, ".damaged", func() { f.truncateTo(1) })
	_, err = plan.Apply("id", func(int64) error { return nil })
	wantError(t, err, errLogChanged)
}
