package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// logDir is the directory of the log that open returns.
const logDir = "data/t-0"

// testDisk is an in-memory disk whose operations a test can intercept.
type testDisk struct {
	vfs.FS
	mem      *vfs.Mem
	before   func(vfs.Op) error // may be nil
	editStat func(*vfs.Info)    // may be nil
}

func newTestDisk() *testDisk { return intercept(vfs.NewMem(nil)) }

func intercept(mem *vfs.Mem) *testDisk {
	d := &testDisk{mem: mem}
	d.FS = vfs.WithFaults(mem, func(op vfs.Op) error {
		if d.before == nil {
			return nil
		}
		return d.before(op)
	})
	return d
}

func (d *testDisk) Stat(name string) (vfs.Info, error) {
	info, err := d.FS.Stat(name)
	if d.editStat != nil {
		d.editStat(&info)
	}
	return info, err
}

func (d *testDisk) Lookup(name string) (vfs.Entry, error) { return vfs.EntryOf(d.Stat(name)) }

// fail makes one kind of operation fail on the names with a suffix.
func (d *testDisk) fail(kind vfs.OpKind, suffix string, err error) {
	d.before = func(op vfs.Op) error {
		if op.Kind == kind && strings.HasSuffix(op.Name, suffix) {
			return err
		}
		return nil
	}
}

// once calls f just before the next operation of a kind on a name with a suffix.
func (d *testDisk) once(kind vfs.OpKind, suffix string, f func()) {
	d.before = func(op vfs.Op) error {
		if op.Kind == kind && strings.HasSuffix(op.Name, suffix) {
			d.before = nil
			f()
		}
		return nil
	}
}

// afterPowerLoss returns only what was synced.
func (d *testDisk) afterPowerLoss() *vfs.Mem { return d.mem.CrashClone(newRand(1), vfs.Crash{}) }

// inWholeSeconds is an editStat for a file system with coarse times for directories.
func inWholeSeconds(info *vfs.Info) {
	if info.IsDir {
		info.ModTime = info.ModTime.Truncate(time.Second)
	}
}

// fixture is a log on a testDisk. Its methods end the test after an unexpected error.
type fixture struct {
	*Log
	t    *testing.T
	disk *testDisk
}

// newFixture returns a log with segments of the given numbers of records. The last is the active one.
// Each record is a batch of its own, as numbered returns it, with leader epoch 0.
func newFixture(t *testing.T, segments ...int) *fixture {
	f := &fixture{t: t, disk: newTestDisk()}
	f.reopen(Config{})
	for _, records := range segments {
		f.roll()
		for range records {
			f.follow(numbered(t, f.LogEnd(), 0))
		}
	}
	f.sync()
	return f
}

// farOffset is beyond what the indexes of a segment at offset 0 can address.
const farOffset id.Offset = 1 << 32

// newLooseFixture returns a log with a hole between its two segments, which hold the offsets 0 and farOffset.
// Its records have no timestamps, so no time index reveals a change of the files.
func newLooseFixture(t *testing.T) *fixture {
	f := newFixture(t)
	untimed := func(offset id.Offset) []byte {
		return assigned(batchAt(t, 1, 10, "v", record.NoTimestamp, nil), offset, 0)
	}
	f.follow(untimed(0), untimed(farOffset))
	must(t, f.Close())
	f.reopen(Config{})
	return f
}

// numbered returns a batch of one record, as a leader would send it. All have the same size.
func numbered(t *testing.T, offset id.Offset, epoch id.LeaderEpoch) []byte {
	return assigned(batch(t, 1, 10, "v", nil), offset, epoch)
}

func assigned(b record.Batch, offset id.Offset, epoch id.LeaderEpoch) []byte {
	b.Assign(offset, epoch)
	return b
}

// position returns where the nth batch of a segment of numbered batches begins.
func (f *fixture) position(n int) int64 { return int64(n * len(numbered(f.t, 0, 0))) }

// reopen opens the log as after a kill, unless it was closed.
func (f *fixture) reopen(cfg Config) (r Recovery) {
	f.t.Helper()
	f.Log, r = open(f.t, f.disk, cfg)
	return r
}

// shutDown closes the log as a broker does.
func (f *fixture) shutDown() {
	f.t.Helper()
	closing := CloseAll(f.disk, "data")
	must(f.t, errors.Join(closing.Close(f.Log), closing.End()))
}

// resumes reports whether a start would open the log from a description.
func (f *fixture) resumes(cfg Config) bool {
	closed, store := ReadClosed(f.disk, "data"), NewDescriptionStore(f.disk, "data")
	defer closed.Close()
	store.Load()
	return store.Open(closed, logDir, cfg, now) != nil
}

