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

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// indexInterval is Kafka's default for index.interval.bytes.
const indexInterval = 4096

// kafkaWriter writes a partition directory for Kafka, in any message format.
type kafkaWriter struct {
	fs        *vfs.Deferred // nil for a dry run
	dir       string
	open      openTransactions
	producers producerState
	segment   *kafkaSegment
	written   int64
	overhead  int64 // bytes of indexes and partly used blocks
}

// kafkaSegment is the segment being written.
type kafkaSegment struct {
	base       id.Offset
	size       int64
	source     string // the file that the records come from, if any
	sourceInfo fs.FileInfo
	modTime    time.Time // zero for the time of the export
	// linking means that the content so far equals the beginning of source, and has not been written.
	linking bool
	file    vfs.File
	output  *bufio.Writer

	index, timeIndex, txnIndex     []byte
	indexedPosition                int64
	maxTimestamp, indexedTimestamp int64
	maxTimestampOffset             id.Offset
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
	w.segment = &kafkaSegment{base: base, source: source, linking: true, maxTimestamp: record.NoTimestamp, indexedTimestamp: record.NoTimestamp}
	if source != "" {
		if w.segment.sourceInfo, err = os.Stat(source); err == nil {
			w.segment.modTime = w.segment.sourceInfo.ModTime()
		}
	}
	if err != nil || link {
		return err
	}
	return w.stopLinking()
}

// stopLinking gives the segment a file of its own, with the content so far.
func (w *kafkaWriter) stopLinking() (err error) {
	s := w.segment
	if !s.linking {
		return nil
	}
	if s.linking = false; w.fs == nil {
		return nil
	}
	if s.file, err = w.fs.Create(w.path(".log")); err != nil {
		return err
	}
	s.output = bufio.NewWriterSize(spaceGuard{vfs.NewWriter(s.file, 0), w.dir, WhileStopped}, bufferSize/4)
	if s.size == 0 {
		return nil
	}
	source, err := os.Open(s.source)
	if err != nil {
		return err
	}
	_, err = io.CopyN(s.output, source, s.size)
	return errors.Join(err, source.Close())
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
		s.index = binary.BigEndian.AppendUint32(s.index, uint32(indexed-s.base))
		s.index = binary.BigEndian.AppendUint32(s.index, uint32(s.size))
		s.indexedPosition = s.size
		s.indexTimestamp()
	}
	s.size += int64(len(entries))
	if s.output == nil {
		return nil
	}
	_, err := s.output.Write(entries)
	return err
}

func (s *kafkaSegment) indexTimestamp() {
	if s.maxTimestamp > s.indexedTimestamp {
		s.timeIndex = binary.BigEndian.AppendUint64(s.timeIndex, uint64(s.maxTimestamp))
		s.timeIndex = binary.BigEndian.AppendUint32(s.timeIndex, uint32(s.maxTimestampOffset-s.base))
		s.indexedTimestamp = s.maxTimestamp
	}
}

func (w *kafkaWriter) seal() error {
	s := w.segment
	linked := s.linking && s.size == s.sourceInfo.Size() && (w.fs == nil || os.Link(s.source, w.path(".log")) == nil)
	if !linked {
		if err := w.finishCopy(); err != nil {
			return err
		}
	}
	overhead := int64(len(s.index)+len(s.timeIndex)+len(s.txnIndex)) + segmentOverhead/2
	if w.overhead += overhead; w.fs == nil {
		return nil
	}
	if err := Reserve(WhileStopped).Require(w.dir, overhead); err != nil {
		return err
	}
	s.indexTimestamp()
	err := vfs.WriteTail(w.fs, w.path(".index"), 0, s.index)
	if err == nil { // releases before 0.10.1 ignore it; later ones recover every segment that lacks it
		err = vfs.WriteTail(w.fs, w.path(".timeindex"), 0, s.timeIndex)
	}
	if err == nil && len(s.txnIndex) > 0 {
		err = vfs.WriteTail(w.fs, w.path(".txnindex"), 0, s.txnIndex)
	}
	return err
}

func (w *kafkaWriter) finishCopy() error {
	s := w.segment
	w.written += s.size
	if err := w.stopLinking(); err != nil || w.fs == nil {
		return err
	}
	err := errors.Join(s.output.Flush(), s.file.Sync(), s.file.Close())
	if s.file = nil; err != nil || s.modTime.IsZero() {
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

// abandon closes the file of an unfinished segment.
func (w *kafkaWriter) abandon() {
	if w.segment != nil && w.segment.file != nil {
		_ = w.segment.file.Close()
	}
}
