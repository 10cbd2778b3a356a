package log

import (
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// DescriptionStore saves descriptions (description.go) of the open logs of a log directory, so that a start after a
// crash reads only what was appended since. A start resumes a log from a valid one, and otherwise needs a full Open,
// which scans the files. See docs/dev/design/log-recovery.md.
//
// Saving takes two steps. Capture encodes the description, which then waits in memory. Flush appends it
// to barnabas.recovery once something else has synced its records. A DescriptionStore never syncs a log.
//
// Invariants:
//   - A description is written only once all its records are durable.
//   - A written description is never revoked explicitly. It includes the stamp (modification time) of the log's
//     directory, and is valid only while that is unchanged. Whatever removes or replaces described records
//     creates, renames or removes a file there, in earlier releases too. Even a truncation within a segment first
//     replaces the log's checkpoint file. Appends and in-place repairs of corrupt batches leave a description valid. So
//     does dropping an epoch without records, which a saved description therefore omits (describeRunning).
//   - That stamp was seen by two calls of Capture. The clock of the file system has thus advanced, and a
//     later change cannot get the same stamp.
//
// DescriptionStore.Open may be called concurrently. The other methods belong to one goroutine.
type DescriptionStore struct {
	file        descriptionFile
	pending     map[*Log]namedDescription // captured, but their records may not be synced yet
	flushErrors int                       // each of them may have cost any entry of the file
}

// describedState is what a DescriptionStore remembers about one log.
type describedState struct {
	dirStampAtLastCapture stamp
	// last is the description that was captured last, or else the one from which the log was opened.
	last descriptionSummary
}

// descriptionSummary has enough of a description to decide whether it is still valid, and how far the log is ahead.
type descriptionSummary struct {
	dirStampWhenDescribed stamp  // zero if there is no valid description
	gen                   uint64 // version.gen, which rises when records are removed or replaced, or the log closes
	flushErrors           int    // of the DescriptionStore at that time
	logEnd                id.Offset
	activeBase            id.Offset
	activeSize            int64
	encodedSize           int64
}

// newDescribedState returns the state of a log whose last description is d.
func newDescribedState(d *description, encodedSize, flushErrors int) describedState {
	return describedState{
		dirStampAtLastCapture: d.dirStampWhenDescribed,
		last: descriptionSummary{
			dirStampWhenDescribed: d.dirStampWhenDescribed,
			gen:                   d.version.gen,
			flushErrors:           flushErrors,
			logEnd:                d.version.end,
			activeBase:            d.version.active.base,
			activeSize:            d.version.active.size,
			encodedSize:           int64(encodedSize),
		},
	}
}

// sealedBacklog is about what a full Open reads of a sealed segment and its indexes at most.
const sealedBacklog = 64 << 10

// NewDescriptionStore returns the DescriptionStore of the logs below root. It does not access the disk.
func NewDescriptionStore(fsys vfs.FS, root string) *DescriptionStore {
	return &DescriptionStore{
		file: descriptionFile{fs: fsys, path: filepath.Join(root, recoveryFile),
			entries: map[string][]descriptionLocation{}},
		pending: map[*Log]namedDescription{},
	}
}

// Load finds the descriptions of earlier processes.
func (ds *DescriptionStore) Load() { ds.file.load() }

// Remove deletes all saved descriptions at once, for a caller that knows the segments may lack described records.
func (ds *DescriptionStore) Remove() error {
	return ds.file.remove()
}

// Open resumes a log from its saved description, or from the one in closed, which is from the last clean shutdown.
// It returns nil if the log needs a full Open.
//
// If the directory has changed since the first was saved, the one from the shutdown may be the later one, and
// open accepts it only by its own stamp. It does not repeat the other checks of matchFiles, so it resumes an active
// segment that someone has hard-linked since the shutdown. If the directory matches the saved description but the
// records do not, something is wrong with the log, and only a full Open may decide what.
func (ds *DescriptionStore) Open(closed *Closed, dir string, cfg Config, now int64) *Log {
	fsys := ds.file.fs
	atShutdown := decodeDescription(closed.lookup(dir))
	whileRunning := decodeDescription(ds.file.lookup(filepath.Base(dir)))
	if whileRunning == nil {
		return atShutdown.open(fsys, dir, cfg, now)
	}
	leftovers, matches := whileRunning.matchFiles(logFiles{fsys, dir})
	if atShutdown.supersedes(whileRunning) || !matches {
		return atShutdown.open(fsys, dir, cfg, now)
	}
	l := whileRunning.open(fsys, dir, cfg, now)
	if l == nil {
		return nil // atShutdown is outdated or has fewer records, so it could hide the mismatch
	}
	for _, path := range leftovers {
		_ = fsys.Remove(path) // the next start after a crash tries again
		// The removal changes the directory, so the log needs a new description.
		l.described.last.dirStampWhenDescribed = stamp{}
	}
	return l
}

// supersedes reports whether d, which may be nil, describes the same files as other, and at least as many records.
func (d *description) supersedes(other *description) bool {
	if d == nil {
		return false
	}
	return d.dirStampWhenDescribed == other.dirStampWhenDescribed && d.version.end >= other.version.end
}

// matchFiles reports whether a log's directory is unchanged and has nothing that needs a full Open. It returns
// the temporary files of the compactions and deletions that were under way, which the caller may remove.
func (d *description) matchFiles(files logFiles) (leftovers []string, matches bool) {
	active, err := files.fs.Stat(segmentPath(files.dir, d.version.active.base, logSuffix))
	switch {
	case err != nil:
		return nil, false
	case active.HardLinked:
		return nil, false // an append would change the other name too; a full Open makes a private copy
	case files.dirStamp() != d.dirStampWhenDescribed:
		return nil, false // something other than an append has happened
	}
	names, err := files.fs.ReadDir(files.dir)
	segments := 0
	for _, name := range names {
		_, isSegment := parseSegmentName(name, logSuffix)
		_, _, isSwap := parseSwapName(name)
		_, isStartMark := parseSegmentName(name, startSuffix)
		switch {
		case isSwap || isStartMark:
			// A swap file commits a compaction. A start mark commits a deletion on a full disk (startmark.go).
			return nil, false // only a full Open completes these
		case isSegment:
			segments++
		case isLeftover(name):
			leftovers = append(leftovers, filepath.Join(files.dir, name))
		}
	}
	describedSegments := len(d.version.sealed) + 1
	return leftovers, err == nil && segments == describedSegments
}

// dirStamp is zero after an error.
func (d logFiles) dirStamp() stamp {
	info, err := d.fs.Stat(d.dir)
	if err != nil {
		return stamp{}
	}
	return stampOf(info)
}

// onlyAppendedTo reports whether nothing is known to have invalidated the last description of a log, whose
// current version is v. It does not access the disk.
func (ds *DescriptionStore) onlyAppendedTo(l *Log, v *version) bool {
	last := &l.described.last
	switch {
	case last.dirStampWhenDescribed == stamp{}:
		return false // there is none
	case last.dirStampWhenDescribed != l.described.dirStampAtLastCapture:
		return false // a file was created, renamed or removed
	case last.flushErrors != ds.flushErrors:
		return false // a failed Flush may have lost it
	case last.gen != v.gen:
		return false // records were removed or replaced, or the log was closed
	case last.activeBase != v.active.base:
		return false // the log has rolled
	}
	return true
}

// Backlog estimates the bytes that a new description would save a start from reading, which are the log's backlog, and
// the bytes that it would cost to write. The cost is the size of the last captured one, or 0 if none is still valid.
// Backlog does not access the disk, so some changes of the log's files count only after a Capture.
func (ds *DescriptionStore) Backlog(l *Log) (saved, cost int64) {
	v := l.segments.current.Load()
	if ds.onlyAppendedTo(l, v) {
		last := &l.described.last
		return v.active.size - last.activeSize, last.encodedSize
	}
	// Without a valid description, a start scans the active segment and examines each sealed one.
	saved = v.active.size
	for _, s := range v.sealed {
		saved += min(s.size, sealedBacklog)
	}
	return saved, 0
}

// Capture describes a log for the next Flush if its backlog is at least minBacklog, and returns the size of the
// description. again means that a later call may succeed even if the log is neither changed nor synced.
//
// The caller must keep calls for one log further apart than the resolution of modification times. A directory's
// time counts only when it is seen for the second time, because a further change could otherwise get the same.
func (ds *DescriptionStore) Capture(l *Log, minBacklog int64) (bytes int64, again bool) {
	if !ds.isBeingSynced(l) {
		return 0, false
	}
	if _, isPending := ds.pending[l]; isPending {
		return 0, true
	}
	previousStamp := l.described.dirStampAtLastCapture
	currentStamp := l.files.dirStamp()
	l.described.dirStampAtLastCapture = currentStamp // before Backlog, which compares it
	backlog, _ := ds.Backlog(l)
	switch {
	case backlog < minBacklog:
		return 0, false
	case currentStamp == stamp{}:
		return 0, false // without a usable stamp, no start could validate the description
	case currentStamp != previousStamp:
		return 0, true // this stamp is seen for the first time
	}
	d := describeRunning(l)
	switch {
	case d == nil:
		return 0, true // for example, a roll has yet to end
	case d.dirStampWhenDescribed != previousStamp:
		return 0, true // the directory changed before describeRunning had locked the log
	}
	encoded := d.encode()
	l.described = newDescribedState(d, len(encoded), ds.flushErrors)
	ds.pending[l] = namedDescription{filepath.Base(l.files.dir), encoded}
	return int64(len(encoded)), false
}

// isBeingSynced is false for a log that nobody syncs, whose description would wait in memory for ever.
func (ds *DescriptionStore) isBeingSynced(l *Log) bool {
	v := l.segments.current.Load()
	synced := l.SyncedEnd()
	// A fully synced log needs no further sync. Any other must show that something syncs it. A roll syncs in any
	// case, so only a sync within the active segment, and beyond the last valid description, shows that.
	syncedAnyway := v.active.base
	if ds.onlyAppendedTo(l, v) {
		syncedAnyway = l.described.last.logEnd
	}
	fullySynced := synced >= v.end
	return fullySynced || synced > syncedAnyway
}

// describeRunning describes an open log, and may make its Close write more. It returns nil if the log would now
// need a full Open.
func describeRunning(l *Log) *description {
	l.segments.writer.Lock()
	defer l.segments.writer.Unlock()
	v, err := l.segments.appendable()
	if err != nil || !l.rolls.idle() { // the files of an unfinished roll are not durable
		return nil
	}
	d, err := newDescription(l, v)
	if d == nil || err != nil {
		return nil // the log has state that no description holds, or a stat failed; a later Capture tries again
	}
	// Synced records may be only in the commit journal (package journal), from which a start writes them to the
	// file. The file's stamp thus proves nothing, and a zero one makes the start look for appends (catchup.go).
	d.activeStampAtClose = stamp{}
	// An epoch without records is left out. A truncation drops such an epoch without changing the directory, so
	// the description would stay valid and bring it back.
	d.version.epochs = cutEpochs(v.epochs, v.end)
	if len(d.version.epochs) < len(v.epochs) {
		// A log is settled if its files already have all its state, and Close then writes nothing. This description
		// would stay valid, and a log that resumed from it after a clean Close would lack the epoch. Making Close
		// rewrite the files changes the stamp, which invalidates the description.
		l.segments.writer.settled = false
	}
	// Thinning divides the segment's bytes into cells, and keeps the first index entry of each (thinning.go). Cells
	// as wide as in a segment of at least 1 GiB keep the indexes below 0.01% of the size of the records. The newest
	// entry stays too, because a start reads from there to check the last batch.
	a := &d.version.active
	size := max(a.size, 1<<30)
	a.thinTimes(indexLimit{cells: timeIndexLimit.cells, newest: 1}, size)
	a.thinOffsets(indexLimit{cells: offsetIndexLimit.cells, newest: 1}, size)
	return d
}

// Flush writes the captured descriptions whose records have been synced. After an error, every log has
// its whole backlog again.
func (ds *DescriptionStore) Flush() error {
	var durable []namedDescription
	for l, d := range ds.pending {
		// The synced end is read before the version. If it belongs to records that have replaced the described
		// ones, the version then reveals the truncation.
		synced := l.SyncedEnd()
		switch {
		case !ds.onlyAppendedTo(l, l.segments.current.Load()):
			delete(ds.pending, l) // it is outdated
		case l.Failed() != nil:
			delete(ds.pending, l) // the files may differ from it
		case synced >= l.described.last.logEnd:
			durable = append(durable, d)
			delete(ds.pending, l)
		}
	}
	if len(durable) == 0 {
		return nil
	}
	err := ds.file.add(durable)
	if err != nil {
		ds.flushErrors++ // invalidates the last description of every log
		ds.file.load()   // to learn which entries the file still has
	}
	return err
}
