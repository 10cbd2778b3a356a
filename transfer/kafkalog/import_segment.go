package kafkalog

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// replicaImport.updateSegment (import_replica.go) enters this file in one of three ways: resume extends an
// earlier copy, link tries a hard link, and importAll with asCopy follows if link returns errMustCopy. Each
// reads and verifies the rest of the segment, and leaves the manifest's new entry in state.
//
// The log.Importer writes a part's indexes and producer state. This file writes or links its .log file.

// errMustCopy reports that a segment cannot be used through a hard link.
var errMustCopy = errors.New("segment cannot be linked")

// segmentImport verifies and indexes one of Kafka's segments, and links, copies or converts it.
type segmentImport struct {
	*replicaImport
	segment sourceSegment
	input   *os.File
	state   segmentState
	// before is the last part of the previous segment, or nil for the first.
	before *log.ImportedSegment
	// mapped means that the segment is linked with a position map, and sawOld that it needs one.
	mapped, sawOld bool

	// The part being written.
	base     id.Offset
	file     vfs.File
	importer *log.Importer
	digest   digestWriter
}

// link imports a sealed segment without copying it. The active segment is never linked: Kafka would
// append to it if it started again.
func (s *segmentImport) link(previous *segmentState) error {
	if s.segment.active() || s.segment.salvage || s.segment.info.Size() == 0 {
		return errMustCopy
	}
	var prefix [entryPrefixSize]byte
	n, _ := s.input.ReadAt(prefix[:], 0) // copying reports read errors
	_, magic, err := record.Peek(prefix[:n])
	if err != nil {
		return errMustCopy
	}
	err = errMustCopy
	if magic == 2 {
		err = s.importAll(previous, asLink)
	}
	if errors.Is(err, errMustCopy) && s.target.LinkOld {
		err = s.importAll(previous, asMappedLink)
	}
	return err
}

// importMethod says how a segment's records get into the target.
type importMethod int

const (
	asCopy       importMethod = iota // the batches are written to a new file, in format v2
	asLink                           // the file is linked, and must be usable as it is
	asMappedLink                     // the file is linked, and a position map lets the broker convert it on reads
)

// importAll imports the segment from its beginning, in place of whatever an earlier method has left.
func (s *segmentImport) importAll(previous *segmentState, method importMethod) error {
	s.abandon()
	s.mapped = method == asMappedLink
	base := s.segment.base
	s.state = segmentState{
		Base:                base,
		Cursor:              cursor{Offset: base},
		Linked:              method != asCopy,
		LinkOld:             s.target.LinkOld,
		Inode:               platform.InodeOf(s.segment.info).Number,
		Salvaged:            s.segment.salvage,
		InnerVerified:       true,
		MaxProducerID:       record.NoProducer,
		MaxCoordinatorEpoch: -1,
	}
	if previous != nil {
		s.state.Cursor.Epoch = previous.Cursor.Epoch
	}
	if err := s.beginPart(base, s.before); err != nil {
		return err
	}
	return s.importRest()
}

// synthesize writes a segment that has no source, with one batch or none.
func (s *segmentImport) synthesize(base id.Offset, previous *log.ImportedSegment, b record.Batch) error {
	s.state = segmentState{Base: base, Synthetic: true, MaxProducerID: record.NoProducer, MaxCoordinatorEpoch: -1}
	err := s.beginPart(base, previous)
	if err == nil && b != nil {
		err = s.add(b, false)
	}
	if err != nil {
		return err
	}
	return s.endPart()
}

// resume extends an earlier copy.
func (s *segmentImport) resume(earlier segmentState) (err error) {
	if !earlier.Cursor.validIn(s.input) {
		return errChanged // truncated while earlier segments were imported
	}
	last := earlier.lastPart()
	s.state = earlier
	s.state.Parts = slices.Clone(earlier.Parts[:len(earlier.Parts)-1])
	s.base, s.digest = last.Base, digestWriter{digestState: last.Digest, position: last.Size}
	if s.importer, err = log.ResumeImport(s.target.fs, s.dir, last.ImportedSegment); err != nil {
		return err
	}
	if s.file, err = s.target.fs.OpenRW(s.logPath(last.Base)); err != nil {
		return err
	}
	if !last.intact(s.dir) {
		if err := s.file.Truncate(last.Size); err != nil {
			return err
		}
	}
	s.output.Reset(spaceGuard{vfs.NewWriter(s.file, last.Size), s.dir, s.run.reserve()})
	return s.importRest()
}

func (s *segmentImport) beginPart(base id.Offset, previous *log.ImportedSegment) (err error) {
	if err := s.run.reserve().Require(s.dir, segmentOverhead); err != nil {
		return err
	}
	s.base, s.digest = base, digestWriter{}
	if s.importer, err = log.BeginImport(s.target.fs, s.dir, base, previous); err != nil {
		return err
	}
	path := s.logPath(base)
	err = os.Remove(path) // Create would truncate Kafka's file through a link
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !s.state.Linked {
		s.file, err = s.target.fs.Create(path)
		s.output.Reset(spaceGuard{vfs.NewWriter(s.file, 0), s.dir, s.run.reserve()})
		return err
	}
	if !s.segment.linkAs(path) {
		return errMustCopy
	}
	s.file, err = s.target.fs.Open(path) // only to sync it, which Kafka may not have done
	if err == nil && !s.run.final {
		err = os.Remove(path) // it has shown that Finish can link the file
	}
	return err
}

