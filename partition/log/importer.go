package log

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/upconvert"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A migration builds a log from Kafka's segments without opening it. For each segment, the caller writes or
// links the .log file and passes its batches to an Importer, whose Close writes the indexes and a producer
// snapshot. The next segment, or a later pass over the same one, continues from that snapshot and the
// ImportedSegment. Closing.CompleteImport then writes the files of the whole log, and its description.

// ErrImportState is returned when the files of an earlier import are missing or corrupt. The import must start again.
var ErrImportState = errors.New("files of an earlier import are missing or corrupt")

// ImportedSegment describes a segment that an Importer has indexed. The caller stores it to resume or complete the
// import.
type ImportedSegment struct {
	Base, End id.Offset
	Size      int64
	Epochs    []EpochStart
	// CompactedTo is the end of the last batch that shows signs of compaction, or 0.
	CompactedTo id.Offset
	Tail        LastBatch // the name is stored in the manifest of an import

	FirstTimestamp, MaxTimestamp int64
	MaxTimestampOffset           id.Offset

	// These say where a resumed import continues the index files.
	IndexEntries, TimeEntries int64
	IndexedTimestamp          int64 // of the last time index entry
	UnindexedBytes            int64 // since the last index entry

	Transactional bool // the segment has a transaction index
	Aborted       int  // the number of entries in it
	// OpenBefore and OpenAfter list the producers with an open transaction at Base and at End, in ascending order.
	OpenBefore, OpenAfter []int64
	// MapHeader is the header of the segment's position map, or empty if it has none.
	MapHeader []byte
	// Growth is the number of bytes that conversion has added to a copy. The caller sets it for CompleteImport.
	Growth int64
}

// Files returns the names of the segment's files, the .log file first.
func (s *ImportedSegment) Files() []string {
	names := []string{segmentPath("", s.Base, logSuffix), segmentPath("", s.Base, indexSuffix),
		segmentPath("", s.Base, timeIndexSuffix), segmentPath("", s.End, producersSuffix)}
	if s.Transactional {
		names = append(names, segmentPath("", s.Base, txnIndexSuffix))
	}
	if len(s.MapHeader) > 0 {
		names = append(names, segmentPath("", s.Base, positionMapSuffix))
	}
	return names
}

func (s *ImportedSegment) active() active {
	newest := maxTimestamp{s.MaxTimestamp, s.MaxTimestampOffset}
	return active{base: s.Base, size: s.Size, firstTS: s.FirstTimestamp, maxTimestamp: newest, lastBatch: s.Tail}
}

// Importer writes the indexes and the producer state of one segment whose .log file the caller writes or links.
// Resuming a segment costs only the new batches. Imported producers count as last seen at time 0.
type Importer struct {
	files     logFiles
	producers producerState // as of the last batch
	segment   ImportedSegment
	active    active // index has only new entries; times has the last stored entry and the new ones
	// positions is nil unless the batches come from AddMapped.
	positions *upconvert.Builder
}

// BeginImport starts a segment at base. previous is the segment before it, or nil.
func BeginImport(fsys vfs.FS, dir string, base id.Offset, previous *ImportedSegment) (*Importer, error) {
	state, err := importedProducers(fsys, dir, previous)
	if err == nil {
		err = removeFiles(fsys, dir, base, positionMapSuffix) // of an abandoned import
	}
	if err != nil {
		return nil, err
	}
	im := &Importer{files: logFiles{fsys, dir}, active: newActive(base, nil, 0)}
	im.producers.restore(state)
	im.segment = ImportedSegment{Base: base, End: base, OpenBefore: im.openProducers()}
	im.active.times = []timeEntry{{timestamp: record.NoTimestamp}}
	return im, nil
}

