package log

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Open recovers a log from its files alone. It takes these steps:
//
//  1. Read the checkpoint file, which has the log start offset and the recovery point.
//  2. Complete what a crash interrupted: a compaction, a deletion of records, a truncation.
//  3. Open the segments (opensegments.go). Those above the recovery point are scanned, and a torn write at
//     the end of the newest is truncated.
//  4. Derive the epochs, the producer state and the transaction indexes from their files and the scan
//     (openstate.go).
//  5. Write the epoch file and the checkpoint file, if the next Open needs them.
//
// The result is a version, the immutable state of the log that readers see (version.go). A start mark is a file
// whose name records a new log start offset when the disk is full (startmark.go). A skip records corrupt batches
// that were passed over while state was derived from the log (skipped.go).
//
// Invariants:
//   - Every record of the opened log is durable.
//   - Lost segments never raise a log start offset that is known, because followers would delete their copies.
//   - A log opens on a full disk, so that retention can free space. Writes that only save time may fail.
//   - A crash during Open leaves files that the next Open can recover.

// Recovery is what Open found.
type Recovery struct {
	// Clean means that the log was closed cleanly and needed no scan.
	Clean bool
	// ScannedBytes were read and checked.
	ScannedBytes int64
	// RebuiltIndexes counts the segments whose index files were missing or damaged.
	RebuiltIndexes int
	// CutBytes were truncated from the newest segment at offset CutAt because of CutCause. This is
	// normal after a crash, which may tear unsynced writes.
	CutBytes int64
	CutAt    id.Offset
	CutCause error
	// Rot means that the bad batch had been synced or is followed by a valid one, which indicates
	// disk corruption. The truncated bytes are saved in a .damaged file.
	Rot bool
	// LostBelow, unless 0, means that synced records between the log end and this offset are lost.
	LostBelow id.Offset
	// Damaged lists corruption in sealed segments and markers, and any that this or an earlier run skipped
	// while it rebuilt the log's state. It is left for the caller to repair.
	Damaged []*CorruptError
}

// log logs any corruption, loss or truncation that recovery found.
func (r *Recovery) log(logger *slog.Logger, dir string, logEnd id.Offset) {
	logger = logger.With("dir", dir, "log_end", logEnd)
	for _, d := range r.Damaged {
		logger.Error("log segment is corrupt and must be restored from another replica",
			"offset", d.Offset, "error", d.Error())
	}
	if r.LostBelow > 0 {
		logger.Error("synced records are missing from the log", "lost_below", r.LostBelow)
	}
	if r.CutBytes > 0 {
		logger.Warn("truncated an incomplete or corrupt batch at the end of the log",
			"bytes", r.CutBytes, "offset", r.CutAt, "bit_rot", r.Rot, "cause", r.CutCause.Error())
	}
}

// Open opens or creates a log. After a crash it truncates a torn tail and rebuilds indexes, epochs
// and producer state. All remaining records are then durable. now, in milliseconds, becomes the
// last-seen time of the producers found by the scan. The caller must ensure that only one process
// opens the directory.
//
// Errors: ErrTopicMismatch, ErrLegacyFormat, an invalid Config, I/O errors.
func Open(fsys vfs.FS, dir string, cfg Config, now int64) (*Log, Recovery, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, Recovery{}, fmt.Errorf("open log %s: %w", dir, err)
	}
	l := unopened(fsys, dir, cfg)
	o := newOpener(l, now)
	found, err := o.open()
	if err != nil {
		for _, f := range o.opened {
			err = errors.Join(err, f.Close())
		}
		if errors.Is(err, errSplit) { // this ends, because each split shortens the newest segment
			return Open(fsys, dir, cfg, now)
		}
		return nil, Recovery{}, fmt.Errorf("open log %s: %w", dir, err)
	}
	l.adopt(found)
	o.report.log(cfg.Logger, dir, found.version.end)
	return l, o.report, nil
}