// lead appends each batch as the leader of epoch 0.
func (f *fixture) lead(batches ...[]byte) {
	f.t.Helper()
	for _, b := range batches {
		_, err := f.AppendAsLeader(b, 0, now)
		must(f.t, err)
	}
}

func (f *fixture) follow(batches ...[]byte) {
	f.t.Helper()
	_, err := f.AppendAsFollower(slices.Concat(batches...), now)
	must(f.t, err)
}

func (f *fixture) endTransaction(producer int64, commit bool) {
	f.t.Helper()
	_, err := f.AppendMarker(marker(producer, 0, commit), 0, now)
	must(f.t, err)
}

// abortedTransaction appends a record of a new producer and its abort marker.
func (f *fixture) abortedTransaction(producer int64) {
	f.t.Helper()
	f.lead(txnBatch(f.t, producer, 0, 0, 1))
	f.endTransaction(producer, false)
}

func (f *fixture) roll() {
	f.t.Helper()
	must(f.t, f.Roll(now))
}

func (f *fixture) sync() {
	f.t.Helper()
	_, err := f.Sync()
	must(f.t, err)
}

// failSync fails the log.
func (f *fixture) failSync() {
	f.t.Helper()
	f.follow(numbered(f.t, f.LogEnd(), 0))
	f.disk.fail(vfs.OpSync, logSuffix, syscall.EIO)
	_, err := f.Sync()
	wantError(f.t, err, ErrFailed)
	f.disk.before = nil
}

func (f *fixture) truncateTo(offset id.Offset) {
	f.t.Helper()
	_, err := f.TruncateTo(offset)
	must(f.t, err)
}

// compactAll compacts the sealed segments. work may be nil.
func (f *fixture) compactAll(work func(int) error) error {
	_, err := f.Cleaner().Compact(f.t.Context(), CompactRules{UpTo: All, Now: now, MemoryBytes: 1 << 16, Work: work})
	return err
}

func pathOf(base id.Offset, suffix string) string { return segmentPath(logDir, base, suffix) }

func (f *fixture) content(path string) []byte {
	f.t.Helper()
	data, err := vfs.ReadFile(f.disk.mem, path)
	must(f.t, err)
	return data
}

func (f *fixture) has(path string) bool {
	_, err := f.disk.mem.Stat(path)
	return err == nil
}

// overwrite gives a file another content. If the file exists, its directory does not change.
func (f *fixture) overwrite(path string, data []byte) {
	f.t.Helper()
	must(f.t, errors.Join(writeUnsynced(f.disk.mem, path, data), syncFile(f.disk.mem, path)))
}

func (f *fixture) remove(paths ...string) {
	f.t.Helper()
	for _, path := range paths {
		must(f.t, f.disk.mem.Remove(path))
	}
}

// corruptRecord changes the last byte of the nth batch of a segment of numbered batches.
func (f *fixture) corruptRecord(base id.Offset, n int) {
	flip(f.t, f.disk.mem, pathOf(base, logSuffix), f.position(n+1)-1)
}

// corruptOffset changes the base offset of the batch at a position, which its checksum does not cover.
func (f *fixture) corruptOffset(base id.Offset, position int64, offset id.Offset) {
	writeAt(f.t, f.disk.mem, pathOf(base, logSuffix), position, binary.BigEndian.AppendUint64(nil, uint64(offset)))
}

// ensureFreeCache keeps the uncollected chunks of earlier tests from filling the cache of recent batches.
func ensureFreeCache(t *testing.T) {
	const space = 1 << 40
	recentBytes.Add(-space)
	t.Cleanup(func() { recentBytes.Add(space) })
}

// baseOffsets lists the first offset of each batch.
func baseOffsets(t *testing.T, batches []byte) (offsets []id.Offset) {
	t.Helper()
	for len(batches) > 0 {
		b, rest, err := record.Next(batches)
		must(t, err)
		offsets = append(offsets, b.BaseOffset())
		batches = rest
	}
	return offsets
}

// wantError requires that err matches want, which may be nil.
func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got error %v, want %v", err, want)
	}
}

// wantPrinted compares a value with what fmt.Sprint should make of it.
func wantPrinted(t *testing.T, what string, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("%s: got %v, want %s", what, got, want)
	}
}

func wantEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// failAt makes the nth operation of the given kinds fail with EIO. The result then names it, as stepOf does.
func (d *testDisk) failAt(n int, kinds []vfs.OpKind) (failed *string) {
	failed = new(string)
	var seen atomic.Int64 // a new segment and its name are synced concurrently
	d.before = func(op vfs.Op) error {
		if !slices.Contains(kinds, op.Kind) {
			return nil
		}
		count := seen.Add(1)
		if count != int64(n) {
			return nil
		}
		*failed = stepOf(op)
		return errInjected
	}
	return failed
}

// errInjected is a disk error other than an unreadable block, so that a read is not repeated.
const errInjected = syscall.ENXIO
