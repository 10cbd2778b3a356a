package journal

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file starts, rotates and stops the journal. It has two files: commits go to the active one, and a
// rotation empties the other. A run is the entries of one segment, and to persist it is to make the segment
// durable without them.
//
// Invariant: a file is recycled or removed only after every run with entries in it has been persisted.
// After any error the journal stops accepting entries and keeps its files.

const (
	// rotationEvery matches the age at which Linux writes dirty pages back anyway.
	rotationEvery = 30 * time.Second
	// retryAfter is the pause before another attempt to start the journal.
	retryAfter = 10 * time.Second
)

// Sizes are those of a journal file, in bytes.
type Sizes struct {
	// Due is the size at which a rotation begins, as soon as the previous one has ended.
	Due int64
	// Limit is the size by which the previous rotation must have ended. A quarter beyond it,
	// appends bypass the journal.
	Limit int64
	// Ample means that the disk has far more free space than the write cache could need.
	Ample bool
}

// Maintain starts the journal after the first small append, rotates it, and replaces it after
// an error, until ctx ends. sizes returns zeros while the journal must not be started.
func (j *Journal) Maintain(ctx context.Context, sizes func() Sizes) {
	var flusher sync.WaitGroup
	defer flusher.Wait()
	flusher.Go(func() { j.Writeback.flushBusy(ctx) })
	switched := time.Now() // when the last rotation began
	failing := false       // the last attempt failed, and that has been logged
	for j.appended.Wait(ctx) {
		j.mu.Lock()
		accepting := j.accepting
		j.mu.Unlock()
		var err error
		if accepting { // it is running, so the next task is a rotation
			select {
			case <-ctx.Done():
				return
			case <-j.due:
			case <-time.After(rotationEvery):
			}
			filledIn := min(time.Since(switched), rotationEvery)
			switched = time.Now()
			j.tuner.resize(sizes())
			err = j.rotate(ctx, filledIn*2/3) // if the disk allows, it ends before the next is due
		} else if allowed := sizes(); allowed.Due > 0 {
			err = j.Start(allowed.Due) // it first stops a journal that has failed
			j.tuner.resize(allowed)
		} else {
			clock.Sleep(ctx, retryAfter)
		}
		if err != nil && !failing {
			j.logger.Warn("the commit journal failed; syncing each log separately until it works again",
				slog.Any("error", err))
		}
		failing = err != nil
		if failing {
			_ = j.Stop() // Start tries again
			clock.Sleep(ctx, retryAfter)
		}
	}
}

