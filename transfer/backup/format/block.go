package format

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// Segment objects and packs are sequences of blocks. A block is whole batches, then the aborted
// transactions (producer ID, first offset and marker offset, 8 bytes each), then their count, the
// format version and the CRC-32C of all that (4 bytes each). Numbers are big-endian.
const (
	abortSize   = 24
	trailerSize = 12

	// BlockBytes limits the batches of a block, unless it has only one. The whole block usually
	// fits in 1 MiB.
	BlockBytes = 1<<20 - 4096
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Span summarizes the records with offsets in [Base, End). Each span of a chain begins where the
// previous one ends, even if compaction has removed the records there.
type Span struct {
	Base         id.Offset `json:"base"`
	End          id.Offset `json:"end"`
	Bytes        int64     `json:"bytes"`             // of the batches
	MaxTimestamp int64     `json:"maxTimestamp"`      // or record.NoTimestamp
	ModTime      int64     `json:"modTime"`           // of the newest local segment that was read
	Untimed      bool      `json:"untimed,omitempty"` // a batch has no timestamp
}

// Join returns s extended by a later span. The zero Span is empty.
func (s Span) Join(next Span) Span {
	if s == (Span{}) {
		return next
	}
	return Span{s.Base, next.End, s.Bytes + next.Bytes, max(s.MaxTimestamp, next.MaxTimestamp), max(s.ModTime, next.ModTime), s.Untimed || next.Untimed}
}

// Newest returns the time from which retention measures the age of the records.
func (s Span) Newest() int64 {
	if s.Untimed {
		return max(s.MaxTimestamp, s.ModTime)
	}
	return s.MaxTimestamp
}

// Block locates a block in a segment object or a pack. In an offset gap it may have no batches.
type Block struct {
	Span
	Key      string `json:"key"`
	Position int64  `json:"position"`
	Size     int    `json:"size"` // including the trailer
	CRC      uint32 `json:"crc"`
}

// Object is a segment object or a pack under construction.
type Object struct {
	Key  string
	Data []byte
}

// Add appends a block with the offsets [base, in.End). in.Data may already be in place, in the
// spare capacity of o.Data.
func (o *Object) Add(base id.Offset, in tier.Batches) (Block, error) {
	span := Span{Base: base, End: in.End, Bytes: int64(len(in.Data)), MaxTimestamp: record.NoTimestamp, ModTime: in.ModTime}
	for rest := in.Data; len(rest) > 0; {
		b, after, err := record.Next(rest)
		if err != nil {
			return Block{}, err
		}
		span.MaxTimestamp = max(span.MaxTimestamp, b.MaxTimestamp())
		span.Untimed = span.Untimed || b.MaxTimestamp() == record.NoTimestamp
		rest = after
	}
	position := len(o.Data)
	out := append(o.Data, in.Data...)
	for _, a := range in.Aborted {
		out = binary.BigEndian.AppendUint64(out, uint64(a.ProducerID))
		out = binary.BigEndian.AppendUint64(out, uint64(a.First))
		out = binary.BigEndian.AppendUint64(out, uint64(a.Marker))
	}
	out = binary.BigEndian.AppendUint32(out, uint32(len(in.Aborted)))
	out = binary.BigEndian.AppendUint32(out, version)
	sum := crc32.Checksum(out[position:], castagnoli)
	o.Data = binary.BigEndian.AppendUint32(out, sum)
	return Block{span, o.Key, int64(position), len(o.Data) - position, sum}, nil
}

// Decode verifies the block's Size bytes. batches is a prefix of data. aborted is complete only for
// a block of a segment object.
func (b Block) Decode(data []byte) (batches []byte, aborted []tier.RemoteAbort, err error) {
	if len(data) != b.Size || len(data) < trailerSize {
		return nil, nil, &ObjectError{b.Key, corrupt("a block is truncated")}
	}
	body, trailer := data[:len(data)-trailerSize], data[len(data)-trailerSize:]
	switch {
	case binary.BigEndian.Uint32(trailer[8:]) != b.CRC || crc32.Checksum(data[:len(data)-4], castagnoli) != b.CRC:
		return nil, nil, &ObjectError{b.Key, corrupt("a block has the wrong checksum")}
	case binary.BigEndian.Uint32(trailer[4:]) > version:
		return nil, nil, &ObjectError{b.Key, ErrNewer}
	case b.Bytes < 0 || b.Bytes+int64(binary.BigEndian.Uint32(trailer))*abortSize != int64(len(body)):
		return nil, nil, &ObjectError{b.Key, corrupt("a block does not match its index entry")}
	}
	for a := range slices.Chunk(body[b.Bytes:], abortSize) {
		aborted = append(aborted, tier.RemoteAbort{ProducerID: int64(binary.BigEndian.Uint64(a)),
			First: id.Offset(binary.BigEndian.Uint64(a[8:])), Marker: id.Offset(binary.BigEndian.Uint64(a[16:]))})
	}
	return body[:b.Bytes], aborted, nil
}

// ReadBlock downloads and decodes a block with one request. It uses buf if that has the capacity.
func ReadBlock(ctx context.Context, s store.Store, b Block, buf []byte) (batches []byte, aborted []tier.RemoteAbort, err error) {
	buf = slices.Grow(buf[:0], b.Size)[:b.Size]
	if err := s.ReadAt(ctx, b.Key, buf, b.Position); err != nil {
		return nil, nil, &ObjectError{b.Key, err}
	}
	return b.Decode(buf)
}