// lowerBase replaces the first part, which is still empty, by one that begins at base. The entry that
// begins there stays whole, so that it has the same digest as on the other replicas.
func (s *segmentImport) lowerBase(base id.Offset) error {
	s.abandon()
	empty := log.ImportedSegment{Base: s.base, End: s.base, Transactional: true}
	for _, name := range empty.Files() {
		err := os.Remove(filepath.Join(s.dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return s.beginPart(base, s.before)
}

// linkAs reports whether it has made path a hard link to the segment.
func (s sourceSegment) linkAs(path string) bool {
	if os.Link(s.path, path) != nil {
		return false
	}
	info, err := os.Lstat(path)
	if err != nil || !os.SameFile(info, s.info) { // replaced meanwhile, or a symbolic link
		_ = os.Remove(path) // whoever writes path removes it first
		return false
	}
	return true
}

// importRest imports the source from the cursor on.
func (s *segmentImport) importRest() error {
	r, size := s.reader, s.segment.info.Size()
	r.reset(s.segment, s.input, size, s.state.Cursor, s.checkpoints.intactTo(s.tp))
	for {
		b, err := r.next()
		if err != nil {
			return err
		}
		if b == nil {
			break
		}
		if err := s.add(b, r.hasEpoch); err != nil {
			return err
		}
	}
	if s.state.Linked {
		hasUnusedTail := r.Position < size      // a link cannot leave out torn or preallocated bytes
		hasNeedlessMap := s.mapped && !s.sawOld // only old formats need a position map
		if hasUnusedTail || hasNeedlessMap {
			return errMustCopy
		}
		s.stats.LinkedBytes += size
	}
	s.tornBytes += r.torn
	s.state.Cursor, s.state.ModTime = r.cursor, s.segment.info.ModTime().UnixNano()
	return s.endPart()
}

// add imports the batch that the reader has just returned, and begins a new part if the current one is full.
// hasEpoch is false if the reader has assigned the leader epoch, which the file's bytes then lack.
func (s *segmentImport) add(b record.Batch, hasEpoch bool) error {
	// A segment's first wrapper may begin below its base offset (see sourceSegment.floor).
	if b.BaseOffset() < s.base {
		err := s.lowerBase(b.BaseOffset())
		if err != nil {
			return err
		}
	}
	fits := s.importer.Fits(b)
	usableAsStored := fits && hasEpoch
	hasPart := fits || s.state.Covered > 0 // an empty part has no map
	usableWithMap := s.mapped && hasPart && !s.reader.trimmed
	if s.state.Linked && !usableAsStored && !usableWithMap {
		return errMustCopy
	}
	if !fits {
		if err := s.endPart(); err != nil {
			return err
		}
		if err := s.beginPart(b.BaseOffset(), &s.state.lastPart().ImportedSegment); err != nil {
			return err
		}
	}
	if s.mapped {
		s.sawOld = s.sawOld || s.reader.magic < 2
		s.importer.AddMapped(b, s.reader.LastPosition, s.reader.Position, s.reader.size)
	} else {
		s.importer.Add(b)
	}
	s.digest.add(b)
	s.state.Covered += b.LastOffset() + 1 - b.BaseOffset()
	s.state.MaxProducerID = max(s.state.MaxProducerID, b.ProducerID())
	if marker, ok := b.Marker(); ok {
		s.state.MaxCoordinatorEpoch = max(s.state.MaxCoordinatorEpoch, marker.CoordinatorEpoch)
	}
	if !hasEpoch {
		s.state.EpochlessTo = b.LastOffset() + 1
	}
	if s.state.Linked {
		return nil
	}
	s.stats.WrittenBytes += int64(len(b))
	_, err := s.output.Write(b)
	return err
}

// endPart closes the files of the current part, and adds it to state.Parts.
func (s *segmentImport) endPart() error {
	if !s.state.Linked {
		if err := s.output.Flush(); err != nil {
			return err
		}
	}
	if !s.state.Linked && !s.state.Synthetic {
		// Retention and ListOffsets v0 use the file's time for records without a timestamp.
		if err := os.Chtimes(s.file.Name(), time.Time{}, s.segment.info.ModTime()); err != nil {
			return err
		}
	}
	err := errors.Join(s.file.Sync(), s.file.Close())
	s.file = nil
	if err != nil {
		return err
	}
	digestDir := s.target.digestDir(s.tp)
	digest, err := s.digest.close(s.target.fs, filepath.Join(digestDir, segmentName(s.base, digestSuffix)))
	if errors.Is(err, fs.ErrNotExist) {
		err = errors.Join(log.ErrImportState, err)
	}
	if err != nil {
		return err
	}
	if !s.state.Synthetic {
		s.importer.ExpireProducers(s.expired)
	}
	imported, err := s.importer.Close()
	s.state.Parts = append(s.state.Parts, part{imported, digest})
	return errors.Join(err, s.target.fs.SyncDir(s.dir), s.target.fs.SyncDir(digestDir))
}

// abandon closes the file of an unfinished part.
func (s *segmentImport) abandon() {
	if s.file != nil {
		_ = s.file.Close()
		s.file = nil
	}
}
