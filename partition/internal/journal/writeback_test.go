package journal

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func (d *disk) setHook(hook func(vfs.Op) error) {
	d.hookMu.Lock()
	defer d.hookMu.Unlock()
	d.hook = hook
}

func TestSegmentsAreFlushedInSmallSteps(t *testing.T) {
	for _, partitions := range []int{1, 2 * VolumeSyncThreshold} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk(t)
			var files []vfs.File
			for p := range partitions {
				files = append(files, d.create(p))
			}
			dirty, flushedAt := map[string]int{}, map[time.Time]int{}
			d.setHook(func(op vfs.Op) error {
				if op.Kind == vfs.OpWriteAt && strings.HasSuffix(op.Name, ".log") {
					dirty[op.Name] += op.Len
				}
				for name, bytes := range dirty {
					if op.Kind == vfs.OpSync && (op.Name == name || op.Name == root) {
						flushedAt[time.Now()] += bytes
						delete(dirty, name)
					}
				}
				return nil
			})
			go d.Maintain(t.Context(), func() Sizes { return Sizes{Due: 1 << 20, Limit: 1 << 20} })
			const size, appends = 16 << 10, 256
			for i := range appends {
				f := files[i%partitions]
				must(t, appendTo(f, strings.Repeat("a", size)))
				if !Covers(f) {
					t.Fatalf("append %d bypassed the journal", i)
				}
				must(t, f.Sync())
				time.Sleep(time.Millisecond)
			}
			time.Sleep(3 * rotationEvery)
			d.setHook(nil)
			for _, bytes := range flushedAt {
				if bytes > 300<<10 {
					t.Errorf("%d partitions: %d bytes were flushed at once", partitions, bytes)
				}
			}
			if len(dirty) > 0 {
				t.Errorf("%d partitions: never flushed: %v", partitions, dirty)
			}
		})
	}
}

// Each event happens between two steps of a rotation, and does not wait for it. Power is cut after
// every step, while commits continue.
func TestEventsDuringAGradualRotation(t *testing.T) {
	const partitions = 4
	for name, event := range map[string]func(d *disk, files []vfs.File){
		"nothing": func(*disk, []vfs.File) {},
		"stop":    func(d *disk, _ []vfs.File) { must(d.t, d.Stop()) },
		"restart": func(d *disk, _ []vfs.File) { must(d.t, d.Start(1<<20)) },
		"close": func(d *disk, files []vfs.File) {
			for _, f := range files[1:] {
				must(d.t, f.Close())
			}
		},
		"remount": func(d *disk, files []vfs.File) {
			d.Detach()
			must(d.t, errors.Join(d.Replay(), d.Start(1<<20)))
			f, err := d.OpenRW(pathOf(0))
			must(d.t, err)
			files[0] = f
		},
		"failed flush": func(d *disk, _ []vfs.File) {
			d.setHook(func(op vfs.Op) error {
				if op.Kind != vfs.OpSync || !strings.HasSuffix(op.Name, ".log") {
					return nil
				}
				d.hook = nil
				return syscall.EIO
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDisk(t)
				var files []vfs.File
				for p := range partitions {
					files = append(files, d.create(p))
					d.commit(files[p], "old")
				}
				d.commit(files[0], "+") // the largest goes first
				done := make(chan error, 1)
				go func() { done <- d.rotate(t.Context(), time.Minute) }()
				time.Sleep(maxStepPause / 2)
				event(d, files)
				if len(done) > 0 {
					t.Fatal("the rotation ended before the event did")
				}
				for step := range partitions {
					d.commit(files[0], "+")
					time.Sleep(maxStepPause)
					after := d.cutPower().replay()
					wantContent(t, after.mem, 0, "old"+strings.Repeat("+", step+2))
					for p := 1; p < partitions; p++ {
						wantContent(t, after.mem, p, "old")
					}
				}
				must(t, <-done)
			})
		})
	}
}

// The segment was queued with a whole step, and each event happens before its flush.
func TestBusySegmentIsFlushedOnlyIfItStillNeedsIt(t *testing.T) {
	for _, c := range []struct {
		name      string
		event     func(*disk, vfs.File)
		wantSyncs int
	}{
		{"nothing", func(*disk, vfs.File) {}, 1},
		{"abandoned", func(_ *disk, f vfs.File) { Abandon(f) }, 0},
		{"flushed", func(d *disk, f vfs.File) { must(d.t, errors.Join(d.Rotate(), appendTo(f, "a"))) }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk(t)
			f := d.create(0)
			for range fastStep / fastAppend {
				d.commit(f, strings.Repeat("x", fastAppend))
			}
			c.event(d, f)
			syncs := d.operationsOf(vfs.OpSync, func() {
				go d.Writeback.flushBusy(t.Context())
				synctest.Wait()
			})
			if syncs != c.wantSyncs {
				t.Errorf("%s: %d syncs, want %d", c.name, syncs, c.wantSyncs)
			}
		})
	}
}

// At this latency a step has up to 4 segments and 1 MiB.
func TestStepOfARotationEndsAtItsSegmentsOrBytes(t *testing.T) {
	for unflushed, want := range map[int]int{1: 4, 400_000: 2, 2 << 20: 1} {
		d := newDisk(t)
		for p := range 5 {
			f := d.create(p)
			d.commit(f, "a")
			f.(*segment).unflushed = unflushed
		}
		d.tuner.device.latency = slowLatency
		full, err := d.switchFiles()
		must(t, err)
		if step, _ := d.Writeback.nextStep(full, full.runs); len(step) != want {
			t.Errorf("with %d bytes each, the step has %d segments, want %d", unflushed, len(step), want)
		}
	}
}

// The journal file may be recycled only once the segment has been restored.
func TestSegmentThatFailsAfterItsStepCountsAsUnflushed(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	full, err := d.switchFiles()
	must(t, errors.Join(err, f.(*segment).flush()))
	if unflushed := d.Writeback.flushGradually(t.Context(), full, time.Second); len(unflushed) != 0 {
		t.Error("the flush after the switch does not count")
	}
	d.commit(f, "b")
	d.failSegment(f)
	if unflushed := d.Writeback.flushGradually(t.Context(), full, time.Second); len(unflushed) != 1 {
		t.Error("the failed segment counts as flushed")
	}
}
