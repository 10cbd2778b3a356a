package realdisk

import (
	"bytes"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/s2"
)

// compressedImage keeps the sectors written to an image in memory, compressed. Gigabytes of a
// benchmark's records then load neither the host's disk nor its memory. Requests must consist of whole
// sectors. It is safe for concurrent use.
type compressedImage struct {
	base io.ReaderAt // has the sectors that were not written

	mu      sync.Mutex
	sectors map[int64][]byte // by position
	scratch [2 * sectorSize]byte
}

func newCompressedImage(base io.ReaderAt) *compressedImage {
	return &compressedImage{base: base, sectors: map[int64][]byte{}}
}

func (c *compressedImage) write(data []byte, at int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for sector := range slices.Chunk(data, sectorSize) {
		c.sectors[at] = bytes.Clone(s2.EncodeSnappy(c.scratch[:], sector))
		at += sectorSize
	}
	return nil
}

func (c *compressedImage) flush() error { return nil }

func (c *compressedImage) read(into []byte, at int64) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; len(into) > 0 && err == nil; into, at = into[sectorSize:], at+sectorSize {
		if stored, found := c.sectors[at]; found {
			_, err = s2.Decode(into[:sectorSize], stored)
		} else {
			_, err = c.base.ReadAt(into[:sectorSize], at)
		}
	}
	return err
}
