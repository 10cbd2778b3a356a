package kafkalog

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// indexInterval is Kafka's default for index.interval.bytes.
const indexInterval = 4096

// outputBufferSize is small because most files that a pause creates are empty.
const outputBufferSize = 64 << 10

// kafkaWriter writes a partition directory for Kafka, in any message format.
//
// roll begins a segment, append and appendBatch add to it, and close ends the log. A segment that may become a
// hard link is only indexed and measured. seal then links it, or copies it if that fails.
type kafkaWriter struct {
	fs        *vfs.Deferred // nil for a dry run
	dir       string
	reserve   Reserve
	open      openTransactions
	producers producerState
	segment   *kafkaSegment // nil before the first roll
	written   int64         // bytes of the sealed segments that are copies
	overhead  int64         // bytes of indexes and partly used blocks
}

// kafkaSegment is the segment being written.
type kafkaSegment struct {
	base       id.Offset
	size       int64
	source     string // the file that the records come from, if any
	sourceInfo fs.FileInfo
	modTime    time.Time // zero for the time of the export
	// linkable, unless nil, is the open source. The content so far equals its beginning, and has not been
	// written. It stays open because a running node may delete or replace the file.
	linkable *os.File
	file     vfs.File // nil while linkable is not, and between two rounds of a Following
	output   *bufio.Writer

	// These are the segment's indexes in Kafka's formats. indexedPosition and indexedTimestamp are from the
	// last entries of the offset index and the time index.
	index, timeIndex               indexFile
	txnIndex                       []byte
	indexedPosition                int64
	maxTimestamp, indexedTimestamp int64
	maxTimestampOffset             id.Offset
}

// indexFile is an index whose entries are written in steps.
type indexFile struct {
	created bool
	written int64
	pending []byte
}

func (f *indexFile) size() int64 { return f.written + int64(len(f.pending)) }

func (f *indexFile) add(fields ...uint32) {
	for _, field := range fields {
		f.pending = binary.BigEndian.AppendUint32(f.pending, field)
	}
}

func (f *indexFile) flush(fsys vfs.FS, path string) error {
	if f.created && len(f.pending) == 0 {
		return nil
	}
	err := vfs.WriteTail(fsys, path, f.written, f.pending)
	*f = indexFile{created: true, written: f.size()}
	return err
}

func (w *kafkaWriter) path(suffix string) string {
	return filepath.Join(w.dir, segmentName(w.segment.base, suffix))
}

// roll begins a segment that gets the modification time of source. With link it becomes a hard link
// to source, provided that all of that file is appended and stopLinking is not called.
func (w *kafkaWriter) roll(base id.Offset, source string, link bool) (err error) {
	if w.segment != nil {
		err = w.seal()
	} else if w.fs != nil {
		err = vfs.EnsureDir(w.fs, w.dir)
	}
	if err != nil {
		return err
	}
	s := &kafkaSegment{base: base, source: source, maxTimestamp: record.NoTimestamp, indexedTimestamp: record.NoTimestamp}
	w.segment = s
	if source != "" {
		s.sourceInfo, err = os.Stat(source)
		if err != nil {
			return err
		}
		s.modTime = s.sourceInfo.ModTime()
	}
	if link {
		s.linkable, err = os.Open(source)
		return err
	}
	return w.openOutput(0)
}

// openOutput opens the segment's own file for writing at a position, unless it is open.
func (w *kafkaWriter) openOutput(position int64) (err error) {
	s := w.segment
	if w.fs == nil || s.file != nil {
		return nil
	}
	open := w.fs.OpenRW
	if position == 0 {
		open = w.fs.Create
	}
	s.file, err = open(w.path(".log"))
	if err == nil {
		s.output = bufio.NewWriterSize(spaceGuard{vfs.NewWriter(s.file, position), w.dir, w.reserve}, outputBufferSize)
	}
	return err
}

func (s *kafkaSegment) closeOutput() error {
	if s.file == nil {
		return nil
	}
	err := errors.Join(s.output.Flush(), s.file.Sync(), s.file.Close())
	s.file, s.output = nil, nil
	return err
}

func (s *kafkaSegment) closeLinkable() {
	if s.linkable != nil {
		_ = s.linkable.Close() // it was only read
		s.linkable = nil
	}
}

// stopLinking gives the segment a file of its own, with the content so far.
func (w *kafkaWriter) stopLinking() error {
	s := w.segment
	if s.linkable == nil {
		return nil
	}
	defer s.closeLinkable()
	err := w.openOutput(0)
	if err != nil || w.fs == nil {
		return err
	}
	_, err = io.CopyN(s.output, s.linkable, s.size)
	return err
}

// suspend writes what the current segment has so far, and frees its buffers.
func (w *kafkaWriter) suspend() error {
	if w.segment == nil {
		return nil
	}
	return errors.Join(w.segment.closeOutput(), w.flushIndexes())
}

// flushIndexes always creates the time index. Releases before 0.10.1 ignore it, and later ones recover
// every segment that lacks it.
func (w *kafkaWriter) flushIndexes() error {
	return errors.Join(w.segment.index.flush(w.fs, w.path(".index")), w.segment.timeIndex.flush(w.fs, w.path(".timeindex")))
}

