package log

import (
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// compactionState records what compaction, here or on a leader, may have removed from a log. It is
// stored in the file "compacted". Readers need no lock, and changes need the writer lock.
//
// Invariant: a hole or a higher bound is durable before any segment relies on it.
type compactionState struct {
	logFiles
	// holes is set once the log was compacted, and may lack ranges of offsets. Until then, a missing offset is
	// corruption.
	holes atomic.Bool
	// loose also allows holes between segments. They come from compaction by earlier builds, or are
	// too large for a segment to span. In such a log, the loss of a segment's end cannot be detected.
	loose atomic.Bool
	// cleanedTo is the offset up to which this log was compacted.
	cleanedTo atomic.Int64
	// deletesFrom is the offset from which the log has every tombstone and marker, and the exact start of each
	// leader epoch (Log.DeletesFrom).
	deletesFrom atomic.Int64
	// The larger of replacedBy and cleanedTo is above every record that has superseded another
	// (Log.ReplacedBy). A follower gets it from its leader, and may have compacted nothing itself.
	replacedBy atomic.Int64
}

const (
	compactedFile   = "compacted"
	compactedFormat = "barnabas compacted 1\nto %d\n"
	// Earlier builds neither read nor write these.
	compactedDeletes  = "deletes from %d\n"
	compactedReplaced = "replaced by %d\n"
	compactedTight    = "tight\n" // not loose
)

func (c *compactionState) cleaned() id.Offset { return id.Offset(c.cleanedTo.Load()) }

func (c *compactionState) deletesCompleteFrom() id.Offset { return id.Offset(c.deletesFrom.Load()) }

func (c *compactionState) replaced() id.Offset {
	return max(id.Offset(c.replacedBy.Load()), c.cleaned())
}

func (c *compactionState) gaps() gaps {
	switch {
	case c.loose.Load():
		return anywhere
	case c.holes.Load():
		return within
	}
	return none
}

// noteCompacted durably records that the log may have holes, the cleaned offset and DeletesFrom.
// The writer lock is held, or the log is being opened.
func (c *compactionState) noteCompacted(to, deletesFrom id.Offset) error {
	return c.noteReplaced(to, deletesFrom, c.replaced())
}

// noteReplaced is noteCompacted with another ReplacedBy.
func (c *compactionState) noteReplaced(to, deletesFrom, replacedBy id.Offset) error {
	body := fmt.Sprintf(compactedFormat, to)
	if deletesFrom > 0 {
		body += fmt.Sprintf(compactedDeletes, deletesFrom)
	}
	if replacedBy > to {
		body += fmt.Sprintf(compactedReplaced, replacedBy)
	}
	if !c.loose.Load() {
		body += compactedTight
	}
	body += fmt.Sprintf("crc %08x\n", crc32.ChecksumIEEE([]byte(body)))
	if err := vfs.WriteFileAtomic(c.fs, filepath.Join(c.dir, compactedFile), []byte(body)); err != nil {
		return err
	}
	c.holes.Store(true)
	c.cleanedTo.Store(int64(to))
	c.deletesFrom.Store(int64(deletesFrom))
	c.replacedBy.Store(int64(replacedBy))
	return nil
}

// raiseBounds durably records that the log may have holes, and raises DeletesFrom and ReplacedBy to at least these.
func (c *compactionState) raiseBounds(deletesFrom, replacedBy id.Offset) error {
	return c.noteReplaced(c.cleaned(), max(deletesFrom, c.deletesCompleteFrom()), max(replacedBy, c.replaced()))
}

// load loads the file "compacted". If it is corrupt, holes are allowed anywhere.
func (c *compactionState) load() error {
	data, err := readChecked(c.fs, filepath.Join(c.dir, compactedFile))
	if errors.Is(err, vfs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	c.holes.Store(true)
	c.loose.Store(true)
	text := string(data)
	crcAt := strings.LastIndex(text, "crc ")
	intact := crcAt >= 0 && text[crcAt:] == fmt.Sprintf("crc %08x\n", crc32.ChecksumIEEE(data[:crcAt]))
	if intact {
		c.parse(text[:crcAt])
	}
	return nil
}

// parse adopts the lines of an intact file. Only the first two are required.
func (c *compactionState) parse(body string) {
	var to, deletesFrom, replacedBy int64
	_, err := fmt.Sscanf(body, compactedFormat, &to)
	if err != nil {
		return
	}
	c.cleanedTo.Store(to)
	c.loose.Store(!strings.HasSuffix(body, compactedTight))
	_, err = fmt.Sscanf(body, compactedFormat+compactedDeletes, &to, &deletesFrom)
	if err == nil {
		c.deletesFrom.Store(deletesFrom)
	}
	for line := range strings.Lines(body) {
		_, err = fmt.Sscanf(line, compactedReplaced, &replacedBy)
		if err == nil {
			c.replacedBy.Store(replacedBy)
		}
	}
}

// lowerDeletesFrom caps DeletesFrom after a durable truncation, since the offsets will be reused.
func (c *compactionState) lowerDeletesFrom(to id.Offset) error {
	if c.deletesCompleteFrom() <= to {
		return nil
	}
	return c.noteCompacted(c.cleaned(), to)
}

// resume adopts the state of a description.
func (c *compactionState) resume(d *description) {
	c.holes.Store(d.gaps != none)
	c.loose.Store(d.gaps == anywhere)
	c.cleanedTo.Store(int64(d.cleaned))
	c.deletesFrom.Store(int64(d.deletesFrom))
	c.replacedBy.Store(int64(d.replacedBy))
}

// setLoose allows or forbids holes between segments. The next change that is stored includes it.
func (c *compactionState) setLoose(loose bool) { c.loose.Store(loose) }

// completeFrom lowers the bounds to the end of a log that was still catching up and now leads. A
// crash restores the higher values, which costs time but no records.
func (c *compactionState) completeFrom(end id.Offset) {
	c.deletesFrom.Store(min(c.deletesFrom.Load(), int64(end)))
	c.replacedBy.Store(min(c.replacedBy.Load(), int64(end)))
}

// clampCleaned lowers the cleaned offset to the end of a recovered log, because refetched records are dirty.
func (c *compactionState) clampCleaned(end id.Offset) error {
	if c.cleaned() <= end {
		return nil
	}
	c.cleanedTo.Store(int64(end))
	return ignoreDiskFull(c.noteCompacted(end, c.deletesCompleteFrom()))
}

// CleanedTo returns the offset up to which this log has completed a compaction.
func (l *Log) CleanedTo() id.Offset { return l.compaction.cleaned() }

// DeletesFrom returns the offset from which the log has every tombstone and marker, and the exact
// start of each leader epoch, which followers need for truncation. Below it, compaction may have
// removed them, here or on the leader that the log was copied from.
func (l *Log) DeletesFrom() id.Offset { return l.compaction.deletesCompleteFrom() }

// ReplacedBy returns an offset above every record that superseded another in a compaction, here or
// on the leader. Truncating below it may lose both records of a key.
func (l *Log) ReplacedBy() id.Offset { return l.compaction.replaced() }

// FilledFrom durably raises DeletesFrom and ReplacedBy to those of the log being replicated.
func (l *Log) FilledFrom(deletesFrom, replacedBy id.Offset) error {
	if deletesFrom <= l.DeletesFrom() && replacedBy <= l.ReplacedBy() {
		return nil
	}
	l.segments.writer.Lock()
	defer l.segments.writer.Unlock()
	if _, err := l.segments.writable(); err != nil {
		return err
	}
	return l.compaction.raiseBounds(deletesFrom, replacedBy)
}