// ResumeImport continues a segment. Whatever was added to its indexes after s was returned is discarded.
func ResumeImport(fsys vfs.FS, dir string, s ImportedSegment) (*Importer, error) {
	state, err := importedProducers(fsys, dir, &s)
	if err != nil {
		return nil, err
	}
	s.Epochs = slices.Clone(s.Epochs)
	im := &Importer{files: logFiles{fsys, dir}, segment: s, active: s.active()}
	im.producers.restore(state)
	im.active.times = []timeEntry{{timestamp: s.IndexedTimestamp}}
	im.active.aborted, err = importedAborted(fsys, dir, &s)
	return im, err
}

// importedProducers returns the producer state at the end of a segment. It is empty if s is nil.
func importedProducers(fsys vfs.FS, dir string, s *ImportedSegment) (producerSnapshot, error) {
	if s == nil {
		return producerSnapshot{producers: producers{}}, nil
	}
	path := segmentPath(dir, s.End, producersSuffix)
	data, err := vfs.ReadFile(fsys, path)
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return producerSnapshot{}, err
	}
	state, ok := decodeSnapshot(data)
	if !ok {
		return producerSnapshot{}, fmt.Errorf("%w: %s", ErrImportState, path)
	}
	return state, nil
}

func importedAborted(fsys vfs.FS, dir string, s *ImportedSegment) ([]aborted, error) {
	if s.Aborted == 0 {
		return nil, nil
	}
	entries, err := readAborted(fsys, dir, s.Base)
	if len(entries) < s.Aborted {
		return nil, errors.Join(fmt.Errorf("%w: %s", ErrImportState, segmentPath(dir, s.Base, txnIndexSuffix)), err)
	}
	return entries[:s.Aborted], nil
}

func (im *Importer) openProducers() (ids []int64) {
	for _, t := range im.producers.openTransactions() {
		ids = append(ids, t.ProducerID)
	}
	slices.Sort(ids)
	return ids
}

// Fits reports whether the segment's indexes can address b.
func (im *Importer) Fits(b record.Batch) bool {
	return im.active.size+int64(len(b)) <= math.MaxInt32 && b.LastOffset()-im.active.base <= math.MaxInt32
}

// Add indexes the next batch. It must have passed Check and Fits, and neither its offset nor its leader epoch may
// go back.
func (im *Importer) Add(b record.Batch) {
	s := &im.segment
	// Compaction leaves a hole before a batch, or a batch that lacks records or has a delete horizon. lastBatchOf is
	// zero for the last two.
	if b.BaseOffset() > s.End || lastBatchOf(b) == (LastBatch{}) {
		s.CompactedTo = b.LastOffset() + 1
	}
	if n := len(s.Epochs); n == 0 || s.Epochs[n-1].Epoch < b.LeaderEpoch() {
		s.Epochs = append(s.Epochs, EpochStart{b.LeaderEpoch(), b.BaseOffset()})
	}
	s.UnindexedBytes = im.active.add(b, s.UnindexedBytes, defaultIndexInterval)
	im.producers.note(&im.active, b, 0)
	s.End = b.LastOffset() + 1
}

// AddMapped replaces Add for a sealed segment whose .log file, of fileSize bytes, stays in an old
// message format. b is what record.Codecs.UpConvert makes of its bytes [from, to), or the v2 batch
// there, with the highest leader epoch so far. Such a segment cannot be resumed.
func (im *Importer) AddMapped(b record.Batch, from, to, fileSize int64) {
	if im.positions == nil {
		im.positions = upconvert.NewBuilder(im.segment.Base, fileSize)
	}
	im.positions.Add(b, from, to)
	im.Add(b)
}

// ExpireProducers drops the producers without an open transaction that expired selects, so that
// they are not stored beside this and every later segment. timestamp is that of the producer's last
// batch, or the segment's largest if only its markers are known. end is the segment's end offset.
func (im *Importer) ExpireProducers(expired func(producer, timestamp int64, end id.Offset) bool) {
	im.producers.forget(func(pid int64, p *producer) bool {
		timestamp := im.active.maxTS
		if n := len(p.batches); n > 0 {
			timestamp = p.batches[n-1].timestamp
		}
		return expired(pid, timestamp, im.segment.End)
	})
}

