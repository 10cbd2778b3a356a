package kafkalog

import (
	"bufio"
	"encoding/binary"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// An adopted segment in format v0 or v1 still exists as Kafka wrote it: as the log's own file if the
// import linked it, and otherwise in Kafka's directory. The export reads that original in step with
// the log's batches. If every entry matches, the writer links the file. From the first that does
// not, the batches are converted back.

// originalSegment reads the entries of such a file.
type originalSegment struct {
	file *os.File
	read int64         // bytes of the entries so far
	in   *bufio.Reader // nil until it is needed
	// own means that the log converts its batches from this file, so their content needs no comparison.
	own              bool
	entry, converted []byte
}

// next returns the next entry and its format if it has exactly the records of b, and otherwise nil.
func (o *originalSegment) next(b record.Batch, codecs *record.Codecs) (entry []byte, magic int8) {
	if o.in == nil {
		o.in = bufio.NewReaderSize(io.NewSectionReader(o.file, o.read, math.MaxInt64-o.read), bufferSize/4)
	}
	prefix, _ := o.in.Peek(entryPrefixSize) // record.Peek rejects a short one
	size, magic, err := record.Peek(prefix)
	if err != nil || size > maxEntrySize {
		return nil, 0
	}
	o.entry = slices.Grow(o.entry[:0], int(size))[:size]
	_, err = io.ReadFull(o.in, o.entry)
	o.read += size
	offset := b.LastOffset()
	if magic == 2 {
		offset = b.BaseOffset()
	}
	if err != nil || id.Offset(binary.BigEndian.Uint64(o.entry)) != offset {
		return nil, 0
	}
	if o.own {
		return o.entry, magic
	}
	o.converted, err = codecs.UpConvertImported(o.converted[:0], o.entry, b.LeaderEpoch())
	if err != nil || string(o.converted) != string(b) {
		return nil, 0
	}
	return o.entry, magic
}

// beginSegment prepares the writer for one of the replica's own segments, whose first exported batch is first.
func (e *logExport) beginSegment(r ExportReplica, base id.Offset, name string, mayLink bool, first record.Batch) error {
	path := filepath.Join(r.Path, name)
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	// A segment with a position map is Kafka's own file, which the import has linked.
	mapped, err := log.HasPositionMap(vfs.OS(), path)
	if err != nil {
		return err
	}
	// An import may have split one linked file into several parts, each a link to the whole file. They become
	// one segment again, as far as its indexes can hold their offsets.
	laterPart := e.original != nil && e.original.own && os.SameFile(info, e.writer.segment.sourceInfo)
	if laterPart && e.writer.canIndex(first) {
		return nil
	}
	e.closeOriginal()
	if mapped {
		e.openOriginal(path, true)
	} else if e.format.Magic < 2 && r.Adopted != "" {
		e.openOriginal(filepath.Join(r.Adopted, name), false)
	}
	if e.original == nil {
		// roll begins a segment with the time of a source file. With true, it becomes a hard link to that file,
		// unless stopLinking is called or less than the whole file is appended.
		return e.writer.roll(e.segmentBase(base), path, e.format.Magic == 2 && mayLink && !mapped)
	}
	err = e.writer.roll(e.segmentBase(base), e.original.file.Name(), true)
	if err == nil {
		e.writer.segment.modTime = info.ModTime()
	}
	return err
}

// canIndex reports whether the offsets of b are within the range of the current segment's indexes.
func (w *kafkaWriter) canIndex(b record.Batch) bool {
	return b.LastOffset()-w.segment.base <= math.MaxInt32
}

// openOriginal leaves e.original nil unless path is a file that can be read and linked.
func (e *logExport) openOriginal(path string, own bool) {
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || Device(path) != Device(e.writer.dir) {
		return
	}
	f, err := os.Open(path)
	if err == nil {
		e.original = &originalSegment{file: f, own: own}
	}
}

func (e *logExport) closeOriginal() {
	if e.original != nil {
		_ = e.original.file.Close() // it was only read
		e.original = nil
	}
}

// addOwn is add for a batch of the replica's own log.
func (e *logExport) addOwn(b record.Batch) error {
	if !e.writer.canIndex(b) { // beginSegment has joined parts
		e.closeOriginal()
		err := e.writer.roll(b.BaseOffset(), e.writer.segment.source, false)
		if err != nil {
			return err
		}
	}
	if e.original == nil {
		return e.add(b)
	}
	entry, magic := e.original.next(b, e.codecs)
	readable := magic <= e.format.Magic && (b.Codec() == record.None || !e.format.Uncompressed)
	partlyDeleted := b.BaseOffset() < e.writer.segment.base
	if entry == nil || !readable || partlyDeleted {
		e.closeOriginal()
		err := e.writer.stopLinking()
		if err != nil {
			return err
		}
	}
	// Only an entry in an old format is passed on as Kafka stored it. One in format v2 equals the batch.
	if e.original == nil || magic == 2 {
		return e.add(b)
	}
	return e.writer.append(entry, b.BaseOffset(), b.LastOffset(), b.MaxTimestamp())
}
