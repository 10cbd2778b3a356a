package migrate

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// This file checks that an import fits on the host's disks. A survey estimates what importing one log directory
// needs. Segments in old message formats are either converted into copies, or hard-linked and converted on reads,
// which saves space. A kafkalog.Reserve is the space that must stay free for the broker.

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
		return fmt.Errorf("not enough disk space in %s: about %s are needed, "+
			"and %s are available beyond the broker's reserve: free some space, reduce retention or enlarge the disk",
			dir, FormatBytes(b.bytes[device]), FormatBytes(freeBytes))
	case freeFiles >= 0 && b.files[device] > freeFiles:
		return fmt.Errorf("not enough inodes in %s: about %d are needed and %d are available: enlarge the file system",
			dir, b.files[device], freeFiles)
	}
	return nil
}

// planLinks reports whether sealed segments in old message formats are linked, and if so deducts the
// savings from the surveys. Unless links are required, copies that fit are preferred: they are cheaper to read.
func (b *spaceBudget) planLinks(surveys []kafkalog.DirSurvey, required bool) (link bool) {
	needed, saved := map[uint64]int64{}, map[uint64]int64{}
	link = required
	for _, s := range surveys {
		device := kafkalog.Device(s.Source)
		needed[device] += s.NeededBytes
		saved[device] += s.LinkingSaves
		free, _ := b.available(s.Source)
		copiesFit := free < 0 || needed[device] <= free
		linksHelp := !copiesFit && saved[device] > 0
		link = link || linksHelp
	}
	for i := 0; link && i < len(surveys); i++ {
		surveys[i].NeededBytes -= surveys[i].LinkingSaves
	}
	return link
}

// mustLink reports whether the operator, or an earlier step of this migration, has chosen links.
func (s *Site) mustLink(chosenNow bool) bool {
	remembered := s.record.LinksOldSegments && s.record.Phase != rolledBack
	return !s.ZooKeeperOnly && (chosenNow || remembered)
}

// planImportSpace decides plan.LinksOldSegments, and fails if the import would not fit.
func (imp *importer) planImportSpace(ctx context.Context, in *inspection, pass importPass) error {
	budget := newSpaceBudget(kafkalog.WhileServing)
	if pass == finalPass {
		budget = newSpaceBudget(kafkalog.WhileStopped)
	}
	var surveys []kafkalog.DirSurvey
	for _, d := range imp.dirsOf(in.plan) {
		// Surveying reads every segment's first block, which would make the downtime depend on the
		// amount of data. The import still stops at the reserve.
		if pass == finalPass && exists(d.Target) {
			continue
		}
		survey, err := kafkalog.Survey(ctx, d, in.includes())
		if err != nil {
			return err
		}
		surveys = append(surveys, survey)
	}
	in.plan.LinksOldSegments = budget.planLinks(surveys, imp.mustLink(imp.LinkOldSegments))
	for _, s := range surveys {
		err := budget.take(s.Source, s.NeededBytes, s.NeededFiles)
		if err != nil {
			return err
		}
	}
	return nil
}

// releaseIfFull deletes the import if err reports a full disk, because Kafka needs the space.
func (imp *importer) releaseIfFull(err error) error {
	if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return err
	}
	if removeErr := removeAll(imp.onAllDisks(importDir, coordinatorsDir)); removeErr != nil {
		return errors.Join(err, removeErr)
	}
	if !imp.mustLink(imp.LinkOldSegments) {
		err = fmt.Errorf("%w (with --link-old-segments, message formats 0 and 1 need less)", err)
	}
	return fmt.Errorf("%w; the import was deleted to leave the space to Kafka", err)
}