// Close writes the segment's indexes and then the producer state. The caller syncs the directory.
func (im *Importer) Close() (ImportedSegment, error) {
	a := &im.active
	s := im.segment
	err := im.files.writeImported(segmentPath(im.files.dir, s.Base, indexSuffix), s.IndexEntries*indexEntrySize,
		encodeIndex(a.index))
	if err != nil {
		return s, err
	}
	// The file ends with an entry for the largest timestamp. TimeEntries does not count it, so a resumed import
	// overwrites it.
	times := appendTime(slices.Clip(a.times), a.base, a.maxTimestamp)[1:]
	timeIndex := segmentPath(im.files.dir, s.Base, timeIndexSuffix)
	err = im.files.writeImported(timeIndex, s.TimeEntries*timeEntrySize, encodeTimes(times))
	if err != nil {
		return s, err
	}
	if im.positions != nil {
		layout, data := im.positions.Finish()
		s.MapHeader = layout.Encode()
		err := im.files.writeImported(segmentPath(im.files.dir, s.Base, positionMapSuffix), 0, data)
		if err != nil {
			return s, err
		}
	}
	s.IndexEntries += int64(len(a.index))
	s.TimeEntries += int64(len(a.times) - 1)
	s.IndexedTimestamp = a.times[len(a.times)-1].timestamp
	s.Size = a.size
	s.Tail = a.lastBatch
	s.FirstTimestamp = a.firstTS
	s.MaxTimestamp = a.maxTS
	s.MaxTimestampOffset = a.maxTSOffset
	s.Transactional = im.producers.transactional.Load()
	s.Aborted = len(a.aborted)
	s.OpenAfter = im.openProducers()
	if s.Transactional {
		if err := writeAborted(im.files.fs, im.files.dir, s.Base, a.aborted); err != nil {
			return s, err
		}
	}
	state := producerSnapshot{im.producers.byID, s.Transactional, im.producers.unstable.unsettled()}
	return s, vfs.ReplaceFile(im.files.fs, segmentPath(im.files.dir, s.End, producersSuffix), state.encode())
}

// ImportedLog describes a log whose segments have all been imported.
type ImportedLog struct {
	TopicID id.TopicID
	Start   id.Offset
	// CleanedTo is the offset below which each key is known to occur only once.
	CleanedTo id.Offset
	// Segments has at least one entry. The last becomes the active segment and must not be hard-linked.
	Segments []ImportedSegment
}

// Epochs returns the log's leader epochs.
func (il *ImportedLog) Epochs() (epochs []EpochStart) {
	for i := range il.Segments {
		for _, e := range il.Segments[i].Epochs {
			if n := len(epochs); n == 0 || epochs[n-1].Epoch < e.Epoch {
				epochs = append(epochs, e)
			}
		}
	}
	return cutEpochsBelow(epochs, il.Start)
}

// CompactedTo returns the offset below which compaction may have removed or rewritten batches, or 0.
func (il *ImportedLog) CompactedTo() id.Offset {
	to, _ := il.compaction()
	return to
}

// compaction returns CompactedTo, and whether a hole lies between two segments, which makes the log loose.
func (il *ImportedLog) compaction() (to id.Offset, betweenSegments bool) {
	to = il.CleanedTo
	for i := range il.Segments {
		s := &il.Segments[i]
		to = max(to, s.CompactedTo)
		if i > 0 && il.Segments[i-1].End < s.Base {
			to = max(to, s.Base)
			betweenSegments = true
		}
	}
	return to, betweenSegments
}

// CompletesImport reports whether a file of this name may remain from an earlier CompleteImport, which
// saves the next one from creating it.
func CompletesImport(name string) bool {
	return name == metadataFile || name == epochsFile || name == checkpointFile || name == growthFile
}

