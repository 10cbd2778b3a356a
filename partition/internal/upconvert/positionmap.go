package upconvert

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// A position map is big-endian. It has a Layout with its CRC-32, a boundary for each block, and one
// for the end. A boundary has a stored position relative to Layout.From (8 bytes), a converted
// position (4), a leader epoch (4) and a CRC-32 (4). That CRC is seeded with the layout's and with
// the boundary's index, so a boundary is valid only in its own place.
const (
	mapMagic     = 0x42504d31 // "BPM1"
	boundarySize = 20
	// blockBytes is the converted size at which a block is complete.
	blockBytes = 16 << 10
)

// ErrBadMap reports a position map that must be rebuilt.
var ErrBadMap = errors.New("the position map is corrupt or outdated")

// Layout is the header of a position map.
type Layout struct {
	Magic uint32
	// Base and End delimit the offsets of the entries, and Epoch is the leader epoch of the first.
	Base, End id.Offset
	Epoch     id.LeaderEpoch
	// From and To delimit the entries in the stored file, which has FileSize bytes. A file that
	// exceeds the limits of a segment after conversion is shared by several segments.
	From, To, FileSize int64
	Size               int64 // after conversion
	Blocks             int64
	// Codecs has a bit for each codec in use, and Fingerprint identifies their output.
	Codecs, Fingerprint uint32
}

// LayoutSize is the size of an encoded Layout.
var LayoutSize = binary.Size(Layout{}) + crc32.Size

// Encode returns the layout and its checksum.
func (l Layout) Encode() []byte {
	data, _ := binary.Append(nil, binary.BigEndian, l) // all fields have a fixed size
	return binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data))
}

// DecodeLayout returns ErrBadMap unless data is an intact layout that is valid for this build.
func DecodeLayout(data []byte) (l Layout, err error) {
	n, err := binary.Decode(data, binary.BigEndian, &l)
	intact := err == nil && len(data) == LayoutSize && binary.BigEndian.Uint32(data[n:]) == l.checksum()
	if !intact || l.Magic != mapMagic || l.Fingerprint != fingerprint(l.Codecs) {
		return Layout{}, ErrBadMap
	}
	return l, nil
}

// ReadLayout is DecodeLayout for a position map file.
func ReadLayout(fsys vfs.FS, path string) (Layout, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return Layout{}, err
	}
	defer func() { _ = f.Close() }()
	data := make([]byte, LayoutSize)
	n, err := f.ReadAt(data, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return Layout{}, err
	}
	return DecodeLayout(data[:n])
}

func (l Layout) checksum() uint32 { return binary.BigEndian.Uint32(l.Encode()[LayoutSize-crc32.Size:]) }

// boundary is the beginning of a block, or the end of the last one.
type boundary struct {
	stored, converted int64
	epoch             id.LeaderEpoch
}

func boundaryChecksum(seed uint32, index int64, fields []byte) uint32 {
	return crc32.Update(seed+uint32(index), crc32.IEEETable, fields)
}

func (l Layout) encodeMap(bounds []boundary) []byte {
	data := l.Encode()
	seed := l.checksum()
	for i, b := range bounds {
		start := len(data)
		data = binary.BigEndian.AppendUint64(data, uint64(b.stored-l.From))
		data = binary.BigEndian.AppendUint32(data, uint32(b.converted))
		data = binary.BigEndian.AppendUint32(data, uint32(b.epoch))
		data = binary.BigEndian.AppendUint32(data, boundaryChecksum(seed, int64(i), data[start:]))
	}
	return data
}

// search returns consecutive boundaries, from the last one at or below the converted position from
// to one at or above to. Both must be within the file.
func (l Layout) search(m io.ReaderAt, from, to int64) ([]boundary, error) {
	seed := l.checksum()
	first, above := int64(0), l.Blocks
	for above-first > 1 {
		middle := (first + above) / 2
		bounds, err := l.readBoundaries(m, seed, middle, middle)
		if err != nil {
			return nil, err
		}
		if bounds[0].converted <= from {
			first = middle
		} else {
			above = middle
		}
	}
	overlapping := (to-from)/blockBytes + 2 // at most, because only the last block is smaller
	return l.readBoundaries(m, seed, first, min(first+overlapping, l.Blocks))
}

func (l Layout) readBoundaries(m io.ReaderAt, seed uint32, first, last int64) (bounds []boundary, _ error) {
	data := make([]byte, (last-first+1)*boundarySize)
	n, err := m.ReadAt(data, int64(LayoutSize)+first*boundarySize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if n < len(data) {
		return nil, ErrBadMap
	}
	for i := first; i <= last; i++ {
		if binary.BigEndian.Uint32(data[16:]) != boundaryChecksum(seed, i, data[:16]) {
			return nil, ErrBadMap
		}
		bounds = append(bounds, boundary{
			stored:    l.From + int64(binary.BigEndian.Uint64(data)),
			converted: int64(binary.BigEndian.Uint32(data[8:])),
			epoch:     id.LeaderEpoch(binary.BigEndian.Uint32(data[12:])),
		})
		data = data[boundarySize:]
	}
	return bounds, nil
}