// Start creates the journal files, each of which will grow to about fileBytes. It must follow Replay.
func (j *Journal) Start(fileBytes int64) error {
	j.maintaining.Lock()
	defer j.maintaining.Unlock()
	if !j.replayed {
		return errors.New("the previous journal has not been replayed")
	}
	err := errors.Join(j.stop(), j.checkDir()) // another mount may have a journal to replay
	if err != nil {
		return err
	}
	var files [2]*file
	for i := 0; i < len(files) && err == nil; i++ {
		files[i], err = openFile(filepath.Join(j.dir, fileNames[i]), j.FS.Create)
		if err == nil {
			generation := uint64(i + 1) // 0 would mean that the file has no header
			err = files[i].recycle(generation, j.tuner.noteHeaderWrite)
		}
	}
	// Unlike the first writes, these allocate no blocks, and so show the latency of the device.
	rewriteSpare := func() error { return files[1].recycle(files[1].generation, j.tuner.noteHeaderWrite) }
	if err == nil {
		err = rewriteSpare()
	}
	if err == nil {
		err = j.tuner.measureQuietly(rewriteSpare)
	}
	if err == nil { // a replay must find the files before any commit relies on them
		err = j.FS.SyncDir(j.dir)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	// Even after an error the journal owns the files, so that Stop removes them.
	j.active = files[0]
	j.spare = files[1]
	j.accepting = err == nil
	j.tuner.startLocked(fileBytes)
	return err
}

// Rotate switches to the spare file, flushes the segments and recycles the other file. Commits
// continue meanwhile. After an error the journal takes no entries until the next Start.
func (j *Journal) Rotate() error { return j.rotate(context.Background(), 0) }

// rotate is Rotate, with the flushes spread over a period. Stop and Detach do not wait for it.
func (j *Journal) rotate(ctx context.Context, period time.Duration) error {
	j.rotating.Lock()
	defer j.rotating.Unlock()
	full, err := j.switchFiles()
	if full == nil {
		return err
	}
	unflushed := full.runs
	if period > 0 {
		unflushed = j.Writeback.flushGradually(ctx, full, period)
	}
	return j.reclaim(full, unflushed)
}

// fullFile is a journal file that takes no more frames. It may be recycled once the segment of each
// run has had a flush that began after the switch.
type fullFile struct {
	*file
	lastFrame uint64 // number of its last frame
	switched  uint64 // Journal.tick at the switch
	runs      []*run
}

// switchFiles directs further frames to the spare file. It returns nil if no rotation is needed.
func (j *Journal) switchFiles() (*fullFile, error) {
	j.maintaining.Lock()
	defer j.maintaining.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.awaitIdleLocked()
	if !j.accepting || j.active.end == firstFrame { // stopped, failed or empty
		return nil, j.err
	}
	j.active, j.spare = j.spare, j.active
	select {
	case <-j.due: // it concerned the previous file
	default:
	}
	j.tick++
	return &fullFile{file: j.spare, lastFrame: j.committed, switched: j.tick, runs: j.runs.all()}, nil
}

// reclaim persists the runs of a full file that are still unflushed, and recycles the file.
func (j *Journal) reclaim(full *fullFile, unflushed []*run) error {
	j.maintaining.Lock()
	defer j.maintaining.Unlock()
	j.mu.Lock()
	restarted := j.spare != full.file // the journal was stopped or detached since the switch
	stopped := !j.accepting || restarted
	err := j.err
	j.mu.Unlock()
	if stopped { // both files are left to Stop or Replay
		return err
	}
	// A crash before the new header is written replays this file once more, which is harmless.
	err = j.persist(unflushed)
	j.restoring.Lock()
	defer j.restoring.Unlock()
	if err == nil {
		err = full.recycle(j.active.generation+1, j.tuner.noteHeaderWrite)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil {
		j.accepting = false
		return err
	}
	for _, r := range full.runs {
		r.failure = failure{} // its entries may have been in this file
		continuesInActive := r.frame > full.lastFrame
		if !continuesInActive {
			j.runs.forget(r)
		}
	}
	return nil
}

// Stop flushes the segments and removes the journal files. After an error the files stay, and are
// still used for revocations.
func (j *Journal) Stop() error {
	j.maintaining.Lock()
	defer j.maintaining.Unlock()
	return j.stop()
}

// Enlarged reports whether Stop would free more space than a journal needs.
func (j *Journal) Enlarged() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.accepting && j.tuner.enlargedLocked()
}

// stopIfFull empties the journal if a log's file has run out of space. A replay could need space,
// and retention cannot free any in a log that does not open.
func (j *Journal) stopIfFull(path string, err error) {
	if !isDiskFull(err) || !j.isInPartitionDir(path) {
		return
	}
	j.mu.Lock()
	accepting := j.accepting
	j.mu.Unlock()
	if accepting {
		_ = j.Stop() // the entries stay, and Start tries again
	}
}

// stop is Stop for a caller that holds maintaining.
func (j *Journal) stop() error {
	j.mu.Lock()
	j.accepting = false
	runs := j.runs.all()
	err := j.checkMountLocked(j.mount)
	j.mu.Unlock()
	if err != nil {
		return err
	}
	err = j.persist(runs)
	if err != nil {
		return err
	}
	// The segments no longer need the journal or the write cache.
	j.Cache.space.remove()
	j.restoring.Lock()
	defer j.restoring.Unlock()
	// active may revoke runs in spare. It goes last, so that a crash in between does not revive them.
	for _, f := range []*file{j.spare, j.active} {
		err := j.discard(f)
		if err != nil {
			return err
		}
	}
	j.mu.Lock()
	files := j.resetLocked()
	j.mu.Unlock()
	closeFiles(files...)
	return nil
}

// resetLocked forgets all runs and frames, and returns the files to close. The caller also holds restoring.
func (j *Journal) resetLocked() []*file {
	j.awaitIdleLocked()
	files := []*file{j.active, j.spare}
	j.tuner.resetLocked()
	j.lastEntry = 0
	// Whoever waits for a frame no longer needs it. The highest such frame repeats the open one's revocations.
	j.committed = j.open.number + 1
	j.open = frame{}
	j.open.reset(j.committed + 1)
	j.sealed = frame{}
	j.revocations = nil
	j.active = nil
	j.spare = nil
	j.err = nil
	j.setAside = false
	clear(j.runs)
	return files
}

// discard durably removes a journal file, or sets it aside if it may hold the only copy of records.
func (j *Journal) discard(f *file) (err error) {
	if f == nil {
		return nil
	}
	if err := j.checkDir(); err != nil { // the name may now be that of a journal that awaits its replay
		return err
	}
	if j.setAside {
		aside := fmt.Sprintf("%s.%d%s", f.Name(), time.Now().UnixNano(), setAsideSuffix)
		err = j.FS.Rename(f.Name(), aside)
		if err == nil {
			j.logger.Error("set aside a commit journal that could not be applied completely; "+
				"delete it once all replicas are in sync", slog.String("file", aside))
		}
	} else {
		err = j.FS.Remove(f.Name())
	}
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return err
	}
	return j.FS.SyncDir(j.dir)
}

// Close closes the files that a failed Stop has left. The Journal must not be used afterwards.
func (j *Journal) Close() { closeFiles(j.active, j.spare) }

func closeFiles(files ...*file) {
	for _, f := range files {
		if f != nil {
			_ = f.Close() // every write that mattered was synced
		}
	}
}
