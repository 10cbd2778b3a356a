package adoption

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
)

// spaceBudget adds up what an import or export needs on each file system.
type spaceBudget struct {
	// available returns the bytes and files that may be added to a directory, or -1 if that is unknown.
	available    func(dir string) (bytes, files int64)
	bytes, files map[uint64]int64 // by device
}

func newSpaceBudget(reserve kafkalog.Reserve) *spaceBudget {
	return &spaceBudget{reserve.Available, map[uint64]int64{}, map[uint64]int64{}}
}

// take fails if the file system of dir cannot hold this in addition to what was taken before.
func (b *spaceBudget) take(dir string, bytes, files int64) error {
	device := kafkalog.Device(dir)
	b.bytes[device] += bytes
	b.files[device] += files
	switch freeBytes, freeFiles := b.available(dir); {
	case freeBytes >= 0 && b.bytes[device] > freeBytes:
		return fmt.Errorf("not enough disk space in %s: about %s are needed, and %s are available beyond the broker's reserve: free some space, reduce retention or enlarge the disk",
			dir, FormatBytes(b.bytes[device]), FormatBytes(freeBytes))
	case freeFiles >= 0 && b.files[device] > freeFiles:
		return fmt.Errorf("not enough inodes in %s: about %d are needed and %d are available: enlarge the file system", dir, b.files[device], freeFiles)
	}
	return nil
}

func (h *Host) requireImportSpace(ctx context.Context, in *inspection, stopped bool) error {
	budget := newSpaceBudget(kafkalog.WhileServing)
	if stopped {
		budget = newSpaceBudget(kafkalog.WhileStopped)
	}
	for _, d := range h.dirsOf(in.plan) {
		// Surveying reads every segment's first block, which would make the downtime depend on the
		// amount of data. The import still stops at the reserve.
		if stopped && exists(d.Target) {
			continue
		}
		survey, err := kafkalog.Survey(ctx, d, in.includes())
		if err == nil {
			err = budget.take(d.Source, survey.NeededBytes, survey.NeededFiles)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// releaseIfFull deletes the import if err reports a full disk, because Kafka needs the space.
func (h *Host) releaseIfFull(err error) error {
	if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return err
	}
	if removeErr := removeAll(h.onAllDisks(importDir, sharesDir)); removeErr != nil {
		return errors.Join(err, removeErr)
	}
	return fmt.Errorf("%w; the import was deleted to leave the space to Kafka", err)
}