func (w *kafkaWriter) appendBatch(b record.Batch) error {
	if err := w.append(b, b.BaseOffset(), b.LastOffset(), b.MaxTimestamp()); err != nil {
		return err
	}
	w.producers.update(b)
	if t, aborted := w.open.update(b); aborted {
		s := w.segment
		s.txnIndex = binary.BigEndian.AppendUint16(s.txnIndex, 0) // version
		for _, field := range [...]int64{b.ProducerID(), int64(t.first), int64(t.marker), int64(w.open.stableOffset(t.marker + 1))} {
			s.txnIndex = binary.BigEndian.AppendUint64(s.txnIndex, uint64(field))
		}
	}
	return nil
}

// append adds entries with offsets from first on. indexed is the last offset of the first entry,
// and timestamp the largest of all.
func (w *kafkaWriter) append(entries []byte, first, indexed id.Offset, timestamp int64) error {
	// Kafka's index has 32-bit positions, which a segment may outgrow in conversion.
	if w.segment.size+int64(len(entries)) > math.MaxInt32 {
		modTime := w.segment.modTime
		err := w.roll(first, "", false)
		if err != nil {
			return err
		}
		w.segment.modTime = modTime
	}
	s := w.segment
	if timestamp > s.maxTimestamp {
		s.maxTimestamp, s.maxTimestampOffset = timestamp, indexed
	}
	if s.size-s.indexedPosition > indexInterval {
		s.index.add(uint32(indexed-s.base), uint32(s.size))
		s.indexedPosition = s.size
		s.indexTimestamp()
	}
	position := s.size
	s.size += int64(len(entries))
	if s.linkable != nil || w.fs == nil {
		return nil
	}
	err := w.openOutput(position)
	if err == nil {
		_, err = s.output.Write(entries)
	}
	return err
}

func (s *kafkaSegment) indexTimestamp() {
	if s.maxTimestamp > s.indexedTimestamp {
		s.timeIndex.add(uint32(s.maxTimestamp>>32), uint32(s.maxTimestamp), uint32(s.maxTimestampOffset-s.base))
		s.indexedTimestamp = s.maxTimestamp
	}
}

// seal completes the current segment as a link or a copy, and writes its indexes.
func (w *kafkaWriter) seal() error {
	s := w.segment
	linked, err := w.link()
	if err == nil && !linked {
		err = w.finishCopy()
	}
	s.closeLinkable()
	if err != nil {
		return err
	}
	overhead := s.index.size() + s.timeIndex.size() + int64(len(s.txnIndex)) + segmentOverhead/2
	if w.overhead += overhead; w.fs == nil {
		return nil
	}
	if err := w.reserve.Require(w.dir, overhead); err != nil {
		return err
	}
	s.indexTimestamp()
	err = w.flushIndexes()
	if err == nil && len(s.txnIndex) > 0 {
		err = vfs.WriteTail(w.fs, w.path(".txnindex"), 0, s.txnIndex)
	}
	return err
}

// link makes the segment a hard link to its source, if it has all of that file and the name still denotes it.
func (w *kafkaWriter) link() (linked bool, err error) {
	s := w.segment
	if s.linkable == nil {
		return false, nil
	}
	source, err := s.linkable.Stat()
	if err != nil || source.Size() != s.size {
		return false, err
	}
	if w.fs == nil {
		return true, nil
	}
	err = os.Link(s.source, w.path(".log"))
	if err != nil { // a copy serves as well
		return false, nil
	}
	target, err := os.Stat(w.path(".log"))
	if err != nil || !os.SameFile(source, target) {
		return false, errors.Join(err, os.Remove(w.path(".log")))
	}
	f, err := w.fs.Open(w.path(".log"))
	if err != nil {
		return false, err
	}
	return true, errors.Join(f.Sync(), f.Close()) // a node that was killed has not synced its active segment
}

func (w *kafkaWriter) finishCopy() error {
	s := w.segment
	w.written += s.size
	if err := w.stopLinking(); err != nil || w.fs == nil {
		return err
	}
	err := s.closeOutput()
	if err != nil || s.modTime.IsZero() {
		return err
	}
	return os.Chtimes(w.path(".log"), time.Time{}, s.modTime)
}

// close ends the log with an empty active segment. That fixes the log end offset even if the last
// records were left out, and it is the only segment that Kafka recovers or appends to.
func (w *kafkaWriter) close(end id.Offset, epochs []log.EpochStart, topicID id.TopicID) error {
	if err := w.roll(end, "", false); err != nil {
		return err
	}
	if err := w.seal(); err != nil || w.fs == nil {
		return err
	}
	snapshot, err := w.producers.encode(w.open)
	if err == nil { // releases before 0.11 ignore the file
		err = vfs.WriteTail(w.fs, w.path(".snapshot"), 0, snapshot)
	}
	if err != nil {
		return err
	}
	if len(epochs) > 0 {
		data := fmt.Appendf(nil, "0\n%d\n", len(epochs))
		for _, e := range epochs {
			data = fmt.Appendf(data, "%d %d\n", e.Epoch, e.Start)
		}
		if err := vfs.WriteTail(w.fs, filepath.Join(w.dir, "leader-epoch-checkpoint"), 0, data); err != nil {
			return err
		}
	}
	if topicID != (id.TopicID{}) {
		return log.WriteMetadata(w.fs, w.dir, topicID)
	}
	return w.fs.SyncDir(w.dir)
}

// abandon closes the files of an unfinished segment.
func (w *kafkaWriter) abandon() {
	if w.segment == nil {
		return
	}
	w.segment.closeLinkable()
	if w.segment.file != nil {
		_ = w.segment.file.Close()
	}
}
