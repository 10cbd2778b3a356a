package log

import (
	"errors"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file is the part of Open that restores what is derived from the batches: the skips, the leader epochs, the
// producer state and the transaction indexes. It uses their files where those are valid, and the scan of the
// segments (onepass.go) for the rest. Batch headers are read again only if neither suffices.
//
// A skip records corrupt batches that were passed over while that state was derived (skipped.go). o.v is the log
// that is being recovered, and o.cp its checkpoint file. The type unstable tracks the transactions that hold back
// the last stable offset (transactions.go).

// loadSkipped adopts the skips of earlier runs whose corruption is still there. If some was repaired, for
// example with a copy of the segment, the recovery derives the state behind it again.
func (o *opener) loadSkipped() error {
	var gone, repaired []skippedBatches
	for _, s := range o.skippedFiles {
		if s.offset < o.v.start || s.offset >= o.v.end {
			gone = append(gone, s)
			continue
		}
		_, err := o.reader.read(&o.v, Fetch{Offset: s.offset, UpTo: All, MinOneBatch: true})
		switch {
		case errors.Is(err, record.ErrCorrupt):
			o.v.addSkipped(s)
		case err != nil:
			return err
		default:
			repaired = append(repaired, s)
		}
	}
	err := o.files.removeSkipped(gone)
	if err != nil || len(repaired) == 0 {
		return err
	}
	o.producerScan = nil // the scan may have begun with one of the snapshots
	return o.files.forgetRepaired(repaired)
}

// reportSkipped adds the skips to the report, unless it has the corruption already.
func (o *opener) reportSkipped() {
	for _, s := range o.v.skipped {
		reported := slices.ContainsFunc(o.report.Damaged, func(d *CorruptError) bool { return d.Offset == s.offset })
		if !reported {
			o.report.Damaged = append(o.report.Damaged, o.files.skippedError(&o.v, s))
		}
	}
}

// loadEpochs takes the epochs from their file for what was not scanned, and from the scan for the rest.
func (o *opener) loadEpochs() error {
	epochs, err := readEpochs(o.files.fs, o.files.dir)
	if err == nil && o.contradicts(epochs) {
		err = errBadEpochs
	}
	switch {
	case errors.Is(err, errBadEpochs) || errors.Is(err, vfs.ErrNotExist):
		o.epochsCorrupt = errors.Is(err, errBadEpochs)
		epochs, err = o.epochsFromHeaders()
		if err != nil {
			return err
		}
	case err != nil:
		return err
	default:
		o.epochsOnDisk = epochs
		// An epoch may begin at the log end, where it has no records yet.
		epochs = cutEpochs(epochs, min(o.scannedFrom, o.v.end+1))
		for _, e := range o.scanned.below(o.cfg.EpochsBelow) {
			extended, err := addEpoch(epochs, e)
			if err == nil { // no checksum covers a batch's epoch, so one that goes back is ignored
				epochs = extended
			}
		}
	}
	o.v.epochs = cutEpochsBelow(epochs, o.v.start)
	return nil
}

// contradicts reports whether the content of a well-formed epoch file is known to be wrong.
func (o *opener) contradicts(stored []EpochStart) bool {
	n := len(stored)
	if n > 0 && stored[n-1].Epoch >= o.cfg.EpochsBelow {
		return true // no leader has had that epoch
	}
	knowsChecksum := o.cp.epochs != 0
	return knowsChecksum && o.cp.epochs != sumOfEpochs(stored)
}

// epochsFromHeaders derives the epochs from all batch headers, which it reads unless the scan has seen them.
func (o *opener) epochsFromHeaders() ([]EpochStart, error) {
	all := o.scanned
	if !o.scanCovers(0) {
		all = epochScan{}
		// recordSkips lets the walk pass corruption, and records each place as a skip in the version and on disk.
		err := o.reader.headers(&o.v, 0, All, all.add, o.files.recordSkips(&o.v, nil))
		if err != nil {
			return nil, err
		}
	}
	return all.below(o.cfg.EpochsBelow), nil
}

// recoverTransactions restores the producer state and the transaction indexes. It returns the offset of the
// snapshot from which it began.
func (o *opener) recoverTransactions() (snapshotAt id.Offset, err error) {
	snapshotAt, abortedSince, err := o.recoverProducers()
	if err != nil {
		return 0, err
	}
	err = o.replayer.loadAborted(&o.v, snapshotAt, abortedSince)
	if err != nil {
		return 0, err
	}
	return snapshotAt, o.snapshotRolls()
}

// scanProducersFrom notes that the scan has reached the segment at base.
func (o *opener) scanProducersFrom(base id.Offset) error {
	p := o.producerScan
	if p != nil {
		if base > p.from && len(p.atRolls) < maxUnfinishedRolls {
			p.atRolls[base] = producerSnapshot{p.producers, p.transactional, p.unstable.unsettled()}.encode()
		}
		return nil
	}
	s, from, err := o.replayer.loadProducers(All)
	if err != nil {
		return err
	}
	s.transactional = s.transactional || o.producers.transactional.Load()
	u := restoreUnstable(s.producers, s.ended)
	o.producerScan = &producerScan{producerSnapshot: s, from: from, hadOpen: len(u.open) > 0, unstable: u,
		atRolls: map[id.Offset][]byte{}, next: base}
	return nil
}

// scanCovers reports whether the scan saw each batch of the recovered log from an offset on, once, and no other.
func (o *opener) scanCovers(from id.Offset) bool {
	p := o.producerScan
	switch {
	case p == nil:
		return false // nothing was scanned, or the result was discarded
	case p.repeated:
		return false // it saw some batches twice
	case p.doubtful:
		return false // it has not verified the checksums of synced batches, which a replay does in case of doubt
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
	case p.hadOpen && p.from < o.compaction.deletesCompleteFrom():
		return false // compaction may have removed the marker of a transaction that is open in the snapshot
	}
	return true
}

// snapshotRolls writes the producer state that unfinished rolls did not. Otherwise it would be lost
// once retention deletes their segments.
func (o *opener) snapshotRolls() error {
	for _, sealed := range o.v.sealed {
		if len(o.report.Damaged) > 0 || sealed.unwrittenAborts != nil { // a snapshot vouches for everything before it
			return nil
		}
		if sealed.next <= o.cp.recovery {
			continue
		}
		data, err := o.missingSnapshot(sealed.next)
		if err == nil && data != nil {
			err = vfs.WriteFileAtomic(o.files.fs, segmentPath(o.files.dir, sealed.next, producersSuffix), data)
		}
		if err != nil {
			return ignoreDiskFull(err)
		}
	}
	return nil
}

// missingSnapshot encodes the producer state at the base of a segment. It returns nil if that is on
// disk already, or if compaction may have removed the markers that it depends on.
func (o *opener) missingSnapshot(base id.Offset) ([]byte, error) {
	path := segmentPath(o.files.dir, base, producersSuffix)
	stored, _ := vfs.ReadFile(o.files.fs, path) // loadProducers reports an error
	if _, valid := decodeSnapshot(stored); valid {
		return nil, nil
	}
	s, from, err := o.replayer.loadProducers(base)
	if err != nil {
		return nil, err
	}
	mayLackMarkers := from < o.compaction.deletesCompleteFrom() && base <= o.compaction.cleaned()
	if mayLackMarkers {
		return nil, nil
	}
	if scanned := o.rollSnapshots[base]; scanned != nil {
		return scanned, nil
	}
	u := restoreUnstable(s.producers, s.ended)
	seenNow := func(int64) int64 { return o.now }
	_, err = o.replayer.replay(&o.v, from, base, s.producers, u, seenNow, o.files.recordSkips(&o.v, u))
	return producerSnapshot{s.producers, o.producers.transactional.Load(), u.unsettled()}.encode(), err
}

// awaitUnreadableState fails if the only copy of a log has producer state, and that was derived without unreadable
// batches. Appends would then have wrong sequence checks and transaction outcomes, also after the error has passed.
func (o *opener) awaitUnreadableState() error {
	if o.cfg.Replicated || len(o.producers.byID) == 0 {
		return nil
	}
	for _, s := range o.v.skipped {
		_, err := o.reader.read(&o.v, Fetch{Offset: s.offset, UpTo: All, MinOneBatch: true})
		if block := vfs.AsUnreadable(err); block != nil {
			return vfs.OnlyCopy(block)
		}
		if !errors.Is(err, record.ErrCorrupt) && err != nil { // corruption is reported with the skip
			return err
		}
	}
	return nil
}