// updateImported gives a file this content, unless it has it already.
func (d logFiles) updateImported(name string, data []byte) error {
	path := filepath.Join(d.dir, name)
	if old, err := vfs.ReadFile(d.fs, path); err != nil || !bytes.Equal(old, data) {
		return errors.Join(d.writeImported(path, 0, data), d.fs.SyncDir(d.dir))
	}
	f, err := d.fs.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close()) // an interrupted import may not have synced it
}

// writeImported replaces a file's content from a position on. It need not be atomic, because an interrupted
// import is repeated. A whole file is deleted first: ext4 writes new files together, but truncated or
// renamed ones at once, with a seek for each.
func (d logFiles) writeImported(path string, position int64, data []byte) error {
	if position == 0 {
		if err := d.fs.Remove(path); err != nil && !errors.Is(err, vfs.ErrNotExist) {
			return err
		}
	}
	return vfs.WriteTail(d.fs, path, position, data)
}

// CompleteImport leaves an imported log as a clean shutdown would, so that it opens without a scan. It returns the
// open transactions.
func (c *Closing) CompleteImport(dir string, il ImportedLog) ([]OpenTransaction, error) {
	last := &il.Segments[len(il.Segments)-1]
	state, err := importedProducers(c.fs, dir, last)
	if err != nil {
		return nil, err
	}
	l := unopened(c.fs, dir, Config{TopicID: il.TopicID}.withDefaults()) // it is only described
	l.producers.restore(state)
	v := &version{start: il.Start, end: last.End, active: last.active(), epochs: il.Epochs()}
	v.active.index, v.active.times, err = loadIndexes(c.fs, dir, last.Base, last.Size)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrImportState, dir, err)
	}
	v.active.aborted, err = importedAborted(c.fs, dir, last)
	if err != nil {
		return nil, err
	}
	l.producers.setImported(slices.ContainsFunc(il.Segments, func(s ImportedSegment) bool { return s.Transactional }))
	l.segments.writer.bytesSince = last.UnindexedBytes
	for i := range il.Segments {
		s := &il.Segments[i]
		// Once a log has had a transaction, each segment needs a transaction index, even an empty one.
		if l.producers.transactional.Load() && !s.Transactional {
			if err := writeAborted(c.fs, dir, s.Base, nil); err != nil {
				return nil, err
			}
		}
		if s != last {
			a := s.active()
			v.sealed = append(v.sealed, a.seal(il.Segments[i+1].Base))
			v.sealed[i].aborted = s.Aborted
		}
		if s != last && len(s.MapHeader) > 0 {
			layout, err := upconvert.DecodeLayout(s.MapHeader)
			if err != nil { // another build prepared it
				return nil, fmt.Errorf("%w: %s: %w", ErrImportState, dir, err)
			}
			v.sealed[i].log = l.files.positionMaps().converted(nil, layout) // only described, never read
		}
	}
	if to, betweenSegments := il.compaction(); to > 0 {
		l.compaction.setLoose(betweenSegments)
		if err := l.compaction.noteReplaced(il.CleanedTo, to, to); err != nil {
			return nil, err
		}
	}
	errEpochs := l.files.updateImported(epochsFile, encodeEpochs(v.epochs))
	errCheckpoint := l.files.updateImported(checkpointFile, cleanCheckpointAt(v).encode())
	err = errors.Join(errEpochs, errCheckpoint)
	if err != nil {
		return nil, err
	}
	err = l.files.writeGrowth(il.Segments)
	if err != nil {
		return nil, err
	}
	if stored, err := ReadMetadata(c.fs, dir); err != nil || stored != il.TopicID {
		if err := WriteMetadata(c.fs, dir, il.TopicID); err != nil {
			return nil, err
		}
	}
	description, err := l.describe(v)
	if err != nil {
		return nil, err
	}
	c.add(filepath.Base(dir), description)
	return l.Producers().OpenTransactions(), nil
}
