package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// contents is an index of the journal files. The data stays on disk.
type contents struct {
	files     []*file // the one with the newest frames comes last
	runs      map[uint64]*storedRun
	lastFrame uint64
	corrupt   bool // a frame or header is invalid, and a torn write cannot explain that
}

// storedRun is a run that has not been revoked.
type storedRun struct {
	path    string // within the log directory
	entries []storedEntry
}

type storedEntry struct {
	file         *file
	at, position int64 // of the data in file, and in the segment
	size         int32
	contiguous   bool // see kindAppend
}

func (e storedEntry) end() int64 { return e.position + int64(e.size) }

// load opens and indexes those of the named journal files in dir that exist. The caller closes them.
func load(dir string, names []string, open func(string) (vfs.File, error)) (*contents, error) {
	var files []*file
	for _, name := range names {
		f, err := openFile(filepath.Join(dir, name), open)
		if err == nil {
			files = append(files, f)
		} else if !errors.Is(err, vfs.ErrNotExist) {
			closeFiles(files...)
			return nil, err
		}
	}
	c, err := index(files)
	if err != nil {
		closeFiles(files...)
	}
	return c, err
}

// index reads the files and fills in their fields.
func index(files []*file) (*contents, error) {
	c := &contents{files: files, runs: map[uint64]*storedRun{}}
	for _, f := range files {
		if err := f.readHeader(); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(files, func(a, b *file) int { return cmp.Compare(a.generation, b.generation) })
	for _, f := range files {
		if f.generation == 0 {
			c.corrupt = c.corrupt || f.size > firstFrame // a smaller one was still being created
		} else if err := c.readFrames(f); err != nil {
			return nil, err
		}
	}
	if len(files) == 2 && files[1].end == firstFrame {
		slices.Reverse(files)
	}
	// A segment has one run at a time, so corruption has hidden the revocation of an earlier one.
	newest := map[string]uint64{}
	for id, r := range c.runs {
		newest[r.path] = max(newest[r.path], id)
	}
	for id, r := range c.runs {
		if id != newest[r.path] {
			delete(c.runs, id)
		}
	}
	return c, nil
}

// readHeader adopts the newer of the valid copies. Without one, the generation stays 0.
func (f *file) readHeader() (err error) {
	if f.size, err = f.Size(); err != nil {
		return err
	}
	f.last, f.end = firstFrame, firstFrame
	for _, at := range []int64{0, blockSize} {
		b := make([]byte, headerSize)
		if err := readPadded(f, b, at); err != nil {
			return err
		}
		if h := parseHeader(b); checksumMatches(b) && h.word == magic && h.number > f.generation {
			f.generation, f.salt = h.number, h.salt
		}
	}
	return nil
}

// readFrames searches the whole file. A frame is written only after its predecessor is durable, so
// a valid frame after an invalid one proves corruption.
func (c *contents) readFrames(f *file) error {
	b := make([]byte, headerSize)
	for at := int64(firstFrame); at < f.size; at = max(at+blockSize, f.end) {
		if err := readPadded(f, b[:headerSize], at); err != nil {
			return err
		}
		h := parseHeader(b)
		if h.salt != f.salt || h.word < headerSize || int64(h.word) > f.size-at {
			continue
		}
		b = slices.Grow(b[:0], int(h.word))[:h.word]
		if err := readPadded(f, b, at); err != nil {
			return err
		}
		if !checksumMatches(b) {
			continue
		}
		if !c.addEntries(f, at, b) || at != f.end || c.lastFrame > 0 && h.number != c.lastFrame+1 {
			c.corrupt = true
		}
		c.lastFrame = h.number
		f.last, f.end = at, at+int64(wholeBlocks(len(b)))
	}
	return nil
}

// addEntries indexes the frame at a position of f. It returns false if the frame is malformed.
func (c *contents) addEntries(f *file, at int64, frame []byte) bool {
	rest, ok := frame[headerSize:], true
	number := func() uint64 {
		n, size := binary.Uvarint(rest)
		rest, ok = rest[max(size, 0):], ok && size > 0
		return n
	}
	bytes := func() (b []byte) {
		n := number()
		if ok = ok && n <= uint64(len(rest)); ok {
			b, rest = rest[:n], rest[n:]
		}
		return b
	}
	for ok && len(rest) > 0 {
		kind, id := number(), number()
		if kind == kindRevoke {
			delete(c.runs, id)
			continue
		}
		path, position, data := bytes(), int64(number()), bytes()
		r := c.runs[id]
		if r == nil {
			r = &storedRun{path: string(path)}
			ok = ok && filepath.IsLocal(r.path)
		}
		if ok = ok && position >= 0; ok {
			c.runs[id] = r
			r.entries = append(r.entries, storedEntry{f, at + int64(len(frame)-len(rest)-len(data)), position, int32(len(data)), kind == kindAppend})
		}
	}
	return ok
}

// readPadded fills b from a position of f, with zeros beyond the end of the file.
func readPadded(f io.ReaderAt, b []byte, at int64) error {
	n, err := f.ReadAt(b, at)
	if clear(b[n:]); errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
