package log

import (
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// Checkpointer describes the open logs of a log directory as Closing describes closed ones, so that a start
// after a crash reads only what was appended since. See docs/design/log-recovery.md.
//
// Invariants:
//   - A description is written only once all its records are durable.
//   - Nothing has to revoke one. Every change other than an append changes the modification time of the log's
//     directory, in earlier releases too.
//
// Open may be called concurrently. The other methods belong to one goroutine.
type Checkpointer struct {
	file    descriptionFile
	pending map[*Log]namedDescription // captured, but their records may not be synced yet
	resets  int                       // counts the errors, each of which may have cost any entry
}

// described is what a Checkpointer remembers about a log. Only it uses the fields once the log is open.
type described struct {
	seen stamp // of the directory, at the last Capture

	// The rest concerns the last description.
	names     stamp
	gen       uint64
	resets    int
	base, end id.Offset // of the active segment
	size      int64     // of the active segment
	bytes     int64     // of the encoding
}

func (d *description) summary(bytes, resets int) described {
	v := &d.view
	return described{seen: d.names, names: d.names, gen: v.gen, resets: resets, base: v.active.base, end: v.end, size: v.active.size, bytes: int64(bytes)}
}

// sealedBacklog is about what Open reads of a sealed segment and its indexes at most.
const sealedBacklog = 64 << 10

// NewCheckpointer returns the Checkpointer of the logs below root. It does not access the disk.
func NewCheckpointer(fsys vfs.FS, root string) *Checkpointer {
	return &Checkpointer{
		file:    descriptionFile{fs: fsys, path: filepath.Join(root, recoveryFile), entries: map[string][]closedEntry{}},
		pending: map[*Log]namedDescription{},
	}
}

// Load finds the checkpoints of earlier processes.
func (c *Checkpointer) Load() { c.file.load() }

// Remove deletes the checkpoints that were loaded or written.
func (c *Checkpointer) Remove() error {
	return c.file.remove()
}

// Open is closed.Open, but uses the log's checkpoint if that is more recent.
func (c *Checkpointer) Open(closed *Closed, dir string, cfg Config, now int64) *Log {
	fsys := c.file.fs
	atShutdown := decodeDescription(closed.lookup(dir))
	running := decodeDescription(c.file.lookup(filepath.Base(dir)))
	if running == nil {
		return atShutdown.open(fsys, dir, cfg, now)
	}
	superseded := atShutdown != nil && atShutdown.names == running.names && atShutdown.view.end >= running.view.end
	leftovers, matches := running.matchFiles(logFiles{fsys, dir})
	if superseded || !matches {
		return atShutdown.open(fsys, dir, cfg, now)
	}
	l := running.open(fsys, dir, cfg, now)
	if l == nil {
		return nil
	}
	for _, path := range leftovers {
		_ = fsys.Remove(path)       // the next start after a crash tries again
		l.described.names = stamp{} // the directory has changed
	}
	return l
}

// matchFiles reports whether a directory is unchanged and has no other segments. It returns the files of
// the compactions and deletions that were under way.
func (d *description) matchFiles(files logFiles) (leftovers []string, matches bool) {
	active, err := files.fs.Stat(segmentPath(files.dir, d.view.active.base, logSuffix))
	if err != nil || active.HardLinked || files.dirStamp() != d.names {
		return nil, false
	}
	names, err := files.fs.ReadDir(files.dir)
	segments := 0
	for _, name := range names {
		_, isSegment := parseSegmentName(name, logSuffix)
		_, _, isSwap := parseSwapName(name)
		_, isMark := parseSegmentName(name, startSuffix)
		switch {
		case isSwap || isMark:
			return nil, false
		case isSegment:
			segments++
		case isLeftover(name):
			leftovers = append(leftovers, filepath.Join(files.dir, name))
		}
	}
	return leftovers, err == nil && segments == len(d.view.sealed)+1
}

// dirStamp is zero after an error.
func (d logFiles) dirStamp() stamp {
	info, err := d.fs.Stat(d.dir)
	if err != nil {
		return stamp{}
	}
	return stampOf(info)
}

// onlyAppendedTo reports whether nothing is known to have invalidated the last description of a log.
func (c *Checkpointer) onlyAppendedTo(l *Log, v *view) bool {
	d := &l.described
	return d.names != stamp{} && d.names == d.seen && d.resets == c.resets && d.gen == v.gen && d.base == v.active.base
}

// Backlog estimates the bytes that a new checkpoint would save a start, and returns the size of the last one.
// It does not access the disk, so some changes of the log's files count only after a Capture.
func (c *Checkpointer) Backlog(l *Log) (saved, cost int64) {
	v := l.view.Load()
	if c.onlyAppendedTo(l, v) {
		return v.active.size - l.described.size, l.described.bytes
	}
	saved = v.active.size
	for _, s := range v.sealed {
		saved += min(s.size, sealedBacklog)
	}
	return saved, 0
}

// Capture describes a log for the next Flush if its backlog is at least minBacklog, and returns the size of the
// description. again means that a later call may succeed even if the log is neither changed nor synced.
//
// Calls for one log must be further apart than the resolution of modification times. A directory's time
// counts only when it is seen for the second time, because a further change could otherwise get the same.
func (c *Checkpointer) Capture(l *Log, minBacklog int64) (bytes int64, again bool) {
	if !c.isBeingSynced(l) {
		return 0, false
	}
	if _, waits := c.pending[l]; waits {
		return 0, true
	}
	before := l.described.seen
	l.described.seen = l.files.dirStamp()
	backlog, _ := c.Backlog(l)
	if backlog < minBacklog || l.described.seen == (stamp{}) {
		return 0, false
	}
	if l.described.seen != before {
		return 0, true
	}
	d := describeRunning(l)
	if d == nil || d.names != before {
		return 0, true
	}
	encoded := d.encode()
	l.described = d.summary(len(encoded), c.resets)
	c.pending[l] = namedDescription{filepath.Base(l.files.dir), encoded}
	return int64(len(encoded)), false
}

// isBeingSynced is false for a log that nobody syncs, whose description would wait in memory for ever.
func (c *Checkpointer) isBeingSynced(l *Log) bool {
	v, synced := l.view.Load(), l.SyncedEnd()
	covered := v.active.base
	if c.onlyAppendedTo(l, v) {
		covered = l.described.end
	}
	return synced >= v.end || synced > covered
}

// describeRunning returns nil if the log would now need a full Open.
func describeRunning(l *Log) *description {
	l.writer.Lock()
	defer l.writer.Unlock()
	v, err := l.appendable()
	if err != nil || !l.rolls.idle() {
		return nil
	}
	d, err := newDescription(l, v)
	if d == nil || err != nil {
		return nil
	}
	d.newest = stamp{}                         // the journal may have records that the file lacks
	d.view.epochs = cutEpochs(v.epochs, v.end) // dropping an epoch without records changes no file
	if len(d.view.epochs) < len(v.epochs) {
		l.writer.settled = false // Close keeps that epoch, and so must invalidate this description
	}
	// With the indexes of a full segment, a description has less than 0.01% of the size of the records.
	a := &d.view.active
	size := max(a.size, 1<<30)
	a.thinTimes(indexLimit{cells: timeIndexLimit.cells, newest: 1}, size)
	a.thinOffsets(indexLimit{cells: offsetIndexLimit.cells, newest: 1}, size)
	return d
}

// Flush writes the captured descriptions whose records have been synced. After an error, every log has
// its whole backlog again.
func (c *Checkpointer) Flush() error {
	var durable []namedDescription
	for l, d := range c.pending {
		synced := l.SyncedEnd() // before the view, which reveals a truncation since the capture
		switch {
		case !c.onlyAppendedTo(l, l.view.Load()) || l.Failed() != nil:
			delete(c.pending, l)
		case synced >= l.described.end:
			durable = append(durable, d)
			delete(c.pending, l)
		}
	}
	if len(durable) == 0 {
		return nil
	}
	err := c.file.add(durable)
	if err != nil {
		c.resets++
		c.file.load()
	}
	return err
}
