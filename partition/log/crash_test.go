package log

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// workload runs random operations on a compacted log, and tracks what must survive a crash.
type workload struct {
	*keyedLog
	hw      id.Offset // high watermark, and the limit for compaction
	durable id.Offset // synced end offset
	start   id.Offset // last requested log start offset; from is the last one exposed
	from    id.Offset
	ends    []id.Offset // of batches
	deleted bool        // or being deleted
	// compactions counts the compactions so far.
	compactions int64
}

// steps are the workload's operations. An error ends it unless canContinue.
var steps = []func(l *workload) error{
	(*workload).append, (*workload).append, (*workload).append, (*workload).sync, (*workload).sync, (*workload).compact, (*workload).compact, (*workload).retain, (*workload).truncate, (*workload).restart,
	func(l *workload) error { return l.l.Roll(now) },
}

func (l *workload) append() error {
	for range 1 + l.rng.IntN(3) {
		if err := l.put(); err != nil {
			return err
		}
		l.ends = append(l.ends, l.l.LogEnd())
	}
	return nil
}

// sync syncs the log, advances the high watermark by a random amount, and writes a saved description.
func (l *workload) sync() error {
	end, err := l.l.Sync()
	if err == nil {
		l.durable = end
		l.hw = l.boundary()
		err = saveDescription(l.l)
	}
	return err
}

// boundary returns a random batch end between the high watermark and the synced end.
func (l *workload) boundary() id.Offset {
	var may []id.Offset
	for _, end := range l.ends {
		if end >= l.hw && end <= l.durable {
			may = append(may, end)
		}
	}
	if len(may) == 0 {
		return l.hw
	}
	return may[l.rng.IntN(len(may))]
}

func (l *workload) compact() error {
	l.hw = l.boundary()
	r := l.rules()
	l.compactions++
	r.UpTo, r.Now = l.hw, now+l.compactions*r.DeletesKept // tombstones and markers expire by the next compaction
	_, err := l.l.Cleaner().Compact(context.Background(), r)
	if err == nil {
		must(l.t, l.checkRecords(l.l))
	}
	return err
}

func (l *workload) retain() error {
	if l.rng.IntN(4) == 0 {
		l.start = l.hw
	} else {
		l.start += id.Offset(l.rng.Int64N(int64(l.hw-l.start)/2 + 1))
	}
	err := l.l.Retention().SetLogStart(l.start, now)
	l.from = l.l.LogStart()
	if err == nil && l.from != l.start { // readers have seen it, whatever the error
		l.t.Fatalf("the log starts at %d, not at %d", l.from, l.start)
	}
	return err
}

// truncate removes uncommitted records, as a follower does.
func (l *workload) truncate() error {
	to := l.boundary()
	l.durable = min(l.durable, to)
	end, err := l.l.TruncateTo(to)
	if err != nil {
		return err
	}
	if end != to {
		l.t.Fatalf("truncated to %d, but the log ends at %d", to, end)
	}
	for at := range l.written {
		if at >= to {
			l.forget(at)
		}
	}
	for at := range l.markers {
		if at >= to {
			l.forget(at)
		}
	}
	l.resume()
	l.ends = slices.DeleteFunc(l.ends, func(end id.Offset) bool { return end > to })
	return nil
}

// resume reloads the producers' sequences and epochs from the log.
func (l *workload) resume() {
	clear(l.seq)
	for _, p := range l.l.Producers().List() {
		l.seq[p.ID], l.epoch[p.ID] = p.LastSequence+1, p.Epoch
	}
}

// canContinue reports whether the log is still usable after a step returned err.
func (l *workload) canContinue(err error) bool {
	if err == nil {
		return true
	}
	if _, dead := l.l.segments.writable(); dead != nil || !errors.Is(err, unix.EIO) && !errors.Is(err, unix.ENOSPC) {
		return false
	}
	l.resume()
	return true
}

// restart closes and reopens the log, sometimes without barnabas.closed, as older builds do.
func (l *workload) restart() error {
	if err := l.stop(); err != nil {
		return err
	}
	l.durable = l.l.LogEnd()
	return l.reopen()
}

func (l *workload) stop() error {
	if l.rng.IntN(3) == 0 {
		return l.l.Close()
	}
	c := CloseAll(l.l.files.fs, "data")
	if err := c.Close(l.l); err != nil {
		return err
	}
	return c.End()
}

func (l *workload) reopen() error {
	open := openAgain
	if l.rng.IntN(3) == 0 {
		open = openAlone
	}
	log, _, err := open(l.l.files.fs, "data/t-0", l.cfg)
	if err == nil {
		l.l = log
	}
	return err
}

func openAlone(fsys vfs.FS, dir string, cfg Config) (*Log, Recovery, error) {
	return Open(fsys, dir, cfg, now)
}

