package compare

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/maphash"
	"sync/atomic"
	"time"

	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Outcome says whether a read_committed consumer receives a record.
type Outcome uint8

// The outcomes. Records outside transactions, and markers, are Committed.
const (
	Committed Outcome = iota
	Aborted
	Undecided
)

// Record is a record or a transaction marker.
type Record struct {
	Offset, Producer       int64
	Key, Value             []byte
	Transactional, Control bool
	Outcome                Outcome
	// Checksum covers the key, value, headers, timestamp and producer, in any message format and
	// compression. It is comparable only within one process.
	Checksum uint64
}

// AbortMarker reports whether the record ends a transaction by aborting it.
func (r *Record) AbortMarker() bool {
	return r.Control && len(r.Key) >= 4 && binary.BigEndian.Uint16(r.Key[2:]) == 0
}

// An entry of a log is a batch, a message or a compressed wrapper. All message formats start it
// with an offset and a length, and have the magic byte at the same position.
const (
	EntryPrefix = 12
	MagicAt     = 16
	// MinEntry is the size of an empty message in format 0.
	MinEntry = 26
)

// EntrySize returns the size of the entry that starts with the given EntryPrefix bytes.
func EntrySize(prefix []byte) int64 { return EntryPrefix + int64(binary.BigEndian.Uint32(prefix[8:])) }

// Decode verifies the CRC of one entry, and returns its records and the offset after it. The
// records may refer to entry. The caller sets their Outcome. It decodes with a client library, which is
// independent of the code that has made the copy, unless that rejects the entry.
func Decode(entry []byte) (records []Record, next int64, err error) {
	if len(entry) < MinEntry {
		return nil, 0, errors.New("the entry is too short")
	}
	records, next, err = decodeAsClient(entry)
	if err != nil {
		return decodeAsStored(entry)
	}
	return records, next, nil
}

// recordCountAt is a position in a batch of format 2.
const recordCountAt = 57

func decodeAsClient(entry []byte) (records []Record, next int64, err error) {
	codecs := decompressor
	if entry[MagicAt] == 0 {
		codecs = formatZero
	}
	decoded, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{KeepControlRecords: true},
		&kmsg.FetchResponseTopicPartition{RecordBatches: entry}, codecs, nil)
	if decoded.Err != nil {
		return nil, 0, decoded.Err
	}
	// The library skips a record without an error if its offset is not above that of the previous one.
	hasCount := entry[MagicAt] == 2 && len(entry) >= recordCountAt+4
	if hasCount && int64(binary.BigEndian.Uint32(entry[recordCountAt:])) != int64(len(decoded.Records)) {
		return nil, 0, errors.New("the batch has a malformed record")
	}
	records = make([]Record, len(decoded.Records))
	for i, r := range decoded.Records {
		const logAppendTime = 0x08
		appendTime := r.Attrs.TimestampType() == 1
		if r.Attrs.TimestampType() < 0 { // format 0, which a wrapper of format 1 may contain too
			r.Timestamp = time.UnixMilli(-1)
		}
		if entry[MagicAt] == 1 { // KIP-32: a wrapper's LogAppendTime replaces the timestamps inside it
			appendTime = entry[MagicAt+1]&logAppendTime != 0
			if appendTime {
				r.Timestamp = time.UnixMilli(int64(binary.BigEndian.Uint64(entry[MagicAt+2:])))
			}
		}
		records[i] = Record{Offset: r.Offset, Producer: r.ProducerID, Key: r.Key, Value: r.Value,
			Transactional: r.Attrs.IsTransactional(), Control: r.Attrs.IsControl(), Checksum: checksum(r, appendTime)}
	}
	return records, next, nil
}

var seed = maphash.MakeSeed()

func checksum(r *kgo.Record, appendTime bool) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	maphash.WriteComparable(&h, [...]int64{r.Timestamp.UnixNano(), r.ProducerID, int64(r.ProducerEpoch)})
	maphash.WriteComparable(&h, [...]bool{appendTime, r.Attrs.IsTransactional(), r.Attrs.IsControl()})
	field := func(b []byte) {
		size := len(b)
		if b == nil {
			size = -1
		}
		maphash.WriteComparable(&h, size)
		_, _ = h.Write(b) // never fails
	}
	field(r.Key)
	field(r.Value)
	for _, header := range r.Headers {
		field([]byte(header.Key))
		field(header.Value)
	}
	return h.Sum64()
}

var (
	decompressor = kgo.DefaultDecompressor()
	formatZero   = &legacyDecompressor{}
)

// legacyDecompressor accepts the incorrect LZ4 header checksum of message format 0 (KIP-57). The
// LZ4 library does not export its hash, so it tries each value, beginning with the last valid one.
type legacyDecompressor struct{ last atomic.Uint32 }

func (d *legacyDecompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	const flagsAt, hasContentSize = 4, 0x08
	at := flagsAt + 2
	if len(src) > flagsAt && src[flagsAt]&hasContentSize != 0 {
		at += 8
	}
	if codec == kgo.CodecLz4 && len(src) > at {
		src = bytes.Clone(src)
		src[at] = byte(d.last.Load())
		for range 256 {
			if valid, _ := lz4.ValidFrameHeader(src); valid {
				d.last.Store(uint32(src[at]))
				break
			}
			src[at]++
		}
	}
	return decompressor.Decompress(src, codec)
}
