package journal

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file defines the layout of a journal file, and writes it. read.go reads it.
//
// A journal file is a sequence of blocks. The first two hold copies of its header:
//
//	CRC-32C (4 bytes), magic (4), generation (8), salt (8)
//
// Frames follow. Each begins a new block, so that a torn write cannot harm an earlier frame:
//
//	CRC-32C (4), length (4), frame number (8), salt (8), entries
//
// These numbers are big-endian. An entry consists of unsigned varints and length-prefixed strings:
//
//	kind, run ID, and unless it is a revocation: segment path, position, data
//
// A file is reused without being erased. It is then recycled: it gets a higher generation, which orders the
// two files, and a new random salt. The salt invalidates its old frames, and keeps a producer's data from being
// mistaken for a frame.
const (
	blockSize  = 4096
	headerSize = 24
	firstFrame = 2 * blockSize
	magic      = 0x424a4e31 // "BJN1"
)

// The kinds of entries.
const (
	kindRevoke   = iota // a replay must skip all entries of the run
	kindAppend          // all earlier bytes of the segment were durable or in the journal
	kindUnsynced        // an append after bytes that a crash may lose
)

var (
	fileNames  = [2]string{"barnabas.journal.0", "barnabas.journal.1"}
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// header is the layout that file headers and frame headers share.
type header struct {
	word   uint32 // the magic of a file, or the length of a frame with its header
	number uint64 // the generation of a file, or the number of a frame
	salt   uint64
}

// put writes the header at the start of b, with the checksum of all of b.
func (h header) put(b []byte) {
	binary.BigEndian.PutUint32(b[4:], h.word)
	binary.BigEndian.PutUint64(b[8:], h.number)
	binary.BigEndian.PutUint64(b[16:], h.salt)
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:], castagnoli))
}

func parseHeader(b []byte) header {
	return header{
		word:   binary.BigEndian.Uint32(b[4:]),
		number: binary.BigEndian.Uint64(b[8:]),
		salt:   binary.BigEndian.Uint64(b[16:]),
	}
}

func checksumMatches(b []byte) bool {
	return binary.BigEndian.Uint32(b) == crc32.Checksum(b[4:], castagnoli)
}

// wholeBlocks rounds n bytes up to a multiple of blockSize.
func wholeBlocks(n int) int { return (n + blockSize - 1) / blockSize * blockSize }

// frame is a numbered group of entries, and the unit of a commit. Its bytes begin with space for the header.
type frame struct {
	number uint64
	bytes  []byte
}

func (f *frame) reset(number uint64) {
	f.number = number
	f.bytes = append(f.bytes[:0], make([]byte, headerSize)...)
}

// appendEntry encodes an append of data at a position of a segment. contiguous selects kindAppend.
func appendEntry(b []byte, run uint64, path string, position int64, contiguous bool, data []byte) []byte {
	kind := byte(kindUnsynced)
	if contiguous {
		kind = kindAppend
	}
	b = append(b, kind)
	b = binary.AppendUvarint(b, run)
	b = binary.AppendUvarint(b, uint64(len(path)))
	b = append(b, path...)
	b = binary.AppendUvarint(b, uint64(position))
	b = binary.AppendUvarint(b, uint64(len(data)))
	return append(b, data...)
}

func appendRevocation(b []byte, run uint64) []byte {
	return binary.AppendUvarint(append(b, kindRevoke), run)
}

// file is an open journal file. Once it has a header, end is a multiple of blockSize, and at least firstFrame.
type file struct {
	vfs.File
	id               vfs.FileID
	generation, salt uint64
	last             int64 // position of the last frame that index found, or firstFrame
	end              int64 // position of the next frame
	size             int64 // bytes below were written before, so overwriting them changes no metadata
	// unreadableHeaders has the copies of the header that readHeader could not read.
	unreadableHeaders []*vfs.UnreadableError
}

// openFile opens or creates a journal file, without reading it.
func openFile(path string, open func(string) (vfs.File, error)) (*file, error) {
	f, err := open(path)
	if err != nil {
		return nil, err
	}
	id, err := vfs.Identify(f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &file{File: f, id: id}, nil
}

func newFileHeader(generation uint64) header {
	var salt [8]byte
	_, _ = rand.Read(salt[:]) // never fails
	return header{word: magic, number: generation, salt: binary.BigEndian.Uint64(salt[:])}
}

// recycle durably empties the file. The header's copies are written one after the other, so one is always valid.
// observe gets the duration of each write.
func (f *file) recycle(generation uint64, observe func(time.Duration)) error {
	block := make([]byte, blockSize)
	h := newFileHeader(generation)
	h.put(block[:headerSize])
	for _, at := range []int64{0, blockSize} {
		began := time.Now()
		_, err := f.WriteAt(block, at)
		if err != nil {
			return err
		}
		err = f.Sync()
		if err != nil {
			return err
		}
		observe(time.Since(began))
	}
	f.generation = generation
	f.salt = h.salt
	f.end = firstFrame
	f.size = max(f.size, firstFrame)
	return nil
}

// zeros extend a file ahead of its frames.
var zeros [512 << 10]byte

// write durably writes a frame at f.end, and returns where it ends. If the file grows, up to ahead
// zeros follow the frame, so that the next commits change no metadata. It leaves f.end to the caller,
// so a frame that failed is overwritten by its retry.
func (f *file) write(fr *frame, ahead int) (end int64, err error) {
	n := len(fr.bytes)
	padded := slices.Grow(fr.bytes, wholeBlocks(n)-n)[:wholeBlocks(n)]
	clear(padded[n:])
	fr.bytes = padded[:n]
	header{word: uint32(n), number: fr.number, salt: f.salt}.put(fr.bytes)
	_, err = f.WriteAt(padded, f.end)
	if err != nil {
		return 0, err
	}
	end = f.end + int64(len(padded))
	size := max(f.size, end)
	grows := end > f.size
	nextFramesFit := n < ahead/2 // otherwise the zeros would save nothing
	if grows && nextFramesFit {
		wanted := end + min(end, int64(ahead)) // a small file only doubles
		for size < wanted {
			written, err := f.WriteAt(zeros[:min(end, int64(len(zeros)))], size)
			if err != nil {
				return 0, err
			}
			size += int64(written)
		}
	}
	f.size = size
	return end, f.Sync()
}
