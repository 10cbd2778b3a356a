package log

import (
	"errors"
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func TestTruncationAtEachPositionInTheLog(t *testing.T) {
	for offset, want := range map[id.Offset]string{
		1: "1 1 []",
		2: "2 2 [{0 0}]",
		3: "2 3 [{0 0}]",
		4: "2 4 [{0 0}]",
		5: "2 4 [{0 0} {7 4}]",
	} {
		f := newFixture(t, 2, 2)
		must(t, errors.Join(f.Retention().SetLogStart(2, now), f.BeginEpoch(7)))
		changed := false
		f.disk.once(vfs.OpCreate, "", func() { changed = true })
		f.truncateTo(offset)
		what := fmt.Sprint("truncated to ", offset)
		wantPrinted(t, what+": start, end and epochs", fmt.Sprint(f.LogStart(), f.LogEnd(), f.Epochs()), want)
		wantEqual(t, what+": files changed", changed, offset < 4)
		wantEqual(t, what+": synced end", f.SyncedEnd(), f.LogEnd())
	}
}

// The files may then differ from the version, so an append could land behind records that were to be removed.
func TestEachErrorOfATruncationFailsTheLog(t *testing.T) {
	kinds := []vfs.OpKind{vfs.OpCreate, vfs.OpTruncate, vfs.OpSync, vfs.OpSyncDir, vfs.OpRemove, vfs.OpReadDir}
	for name, truncate := range map[string]func(*fixture) error{
		"truncation": func(f *fixture) error { return errorOf(f.TruncateTo(1)) },
		"reset":      func(f *fixture) error { return f.TruncateFullyAndStartAt(1, now) },
	} {
		for moment := 1; ; moment++ {
			f := newFixture(t, 2, 1)
			must(t, f.compaction.noteCompacted(2, 2))
			failed := f.disk.failAt(moment, kinds)
			err := truncate(f)
			if *failed == "" {
				break
			}
			if !errors.Is(err, errInjected) || !errors.Is(f.Failed(), ErrFailed) {
				t.Errorf("%s: %s failed; the result is %v, and the state %v", name, *failed, err, f.Failed())
			}
			must(t, f.Close())
		}
	}
}

func TestTruncationKeepsOnlyTheSkipsBelowIt(t *testing.T) {
	for offset, want := range map[id.Offset]bool{2: false, 4: true} {
		f := newFixture(t, 2, 2, 1)
		skip := skippedBatches{2, 2}
		f.corruptRecord(2, 0)
		f.overwrite(f.files.skippedPath(skip), nil)
		f.reopen(Config{})
		wantEqual(t, "segment of the skip", f.Skipped().Segment, 2)
		f.truncateTo(offset)
		wantEqual(t, "reported", f.Skipped() != nil, want)
		wantEqual(t, "the file stays", f.has(f.files.skippedPath(skip)), want)
	}
}

// Once holes are allowed, a corrupt offset may pass for one.
func TestOnlyCompactionAllowsHoles(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"a truncation":       func(f *fixture) { f.truncateTo(0) },
		"a reset":            func(f *fixture) { must(t, f.TruncateFullyAndStartAt(0, now)) },
		"an ordinary leader": func(f *fixture) { must(t, f.FilledFrom(0, 0)) },
		"recovery of an empty log": func(f *fixture) {
			f.truncateTo(0)
			f.reopen(Config{})
		},
		"a repair": func(f *fixture) {
			f.corruptRecord(0, 1)
			plan, err := f.Repairer().PlanRewrite(1, func(_, _ id.Offset) [][]byte { return nil })
			must(t, err)
			must(t, errorOf(plan.Apply("id", func(int64) error { return nil })))
		},
	} {
		f := newFixture(t, 3, 1)
		change(f)
		wantEqual(t, name, f.compaction.gaps(), none)
	}
}
