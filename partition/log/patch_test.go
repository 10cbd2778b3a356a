package log

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Patch repairs a zeroed byte range from a replica with the same batches. With a differently
// compacted replica it restores the same records or writes nothing. It ignores batches of another
// leader epoch.
func TestPatchRestoresTheRecordsOrWritesNone(t *testing.T) {
	base := testtool.Seed(t)
	for seed := base; seed < base+24; seed++ {
		compacted := [2]bool{seed&1 != 0, seed&2 != 0}
		var logs [2]*keyedLog
		for i := range logs {
			k := newKeyedLog(t, seed)
			k.write(40)
			k.endAll()
			must(t, k.l.Roll(now))
			logs[i] = k
			if compacted[i] {
				_, err := k.l.Cleaner().Compact(t.Context(), CompactRules{UpTo: k.l.LogEnd(), Now: now, MemoryBytes: 1 << 20})
				must(t, err)
			}
		}
		ours, theirs := logs[0], readAll(t, logs[1].l)
		sealed := ours.l.segments.current.Load().sealed
		s := sealed[ours.rng.IntN(len(sealed))]
		file := func() []byte {
			data, err := vfs.ReadFile(ours.fs, segmentPath(ours.l.files.dir, s.base, logSuffix))
			must(t, err)
			return data
		}
		want, at := file(), ours.rng.Int64N(s.size-record.HeaderSize+1)
		_, err := s.log.WriteAt(make([]byte, min(s.size-at, record.HeaderSize+ours.rng.Int64N(300))), at)
		must(t, err)
		damaged := file()
		end, err := scan(s.log, 0, s.size, s.base, true, func(record.Batch, int64) error { return nil })
		must(t, err)
		theirs = slices.DeleteFunc(theirs, func(b record.Batch) bool { return b.LastOffset() < end.next })
		patch := func(epoch id.LeaderEpoch) []byte {
			for _, b := range theirs {
				b.Assign(b.BaseOffset(), epoch)
			}
			_, err := ours.l.Repairer().Patch(end.next, bytes.Join(asBytes(theirs), nil))
			must(t, err)
			return file()
		}
		if !bytes.Equal(patch(1), damaged) {
			t.Errorf("seed %d: batches of another leader were taken", seed)
		}
		switch got := patch(0); {
		case compacted[0] == compacted[1] && !bytes.Equal(got, want):
			t.Errorf("seed %d: segment %d is not what it was", seed, s.base)
		case !bytes.Equal(got, damaged) && !slices.Equal(recordsIn(t, got), recordsIn(t, want)): // a batch may have another delete horizon
			t.Errorf("seed %d, compacted %v: segment %d has other records", seed, compacted, s.base)
		}
	}
}

// recordsIn describes the records of a segment, markers included.
func recordsIn(t *testing.T, data []byte) (out []string) {
	t.Helper()
	codecs := record.NewCodecs(0)
	for len(data) > 0 {
		b, rest, err := record.Next(data)
		must(t, err)
		_, err = codecs.Filter(nil, b, 0, func(r *record.Record) bool {
			out = append(out, fmt.Sprint(b.ProducerID(), r.Offset, r.Timestamp, r.Key, r.Value))
			return false
		})
		must(t, err)
		data = rest
	}
	return out
}

// The sealed segment has the offsets 3 to 5.
func TestPatchRefusesBatchesThatDoNotBelongThere(t *testing.T) {
	corruptCopy := numbered(t, 3, 0)
	corruptCopy[len(corruptCopy)-1]++
	for name, c := range map[string]struct {
		corrupt int
		theirs  []byte
		patched int
	}{
		"the true copy":          {0, numbered(t, 3, 0), 1},
		"a corrupt copy":         {0, corruptCopy, 0},
		"of an earlier segment":  {0, slices.Concat(numbered(t, 2, 0), numbered(t, 4, 0)), 0},
		"of the next segment":    {1, slices.Concat(numbered(t, 6, 0), numbered(t, 5, 0)), 0},
		"ending before the next": {2, numbered(t, 4, 0), 0},
	} {
		f := newFixture(t, 3, 3, 0)
		f.corruptRecord(3, c.corrupt)
		n, err := f.Repairer().Patch(3+id.Offset(c.corrupt), c.theirs)
		must(t, err)
		wantEqual(t, name, int64(n), f.position(c.patched))
	}
}

func TestPatchRefillsAnEmptiedFileOnce(t *testing.T) {
	f := newFixture(t, 2, 0)
	intact := f.content(pathOf(0, logSuffix))
	f.overwrite(pathOf(0, logSuffix), nil)
	for _, want := range []int{len(intact), 0} {
		n, err := f.Repairer().Patch(0, intact)
		must(t, err)
		wantEqual(t, "bytes written", n, want)
	}
	wantEqual(t, "batches", len(readAll(t, f.Log)), 2)
}

func TestPatchRefusesAPartOfABatch(t *testing.T) {
	f := newFixture(t, 2, 0)
	f.corruptRecord(0, 0)
	f.disk.fail(vfs.OpSync, logSuffix, errors.New("the segment was patched"))
	n, err := f.Repairer().Patch(0, numbered(t, 0, 0)[:record.HeaderSize])
	must(t, err)
	wantEqual(t, "bytes written", n, 0)
}
