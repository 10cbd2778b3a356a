package log

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A failover compares thousands of logs at once, so comparing equal tails must not read segments.
func TestLastBatchNeedsNoDisk(t *testing.T) {
	stop := func(l *Log) {
		closing := CloseAll(l.files.fs, "data")
		must(t, closing.Close(l))
		must(t, closing.End())
	}
	for name, how := range map[string]struct {
		end     func(*Log) // nil: it stays open
		unread  bool       // reopening must not read segments either
		cutBack bool
	}{
		"stopped":                     {end: stop, unread: true},
		"stopped by an earlier build": {end: func(l *Log) { l.segments.current.Load().active.lastBatch = LastBatch{}; stop(l) }},
		"closed alone":                {end: func(l *Log) { must(t, l.Close()) }},
		"killed":                      {end: func(*Log) {}},
		"cut":                         {cutBack: true},
	} {
		for _, rolled := range []bool{false, true} {
			read := false
			disk := vfs.WithFaults(vfs.NewMem(nil), func(op vfs.Op) error {
				read = read || op.Kind == vfs.OpReadAt && filepath.Ext(op.Name) == logSuffix
				return nil
			})
			l, _ := open(t, disk, Config{})
			appendN(t, l, 3, 0)
			want := lastBatchOf(readAll(t, l)[0])
			if rolled {
				must(t, l.Roll(now))
			}
			var err error
			if how.cutBack {
				appendN(t, l, 1, 0)
				_, err = l.TruncateTo(want.End)
			} else {
				how.end(l)
				read = false
				l, _, err = openAgain(disk, "data/t-0", Config{})
			}
			must(t, err)
			read = read && how.unread
			if got := l.LastBatch(); got != want || l.Contradicts(want) || read {
				t.Errorf("%s, rolled %v: the tail is %+v, want %+v; a segment is read: %v", name, rolled, got, want, read)
			}
		}
	}
}

// Tails never mismatch because of compaction, even if a full key map made it rewrite batches above
// ReplacedBy, or ReplacedBy was lost.
func TestCompactionCausesNoFalseDivergence(t *testing.T) {
	for _, forgets := range []bool{false, true} {
		for seed := range uint64(4) {
			k := newKeyedLog(t, seed)
			k.keys = 300
			k.write(60)
			k.endAll()
			must(t, k.l.Roll(now))
			written := readAll(t, k.l)
			plain, _ := open(t, vfs.NewMem(nil), Config{})
			for _, b := range written {
				_, err := plain.AppendAsFollower(b, now)
				must(t, err)
			}
			for range 6 {
				r := k.rules()
				if !forgets {
					r.MemoryBytes = 1
				}
				_, err := k.l.Cleaner().Compact(t.Context(), r)
				must(t, err)
				if forgets {
					must(t, k.l.Close())
					must(t, vfs.WriteFileAtomic(k.fs, "data/t-0/"+compactedFile, []byte("damaged")))
					k.l, _ = open(t, k.fs, k.cfg)
				}
				for _, b := range written {
					if k.l.Contradicts(lastBatchOf(b)) {
						t.Fatalf("forgets %v, seed %d: the compacted log contradicts %+v; it is replaced by %d", forgets, seed, lastBatchOf(b), k.l.ReplacedBy())
					}
				}
				filled, _ := open(t, vfs.NewMem(nil), Config{})
				for _, b := range readAll(t, k.l) {
					_, err := filled.AppendAsFollower(b, now)
					must(t, err)
					if plain.Contradicts(filled.LastBatch()) {
						t.Fatalf("forgets %v, seed %d: %+v of a log that is filled from the compacted one is contradicted", forgets, seed, filled.LastBatch())
					}
				}
			}
		}
	}
}

// Recovery reads only the headers of synced batches. A corrupt CRC there must not make a follower
// truncate its intact copy.
func TestCorruptLastBatchCausesNoFalseDivergence(t *testing.T) {
	disk := vfs.NewMem(nil)
	l, _, err := Open(disk, "data/t-0", Config{}, now)
	must(t, err)
	appendN(t, l, 1, 0)
	end, err := l.Sync()
	must(t, err)
	good := l.LastBatch()
	f, err := disk.OpenRW(segmentPath("data/t-0", 0, logSuffix))
	must(t, err)
	_, err = f.WriteAt([]byte{^byte(good.Sum)}, 20)
	must(t, err)
	l, _, err = Open(disk, "data/t-0", Config{DurableTo: end}, now)
	must(t, err)
	if own := l.LastBatch(); own.End != good.End || own == good || l.Contradicts(good) {
		t.Errorf("its tail is %+v, the good one %+v; it contradicts: %v", own, good, l.Contradicts(good))
	}
}

func TestLastBatchIsUnknownInAHoleOrAfterAConcurrentCompaction(t *testing.T) {
	loose := newLooseFixture(t)
	loose.truncateTo(farOffset)
	wantEqual(t, "a hole contradicts a tail", loose.Contradicts(LastBatch{End: 5}), false)

	f := newFixture(t, 2, 1)
	f.disk.once(vfs.OpReadAt, logSuffix, func() { must(t, f.FilledFrom(0, 2)) })
	wantEqual(t, "a compacted batch contradicts a tail", f.Contradicts(LastBatch{End: 2}), false)
}

func TestLastBatchIsUnknownOnceTheLastBatchIsDeletedOrMayBeCompacted(t *testing.T) {
	deleted, compacted := newFixture(t, 2), newFixture(t, 2)
	wantEqual(t, "end of the tail", deleted.LastBatch().End, 2)
	must(t, errors.Join(deleted.Retention().SetLogStart(2, now), compacted.FilledFrom(0, 2)))
	wantEqual(t, "deleted", deleted.LastBatch(), LastBatch{})
	wantEqual(t, "compacted", compacted.LastBatch(), LastBatch{})
}

// Replicas compact at different times, so they would appear to have diverged.
func TestBatchWithADeleteHorizonIsNoLastBatch(t *testing.T) {
	b, err := record.NewCodecs(0).Filter(nil, keyed(t, 0, nil), now, func(*record.Record) bool { return true })
	must(t, err)
	wantEqual(t, "tail", lastBatchOf(b), LastBatch{})
}

func TestBatchBehindAHoleDoesNotContradictATailInIt(t *testing.T) {
	f := newFixture(t)
	f.follow(numbered(t, 0, 0), numbered(t, 2, 0))
	wantEqual(t, "contradicts", f.Contradicts(LastBatch{End: 2, Sum: 1}), false)
}