func (l *workload) delete() error {
	if err := l.l.Close(); err != nil {
		return err
	}
	l.deleted = true
	if err := Discard(l.l.files.fs, "data/t-0", "x"); err != nil {
		return err
	}
	_, err := FinishDeletes(l.l.files.fs, "data")
	return err
}

// runWorkload runs a seeded workload until it ends or fails. before may fail any disk operation.
func runWorkload(t *testing.T, codecs *record.Codecs, seed uint64, before func(fs *vfs.Mem, op vfs.Op) error) *workload {
	k := newKeyedLog(t, seed)
	k.codecs, k.cfg.SegmentBytes, k.keys, k.maxRecords = codecs, 250, 4, 2
	l := &workload{keyedLog: k}
	must(t, k.l.Close())
	log, _, err := Open(vfs.WithFaults(k.fs, func(op vfs.Op) error { return before(k.fs, op) }), "data/t-0", k.cfg, now)
	if err != nil {
		return l
	}
	for l.l = log; l.canContinue(err) && k.rng.IntN(12) > 0; {
		err = steps[k.rng.IntN(len(steps))](l)
	}
	if err == nil && k.rng.IntN(4) == 0 {
		_ = l.delete()
	}
	return l
}

// verifyRecovery reopens the log, checks its contents and appends to it.
func (l *workload) verifyRecovery(fs vfs.FS) error {
	if _, err := fs.Stat("data/t-0"); l.deleted && errors.Is(err, vfs.ErrNotExist) {
		return nil
	}
	log, r, err := openAgain(fs, "data/t-0", l.cfg)
	if err != nil {
		return err
	}
	if len(r.Damaged) > 0 || r.LostBelow > 0 || r.Rot {
		return fmt.Errorf("%+v", r)
	}
	if log.LogEnd() < l.durable || log.LogStart() < l.from || log.LogStart() > l.start {
		return fmt.Errorf("log is [%d, %d), was [%d or %d, %d)", log.LogStart(), log.LogEnd(), l.from, l.start, l.durable)
	}
	if err := l.checkRecords(log); err != nil {
		return err
	}
	end := log.LogEnd()
	if a, err := log.AppendAsLeader(batch(l.t, 2, 10, "after", nil), 0, now); err != nil || a.Base != end {
		return fmt.Errorf("append: %+v, %w", a, err)
	}
	return log.Close()
}

// checkRecords requires all records above the high watermark or in open transactions, and the
// latest committed record of each key.
func (l *workload) checkRecords(log *Log) error {
	got, newest, outcomes := l.read(log, log.LogStart()), map[string]id.Offset{}, l.outcomes(l.hw)
	for at, w := range l.written {
		if at < l.hw && outcomes[at] == committed {
			newest[w.key] = max(newest[w.key], at)
		}
	}
	for at := log.LogStart(); at < log.LogEnd(); at++ {
		w, is := l.written[at]
		switch g, there := got[at]; {
		case !is: // a marker
		case there && g != w:
			return fmt.Errorf("offset %d was %v and is %v", at, w, g)
		case !there && (at >= l.hw || outcomes[at] == undecided || outcomes[at] == committed && newest[w.key] == at && w.value != ""):
			return fmt.Errorf("offset %d, %v, is gone; the high watermark is %d", at, w, l.hw)
		case !there && outcomes[at] == committed && w.value != "" && !l.replaced(at, log.ReplacedBy()):
			return fmt.Errorf("offset %d, %v, is gone, and no record below %d replaces it", at, w, log.ReplacedBy())
		}
	}
	return nil
}

// replaced says whether a record's key was written again below an offset.
func (l *workload) replaced(at, below id.Offset) bool {
	for later := at + 1; later < below; later++ {
		if l.written[later].key == l.written[at].key {
			return true
		}
	}
	return false
}

// An I/O error, full disk or power loss at any disk operation of a workload loses no committed
// record. Most seeds are fixed; BARNABAS_SEED replays the random ones.
func TestDiskFaultsAtEachMoment(t *testing.T) {
	codecs := record.NewCodecs(0)
	var seeds []uint64
	for seed := range testtool.Sampled(20) {
		seeds = append(seeds, seed)
	}
	fresh := testtool.FreshSeed(t)
	for i := range testtool.Sampled(5) {
		seeds = append(seeds, fresh+i)
	}
	for seed := range testtool.Sampled(500) {
		l := runWorkload(t, codecs, seed, func(*vfs.Mem, vfs.Op) error { return nil })
		if err := l.verifyRecovery(l.fs); err != nil {
			t.Fatalf("seed %d, no fault: %v", seed, err)
		}
	}
	for _, fault := range []string{powerLoss, oneError, fullDisk} {
		for _, seed := range seeds {
			for moment, over := 1, false; !over; moment++ {
				var err error
				if over, err = faultAt(t, codecs, seed, fault, moment); err != nil {
					t.Fatalf("seed %d, %s at operation %d: %v", seed, fault, moment, err)
				}
			}
		}
	}
}

