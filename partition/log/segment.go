package log

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file has the two forms of a segment, sealed and active, and names and creates their files. Readers see them
// through a version, an immutable state of the log (version.go). verifiedRanges are the bytes that sendfile may send
// without a check of their CRC (sendfile.go).

// Suffixes of the files of a segment; the name is the base offset in 20 digits.
const (
	logSuffix       = ".log"
	indexSuffix     = ".index"
	timeIndexSuffix = ".timeindex"
	producersSuffix = ".producers"
	deletedSuffix   = ".log.deleted"
)

func segmentPath(dir string, base id.Offset, suffix string) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", int64(base), suffix))
}

// parseSegmentName is the inverse of segmentPath for one suffix.
func parseSegmentName(name, suffix string) (id.Offset, bool) {
	digits, ok := strings.CutSuffix(name, suffix)
	if !ok || len(digits) != 20 {
		return 0, false
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || n < 0 {
		return 0, false
	}
	return id.Offset(n), true
}

// segment is a sealed segment, one that has been rolled. It is immutable, and durable with its index files.
type segment struct {
	base id.Offset
	next id.Offset // base of the segment that follows
	log  vfs.File
	size int64
	maxTimestamp
	firstTS         int64           // largest timestamp of the first batch, or NoTimestamp
	verified        *verifiedRanges // nil if nothing is verified
	aborted         int             // transactions in its .txnindex file
	unwrittenAborts []aborted       // the entries, if a full disk prevented writing that file
}

func compareBase(s *segment, offset id.Offset) int { return int(max(-1, min(1, s.base-offset))) }

// maxTimestamp is the largest timestamp of a segment and the last offset of the first batch that has it.
type maxTimestamp struct {
	maxTS       int64
	maxTSOffset id.Offset
}

// active is the segment that takes the appends. Its indexes are in memory, written on a roll or Close, and rebuilt
// after a crash. It is a value, of which each version has its own copy.
type active struct {
	base  id.Offset
	log   vfs.File
	size  int64
	index []indexEntry
	times []timeEntry
	// thinned counts the entries that were removed from index; see thinning.go.
	thinned int
	// aborted lists the transactions aborted in this segment, ordered by marker offset.
	aborted []aborted
	// recent is what was appended last, the older chunk first; only a leader's.
	recent [2]recent
	// lastBatch is the one that was added last, or that learnLastBatch has read. It is the log's if it ends where the
	// log does.
	lastBatch LastBatch
	maxTimestamp
	firstTS  int64 // largest timestamp of the first batch, for the roll by age; NoTimestamp before the first
	created  int64 // milliseconds, for the roll by age without timestamps
	verified *verifiedRanges
}

// newActive describes an empty segment.
func newActive(base id.Offset, f vfs.File, now int64) active {
	return active{base: base, log: f, maxTimestamp: maxTimestamp{record.NoTimestamp, base}, firstTS: record.NoTimestamp,
		created: now}
}

// createSegment makes the three files of a new segment, durably named.
func createSegment(fsys vfs.FS, dir string, base id.Offset, now int64) (active, error) {
	a, err := createSegmentFiles(fsys, dir, base, now)
	if err != nil {
		return a, err
	}
	//plant:directory-unsynced skip
	if err := fsys.SyncDir(dir); err != nil {
		_ = a.log.Close()
		return active{}, err
	}
	return a, nil
}

// createSegmentFiles is createSegment without the sync of the directory.
func createSegmentFiles(fsys vfs.FS, dir string, base id.Offset, now int64) (active, error) {
	for _, suffix := range []string{indexSuffix, timeIndexSuffix} {
		f, err := fsys.Create(segmentPath(dir, base, suffix))
		if err == nil {
			err = f.Close()
		}
		if err != nil {
			return active{}, err
		}
	}
	f, err := fsys.Create(segmentPath(dir, base, logSuffix))
	if err != nil {
		return active{}, err
	}
	a := newActive(base, f, now)
	a.verified = &verifiedRanges{}
	return a, nil
}

// The active segment's index is in memory, so an interval below the default applies only to its
// first denseEntries entries.
const (
	defaultIndexInterval = 4096
	denseEntries         = 4096
)

// add takes note of a batch that lies at position a.size; bytesSince counts bytes since the last index entry. As
// in Kafka's LogSegment: an index entry is a batch's last offset and its position.
//
// It returns the new bytesSince. It writes nothing, and changes a, so a must not be part of a published version.
func (a *active) add(b record.Batch, bytesSince, interval int64) int64 {
	ts := b.MaxTimestamp()
	size, _, _ := record.Peek(b) // b may be the header alone
	if a.size == 0 {
		a.firstTS = ts
	}
	if ts > a.maxTS {
		a.maxTimestamp = maxTimestamp{ts, b.LastOffset()}
	}
	if a.indexEntries() >= denseEntries {
		interval = max(interval, defaultIndexInterval)
	}
	if bytesSince > interval {
		a.index = append(a.index, indexEntry{uint32(b.LastOffset() - a.base), uint32(a.size)})
		a.times = appendTime(a.times, a.base, a.maxTimestamp)
		bytesSince = 0
	}
	a.size = a.size + size
	if b.IsEmptiedMarker() {
		a.verified.exclude(a.size)
	}
	a.lastBatch = lastBatchOf(b)
	return bytesSince + size
}

// seal turns the active segment's state into a sealed one that ends where next begins.
func (a *active) seal(next id.Offset) *segment {
	return &segment{
		base: a.base, next: next, log: a.log, size: a.size,
		maxTimestamp: a.maxTimestamp, firstTS: a.firstTS, verified: a.verified, aborted: len(a.aborted),
	}
}

// writeIndexes replaces both index files. The checkpoint may say that the old ones are good, and a crash must
// leave them so.
func (a *active) writeIndexes(fsys vfs.FS, dir string) error {
	if err := vfs.ReplaceFile(fsys, segmentPath(dir, a.base, indexSuffix), encodeIndex(a.index)); err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fsys, segmentPath(dir, a.base, timeIndexSuffix), a.encodeTimeIndex())
}

// encodeTimeIndex ends the index with the segment's largest timestamp.
func (a *active) encodeTimeIndex() []byte {
	return encodeTimes(appendTime(a.times[:len(a.times):len(a.times)], a.base, a.maxTimestamp))
}
