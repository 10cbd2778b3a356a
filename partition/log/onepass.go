package log

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Recovery rewrites unsynced bytes, validates them, and rebuilds the indexes, the epochs and the
// producer state. The types in this file let one pass over the segments serve all of that. Only a
// corrupt log is read again.

// rewritingFile has the effect of vfs.Rewrite on the bytes that are read through it. Reads must not skip any.
type rewritingFile struct {
	vfs.File
	done, size int64 // the bytes in [done, size) have yet to be rewritten
}

func (f *rewritingFile) ReadAt(p []byte, at int64) (int, error) {
	n, readErr := f.File.ReadAt(p, at)
	from := max(at, f.done)
	to := at + int64(n)
	if from >= to {
		return n, readErr
	}
	_, err := f.WriteAt(p[from-at:n], from)
	if err == nil {
		f.done = to
		return n, readErr
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = vfs.Reload(f.File)
	}
	if err != nil {
		return 0, fmt.Errorf("%w: %w", vfs.ErrRewrite, err)
	}
	f.done = f.size
	return f.File.ReadAt(p, at)
}

// producerScan applies the batches of a recovery scan to the newest producer snapshot.
type producerScan struct {
	snapshot
	from     id.Offset // of the snapshot
	hadOpen  bool      // the snapshot has an open transaction
	unstable *unstable
	aborted  []aborted            // since from
	atRolls  map[id.Offset][]byte // the encoded state at the bases of later segments

	next     id.Offset // the end of the last batch
	repeated bool      // the scan went back, so the state is wrong
}

// scanProducersFrom notes that the scan has reached the segment at base.
func (o *opener) scanProducersFrom(base id.Offset) error {
	p := o.producerScan
	if p != nil {
		if base > p.from && len(p.atRolls) < maxUnfinishedRolls {
			p.atRolls[base] = snapshot{p.producers, p.transactional, p.unstable.unsettled()}.encode()
		}
		return nil
	}
	s, from, err := o.replayer.loadProducers(All)
	if err != nil {
		return err
	}
	s.transactional = s.transactional || o.producers.transactional
	u := restoreUnstable(s.producers, s.ended)
	o.producerScan = &producerScan{snapshot: s, from: from, hadOpen: len(u.open) > 0, unstable: u,
		atRolls: map[id.Offset][]byte{}, next: base}
	return nil
}

func (p *producerScan) add(b record.Batch, now int64) {
	p.repeated = p.repeated || b.BaseOffset() < p.next
	p.next = b.LastOffset() + 1
	if p.repeated || b.BaseOffset() < p.from {
		return
	}
	p.transactional = p.transactional || b.IsTransactional()
	began, ended := p.producers.update(b, now)
	found := p.unstable.note(b, began, ended)
	if found != nil {
		p.aborted = append(p.aborted, *found)
	}
}

// scanCovers reports whether the scan saw each batch of the recovered log from an offset on, once, and no other.
func (o *opener) scanCovers(from id.Offset) bool {
	p := o.producerScan
	switch {
	case p == nil:
		return false // nothing was scanned, or the result was discarded
	case p.repeated:
		return false // it saw some batches twice
	case p.next != o.v.end:
		return false // batches that it saw were truncated afterwards
	case len(o.report.Damaged) > 0:
		return false // it has missed batches, or applied a corrupt marker
	}
	return o.scannedFrom <= max(from, o.reader.segment(&o.v, 0).base)
}

// recoverProducers is replayer.rebuildProducers, but uses the result of the scan if it can.
func (o *opener) recoverProducers() (from id.Offset, found []aborted, err error) {
	p := o.producerScan
	if !o.scanGivesProducers() {
		return o.replayer.rebuildProducers(&o.v, func(int64) int64 { return o.now })
	}
	o.producers.noteTransactional(p.transactional)
	o.producers.replace(p.producers, p.unstable)
	o.rollSnapshots = p.atRolls
	return p.from, p.aborted, nil
}

// scanGivesProducers reports whether the scan has derived the producer state of the recovered log.
func (o *opener) scanGivesProducers() bool {
	p := o.producerScan
	switch {
	case p == nil:
		return false
	case p.from > o.v.end:
		return false // its snapshot includes records that are lost
	case !o.scanCovers(p.from):
		return false
	case p.hadOpen && p.from < o.compaction.deletes():
		return false // compaction may have removed the marker of a transaction that is open in the snapshot
	}
	return true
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
