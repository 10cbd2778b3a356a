package journal

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// captureLog returns the buffer that the journal logs to from now on.
func (d *disk) captureLog() *bytes.Buffer {
	var logged bytes.Buffer
	d.logger = slog.New(slog.NewTextHandler(&logged, nil))
	return &logged
}

func TestJournalThatCannotStartIsRetriedSlowlyAndReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		must(t, d.Stop())
		f, logged, attempts := d.create(0), d.captureLog(), 0
		d.setHook(func(op vfs.Op) error {
			if op.Kind != vfs.OpCreate {
				return nil
			}
			attempts++
			return syscall.EIO
		})
		ctx, stop := context.WithTimeout(t.Context(), 3*retryAfter-time.Second/2)
		defer stop()
		go func() {
			for ctx.Err() == nil {
				if err := appendTo(f, "a"); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Second * 9 / 10)
			}
		}()
		d.Maintain(ctx, func() Sizes {
			if ctx.Err() != nil {
				return Sizes{}
			}
			return Sizes{Due: 1 << 20, Limit: 1 << 20}
		})
		time.Sleep(time.Second) // the appends end
		if warnings := strings.Count(logged.String(), "level=WARN"); attempts != 3 || warnings != 1 {
			t.Errorf("%d attempts and %d warnings, want 3 and 1", attempts, warnings)
		}
	})
}

func TestRotationOfAStoppedJournalDoesNothing(t *testing.T) {
	d := newDisk(t)
	must(t, errors.Join(d.Stop(), d.Rotate()))
	if n := d.count("journal"); n != 0 {
		t.Errorf("there are %d journal files", n)
	}
}

// A journal whose files or names may not be durable must acknowledge nothing.
func TestJournalTakesNoEntriesAfterAFailedStartOrRotation(t *testing.T) {
	start := func(d *disk) error { return d.Start(1 << 20) }
	for _, c := range []struct {
		name      string
		operation func(*disk) error
		path      string
		kind      vfs.OpKind
	}{
		{"start: create", start, fileNames[1], vfs.OpCreate},
		{"start: write", start, fileNames[0], vfs.OpWriteAt},
		{"start: sync", start, fileNames[0], vfs.OpSync},
		{"start: sync the directory", start, root, vfs.OpSyncDir},
		{"rotation: write", (*disk).Rotate, fileNames[0], vfs.OpWriteAt},
		{"rotation: sync", (*disk).Rotate, fileNames[0], vfs.OpSync},
	} {
		d := newDisk(t)
		f := d.create(0)
		d.commit(f, "a")
		if strings.HasPrefix(c.name, "start") {
			must(t, d.Stop())
		}
		d.fail(c.path, syscall.EIO, c.kind)
		err := c.operation(d)
		d.setHook(nil)
		must(t, appendTo(f, "b"))
		if !errors.Is(err, syscall.EIO) || Covers(f) {
			t.Errorf("%s: got %v; the next append is journaled: %t", c.name, err, Covers(f))
		}
	}
}

func TestEnlargedJournalDefersWritebackWhileItIsGradual(t *testing.T) {
	const due = 8 * blockSize
	for _, c := range []struct {
		name                     string
		frames, limit            int64
		failed                   bool
		wantEnlarged, wantDefers bool
	}{
		{name: "at its usual size", frames: 10, limit: 10 * due},
		{name: "enlarged", frames: 11, limit: 10 * due, wantEnlarged: true, wantDefers: true},
		{name: "at its limit", frames: 14, limit: 2 * due, wantEnlarged: true},
		{name: "failed", frames: 11, limit: 10 * due, failed: true},
	} {
		synctest.Test(t, func(t *testing.T) { // the device is fast, because no time passes
			d := newDisk(t)
			d.tuner.resize(Sizes{Due: due, Limit: c.limit})
			f := d.create(0)
			for range c.frames {
				d.commit(f, "a")
			}
			if c.failed {
				d.fail("journal", syscall.EIO, vfs.OpSync)
				d.commit(f, "a")
			}
			if d.Enlarged() != c.wantEnlarged || d.Writeback.HasBacklog() != c.wantDefers {
				t.Errorf("%s: Enlarged is %t, and HasBacklog is %t", c.name, d.Enlarged(), d.Writeback.HasBacklog())
			}
		})
	}
}

func TestRotationLeavesTheFilesOfAJournalThatFailsMeanwhile(t *testing.T) {
	d := newDisk(t)
	f := d.create(0)
	d.commit(f, "a")
	full, err := d.switchFiles()
	must(t, err)
	d.fail(fileNames[1], syscall.EIO, vfs.OpSync)
	d.commit(f, "b")
	err = d.reclaim(full, full.runs)
	if !errors.Is(err, syscall.EIO) {
		t.Errorf("the rotation returned %v, want the journal's error", err)
	}
}

func TestRotationForgetsTheRunsThatItHasFlushed(t *testing.T) {
	d := newDisk(t)
	d.commit(d.create(0), "a")
	must(t, d.Rotate())
	if len(d.runs) > 0 {
		t.Errorf("the journal still has %v", d.runs)
	}
}

func TestStopFailsUnlessTheFilesAreDurablyGone(t *testing.T) {
	for _, c := range []struct {
		kind        vfs.OpKind
		fault, want error
	}{
		{vfs.OpRemove, vfs.ErrNotExist, nil},
		{vfs.OpRemove, syscall.EIO, syscall.EIO},
		{vfs.OpSyncDir, syscall.EIO, syscall.EIO},
	} {
		d := newDisk(t)
		d.fail(root, c.fault, c.kind)
		err := d.Stop()
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: Stop returned %v", c, err)
		}
	}
}