// opener runs one Open, as Kafka's LogLoader does. It owns the version and the segment files until it returns them, and
// fills the log's fields through their methods. Nobody else has those yet, so it takes no locks. The invariants of Open
// are its own. After an error the caller closes the files in opened, and discards the opener and the log.
type opener struct {
	files logFiles
	cfg   Config
	now   int64

	// These are fields of the log.
	compaction *compactionState
	producers  *producerState
	recovery   *recoveryState
	reader     *logReader
	replayer   *replayer
	linked     *linkedSegments

	// These become the result.
	v          version
	bytesSince int64      // bytes of the segment read last that follow its last index entry
	settled    bool       // Close has nothing to write
	opened     []vfs.File // the segments opened so far
	report     Recovery

	// cp is the checkpoint file, or zero if there is no valid one. Its log start offset is raised to
	// Config.StartsAt and to any start mark.
	cp checkpoint
	// startKnown means that this broker has used the directory before, so that cp.start can be trusted.
	startKnown bool
	// placeholder is the base of the empty segment that this Open created in place of lost ones.
	placeholder id.Offset
	// skippedFiles are the skips that earlier runs have recorded.
	skippedFiles []skippedBatches
	// epochsOnDisk is the content of the epoch file, or nil if there is none that can be read.
	epochsOnDisk  []EpochStart
	epochsCorrupt bool

	// trustedEnd is the offset below which a scan reads only headers. It is Config.DurableTo, or 0 once the
	// newest segment has turned out to end below that.
	trustedEnd id.Offset
	// sawTrustedEnd means that the last scan found a batch that ends at trustedEnd.
	sawTrustedEnd bool
	// scanned holds the epochs found by scanning from offset scannedFrom.
	scanned     epochScan
	scannedFrom id.Offset
	// producerScan follows the same scan, and is nil without one. rollSnapshots has its snapshots if they are valid.
	producerScan  *producerScan
	rollSnapshots map[id.Offset][]byte
	// mustRewrite makes the next scan, that of the newest segment, rewrite the bytes that are not
	// known to be durable. rewritten says that there were some.
	mustRewrite, rewritten bool
}

// newOpener returns the opener of a log from unopened.
func newOpener(l *Log, now int64) *opener {
	return &opener{
		files:       l.files,
		cfg:         l.segments.writer.cfg,
		now:         now,
		compaction:  &l.compaction,
		producers:   &l.producers,
		recovery:    &l.recovery,
		reader:      &l.reader,
		replayer:    &l.replayer,
		linked:      &l.segments.linked,
		placeholder: noPlaceholder,
		trustedEnd:  l.segments.writer.cfg.DurableTo,
	}
}

// noPlaceholder is opener.placeholder if no segments were lost.
const noPlaceholder id.Offset = -1

// open takes the steps that are listed at the top of this file.
func (o *opener) open() (loadedLog, error) {
	hasCheckpoint, err := o.checkDirectory()
	if err != nil {
		return loadedLog{}, err
	}
	bases, err := o.listSegments()
	if err != nil {
		return loadedLog{}, err
	}
	err = o.openSegments(bases)
	if err != nil {
		return loadedLog{}, err
	}
	err = o.completeVersion()
	if err != nil {
		return loadedLog{}, err
	}
	snapshotAt, err := o.recoverTransactions()
	if err != nil {
		return loadedLog{}, err
	}
	err = o.awaitUnreadableState()
	if err != nil {
		return loadedLog{}, err
	}
	err = o.prepareNextOpen(priorState{
		hasCheckpoint:     hasCheckpoint,
		hasSegments:       len(bases) > 0,
		hasFinalSnapshot:  snapshotAt == o.v.end,
		lostSyncedRecords: o.cfg.DurableTo > o.v.end,
	})
	if err != nil {
		return loadedLog{}, err
	}
	o.reportSkipped()
	return loadedLog{version: o.v, syncedEnd: o.v.end, bytesSince: o.bytesSince, settled: o.settled}, nil
}

// checkDirectory reads the checkpoint file, and refuses a directory of another topic or with an old message format.
func (o *opener) checkDirectory() (hasCheckpoint bool, err error) {
	err = vfs.EnsureDir(o.files.fs, o.files.dir)
	if err != nil {
		return false, err
	}
	o.cp, hasCheckpoint, err = readCheckpoint(o.files.fs, o.files.dir)
	if err != nil {
		return false, err
	}
	o.cp.start = max(o.cp.start, o.cfg.StartsAt)
	o.startKnown = hasCheckpoint || o.cfg.DurableTo > 0
	mayBeKafkas := !o.startKnown && !o.isOwnFirstSegment()
	if mayBeKafkas { // recovery must not change it before it knows the format
		err = rejectLegacySegments(o.files.fs, o.files.dir)
		if err != nil {
			return false, err
		}
	}
	return hasCheckpoint, checkTopic(o.files.fs, o.files.dir, o.cfg.TopicID)
}

// isOwnFirstSegment reports whether the directory has this topic's ID and has never rolled, which explains
// a missing checkpoint. The scan itself then rejects older message formats before it changes any record.
func (o *opener) isOwnFirstSegment() bool {
	topic, err := ReadMetadata(o.files.fs, o.files.dir)
	if err != nil || topic != o.cfg.TopicID {
		return false
	}
	bases, err := offsetsOf(o.files.fs, o.files.dir, logSuffix)
	neverRolled := len(bases) == 1 && bases[0] == 0
	return err == nil && neverRolled
}