// A crash interrupts retention on a full disk at each operation. The exposed log start offset and
// all later records survive, and reopening on the full disk frees the space.
func TestCrashDuringRetentionOnFullDisk(t *testing.T) {
	codecs := record.NewCodecs(0)
	seeds := []uint64{testtool.FreshSeed(t), 0, 1, 2, 3, 4, 5, 6, 7}
	for _, seed := range seeds[:testtool.Sampled(len(seeds))] {
		for _, keep := range []float64{0, 0.5, 1} {
			for moment, over := 1, false; !over; moment++ {
				var err error
				if over, err = crashOnFullDisk(t, codecs, seed, keep, moment); err != nil {
					t.Fatalf("seed %d, a crash that keeps %v at operation %d: %v", seed, keep, moment, err)
				}
			}
		}
	}
}

func noWrites(op vfs.Op) error {
	if op.Kind == vfs.OpWriteAt || op.Kind == vfs.OpCreate {
		return unix.ENOSPC
	}
	return nil
}

func crashOnFullDisk(t *testing.T, codecs *record.Codecs, seed uint64, keep float64, moment int) (over bool, err error) {
	k := newKeyedLog(t, seed)
	k.codecs, k.cfg.SegmentBytes, k.keys, k.maxRecords = codecs, 250, 4, 2
	l := &workload{keyedLog: k}
	must(t, k.l.Close())
	var left *vfs.Mem
	full, n := false, 0
	crash := func() { left = k.fs.CrashClone(newRand(seed+uint64(moment)), vfs.Crash{Keep: keep, Torn: true}) }
	l.l, _, err = Open(vfs.WithFaults(k.fs, func(op vfs.Op) error {
		if !full {
			return nil
		}
		n++
		if n == moment {
			crash()
		}
		if left != nil {
			return errors.New("power lost")
		}
		return noWrites(op)
	}), "data/t-0", k.cfg, now)
	must(t, err)
	for len(l.l.segments.current.Load().sealed) < 5 {
		must(t, l.append())
	}
	must(t, l.sync())
	l.hw, full = l.durable, true
	sealed := l.l.segments.current.Load().sealed
	for _, l.start = range []id.Offset{sealed[0].next, sealed[3].next + 1} {
		err := l.l.Retention().SetLogStart(l.start, now)
		l.from = l.l.LogStart()
		if left != nil {
			break
		}
		must(t, err)
	}
	over = left == nil
	if over {
		crash()
	}
	log, _, err := Open(vfs.WithFaults(left, noWrites), "data/t-0", l.cfg, now)
	if err != nil {
		return over, err
	}
	names, err := left.ReadDir("data/t-0")
	must(t, err)
	for _, name := range names {
		if info, err := left.Stat("data/t-0/" + name); strings.HasSuffix(name, startSuffix) && (err != nil || info.Size > 0) {
			return over, fmt.Errorf("%s has %d bytes, %v", name, info.Size, err)
		}
	}
	must(t, log.Abandon())
	return over, l.verifyRecovery(left.CrashClone(newRand(seed), vfs.Crash{}))
}

const (
	powerLoss = "a power loss"
	oneError  = "one error"
	fullDisk  = "a full disk"
)

// faultAt injects a fault at the given mutating disk operation and verifies recovery. over means
// that the workload had fewer operations.
func faultAt(t *testing.T, codecs *record.Codecs, seed uint64, fault string, moment int) (over bool, err error) {
	changes := []vfs.OpKind{vfs.OpCreate, vfs.OpRemove, vfs.OpRename, vfs.OpSyncDir, vfs.OpWriteAt, vfs.OpSync, vfs.OpTruncate}
	n, errLost := 0, errors.New("power lost")
	keeps := []float64{0, 0.5} // fractions of unsynced data that survive a power loss
	var left []*vfs.Mem
	l := runWorkload(t, codecs, seed, func(fs *vfs.Mem, op vfs.Op) error {
		if left != nil {
			return errLost
		}
		if !slices.Contains(changes, op.Kind) {
			return nil
		}
		n++
		switch {
		case n < moment || fault == oneError && n > moment:
			return nil
		case fault == oneError:
			return unix.EIO
		case fault == fullDisk:
			return noWrites(op)
		}
		for _, keep := range keeps {
			left = append(left, fs.CrashClone(newRand(seed+uint64(moment)), vfs.Crash{Keep: keep, Torn: true}))
		}
		return errLost
	})
	if left == nil { // only the process ended
		return n < moment, l.verifyRecovery(l.fs)
	}
	for i, disk := range left {
		if err := l.verifyRecovery(disk); err != nil {
			return false, fmt.Errorf("keeping %v of unsynced data: %w", keeps[i], err)
		}
	}
	return false, nil
}