// openSegments adds the segments with these base offsets to the version, or else a new one.
func (o *opener) openSegments(bases []id.Offset) error {
	o.scannedFrom = All
	if len(bases) == 0 {
		return o.create(o.cp.start)
	}
	newest := len(bases) - 1
	for i, base := range bases[:newest] {
		err := o.openSealed(base, bases[i+1])
		err = o.restoreLostMap(base, bases[i+1], err)
		if err != nil {
			return err
		}
	}
	return o.openNewest(bases[newest])
}

// completeVersion adds the log start offset, the skips and the epochs to the version.
func (o *opener) completeVersion() error {
	if err := o.resolveStart(); err != nil {
		return err
	}
	if err := o.compaction.clampCleaned(o.v.end); err != nil {
		return err
	}
	if err := o.loadSkipped(); err != nil {
		return err
	}
	if err := o.loadEpochs(); err != nil {
		return err
	}
	// No bytes may be sent without a check of their CRC until this process has read them.
	for _, s := range o.v.sealed {
		s.verified = verifiedFrom(s.size)
	}
	o.v.active.boundIndexes()
	o.v.active.verified = verifiedFrom(o.v.active.size)
	o.reader.learnLastBatch(&o.v)
	return nil
}

// priorState is what Open found in the directory.
type priorState struct {
	hasCheckpoint     bool
	hasSegments       bool
	hasFinalSnapshot  bool // no batch follows the producer snapshot
	lostSyncedRecords bool // the log ends below Config.DurableTo
}

// prepareNextOpen writes the epoch file and the checkpoint file where they are needed. Each write costs two
// syncs, which matters when thousands of logs are opened at once.
func (o *opener) prepareNextOpen(prior priorState) error {
	isAsClosed := !prior.lostSyncedRecords && o.report.Clean && prior.hasFinalSnapshot
	if isAsClosed {
		o.settled = true
		return nil
	}
	epochsSum := o.cp.epochs
	hasStaleEpochsSum := false
	if o.epochFileOutdated() {
		hasStaleEpochsSum = o.cp.epochs != 0
		epochsSum = o.v.rebuildableEpochsSum()
		err := ignoreDiskFull(o.files.writeEpochs(o.v.epochs))
		if err != nil {
			return err
		}
	}
	hasNoState := o.v.end == 0 && len(o.v.epochs) == 0 && len(o.producers.byID) == 0
	neverUsed := !prior.lostSyncedRecords && !prior.hasCheckpoint && hasNoState
	if neverUsed { // a missing checkpoint file reads as zeros
		o.settled = true
		o.report.Clean = prior.hasSegments
		return nil
	}
	if !o.needsCheckpoint(prior, hasStaleEpochsSum) {
		return nil
	}
	next := checkpoint{start: o.v.start, recovery: o.v.end, epochs: epochsSum}
	return ignoreDiskFull(o.recovery.writeCheckpoint(next))
}

// needsCheckpoint reports whether Open must replace the checkpoint file. That also changes the log's
// directory, and so invalidates every description of the log, such as the one in barnabas.closed.
func (o *opener) needsCheckpoint(prior priorState, hasStaleEpochsSum bool) bool {
	switch {
	case prior.lostSyncedRecords:
		return true // once the log has regrown, a description of the lost records would look valid
	case hasStaleEpochsSum:
		return true // the next Open would take the new epoch file for corrupt
	case o.report.CutBytes > 0 && o.trustedEnd == 0:
		return true // nothing shows that the truncated bytes were not described
	case o.v.start != o.cp.start:
		return true // the log start offset must not depend on which segments remain
	case o.v.end < o.cp.recovery:
		return true // the recovery point would vouch for records that are yet to be written
	}
	return o.report.ScannedBytes >= cheapScan // otherwise another scan is cheaper
}

// epochFileOutdated reports whether Open must rewrite the epoch file. As in a running log, the file may lack the
// epochs that begin in the active segment: every recovery scans that segment, and a roll or Close writes them.
func (o *opener) epochFileOutdated() bool {
	epochs := o.v.epochs
	stored := len(o.epochsOnDisk)
	if o.epochsCorrupt || stored >= len(epochs) {
		return !slices.Equal(epochs, o.epochsOnDisk)
	}
	isPrefix := slices.Equal(epochs[:stored], o.epochsOnDisk)
	lacksSealedEpoch := epochs[stored].Start < o.v.active.base
	return !isPrefix || lacksSealedEpoch
}

// cheapScan is how many bytes are scanned in the time that a checkpoint takes to be written.
const cheapScan = 1 << 20

// ignoreDiskFull drops ENOSPC from a write that is only an optimization. A log must open on a full
// disk, so that retention can free space.
func ignoreDiskFull(err error) error {
	if errors.Is(err, syscall.ENOSPC) {
		return nil
	}
	return err
}

// create makes the first segment of an empty log: a new one, or one whose TruncateFullyAndStartAt was interrupted.
func (o *opener) create(base id.Offset) error {
	if err := o.producers.clearHistory(); err != nil {
		return err
	}
	a, err := createSegment(o.files.fs, o.files.dir, base, o.now)
	if err != nil {
		return err
	}
	o.opened = append(o.opened, a.log)
	o.v.active = a
	o.v.end = base
	return nil
}

// listSegments returns the base offsets of the log's segments in order. It first completes an interrupted
// compaction, SetLogStart or truncation.
func (o *opener) listSegments() ([]id.Offset, error) {
	err := o.compaction.load()
	if err != nil {
		return nil, err
	}
	names, err := o.files.finishSwaps()
	if err != nil {
		return nil, err
	}
	err = o.recoverMarks(names)
	if err != nil {
		return nil, err
	}
	var bases []id.Offset
	for _, name := range names {
		if base, ok := parseSegmentName(name, logSuffix); ok {
			bases = append(bases, base)
		}
		if s, ok := parseSkippedName(name); ok {
			o.skippedFiles = append(o.skippedFiles, s)
		}
	}
	// A segment is deleted if the next one begins at or below the log start offset.
	for len(bases) > 1 && bases[1] <= o.cp.start {
		err := removeFiles(o.files.fs, o.files.dir, bases[0], logSuffix)
		if err != nil {
			return nil, err
		}
		bases = bases[1:]
	}
	lostOldest := o.startKnown && len(bases) > 0 && bases[0] > o.cp.start
	if lostOldest {
		err := o.createPlaceholder()
		if err != nil {
			return nil, err
		}
		bases = slices.Insert(bases, 0, o.placeholder)
	}
	return bases, o.removeOrphans(names, bases)
}

// recoverMarks takes the log start from the marks and completes an interrupted freeSpace.
func (o *opener) recoverMarks(names []string) error {
	start, marks := markedStart(names)
	if len(marks) == 0 {
		return nil
	}
	o.recovery.addMarks(marks...)
	o.cp.start = max(o.cp.start, start)
	o.startKnown = true
	if err := o.files.fs.SyncDir(o.files.dir); err != nil { // after a kill the name may be in memory only
		return err
	}
	return o.recovery.tidyMarks(start)
}

// createPlaceholder creates an empty segment at the log start offset, in place of lost ones. It is then reported
// as corrupt. Advancing the log start offset instead would make followers delete their copies.
func (o *opener) createPlaceholder() error {
	f, err := o.files.fs.Create(segmentPath(o.files.dir, o.cp.start, logSuffix))
	if err != nil {
		return err
	}
	o.placeholder = o.cp.start
	return f.Close()
}

// removeOrphans removes the leftovers among names, and the indexes and maps of segments that are not in bases.
func (o *opener) removeOrphans(names []string, bases []id.Offset) error {
	hasSegment := map[id.Offset]bool{}
	for _, base := range bases {
		hasSegment[base] = true
	}
	for _, name := range names {
		for _, suffix := range []string{indexSuffix, timeIndexSuffix, txnIndexSuffix, positionMapSuffix} {
			base, ok := parseSegmentName(name, suffix)
			switch {
			case !ok:
			case hasSegment[base]:
				// A transaction index must be maintained even if its transactions were truncated.
				o.producers.noteTransactional(suffix == txnIndexSuffix)
			default:
				err := removeFiles(o.files.fs, o.files.dir, base, suffix)
				if err != nil {
					return err
				}
			}
		}
		if isLeftover(name) {
			err := o.files.fs.Remove(filepath.Join(o.files.dir, name))
			if err != nil && !errors.Is(err, vfs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// isLeftover says that a file is no part of the log, and may be removed at any time.
func isLeftover(name string) bool {
	isTemporary := strings.HasSuffix(name, ".tmp") && !strings.HasSuffix(name, startSuffix)
	return isTemporary || strings.HasSuffix(name, deletedSuffix)
}

// resolveStart sets the log start offset. If that is above the log end, it completes the
// interrupted TruncateFullyAndStartAt.
func (o *opener) resolveStart() error {
	first := o.v.active.base
	if len(o.v.sealed) > 0 {
		first = o.v.sealed[0].base
	}
	o.v.start = max(o.cp.start, first)
	if o.v.start <= o.v.end {
		return nil
	}
	// The segments are removed from the newest on, so that a crash leaves no gap between them.
	err := o.files.removeSegment(o.v.active.base, o.v.active.log)
	for _, s := range slices.Backward(o.v.sealed) {
		if err == nil {
			err = o.files.removeSegment(s.base, s.log)
		}
	}
	if err != nil {
		return err
	}
	o.opened = nil
	o.v = version{start: o.cp.start}
	o.scanned = epochScan{}
	o.scannedFrom = o.cp.start
	o.report.Clean = false
	o.bytesSince = 0
	return o.create(o.cp.start)
}
