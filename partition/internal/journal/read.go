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

// contents is a summary of the journal files. Its size does not depend on the number of entries.
type contents struct {
	files     []*file // the one with the newest frames comes last
	runs      map[uint64]*storedRun
	lastFrame uint64
	corrupt   bool // a frame or header is invalid, and a torn write cannot explain that
}

// storedRun is a run that has not been revoked.
type storedRun struct {
	path    string // within the log directory
	entries int
	extent
}

// extent says how far the entries of a run reach in their segment.
type extent struct {
	end int64 // the position after the last entry
	// reliedOn is the end of the last entry that a commit alone may have made count as durable.
	reliedOn int64
}

func (x *extent) extend(end int64, contiguous bool) {
	x.end = end
	if contiguous {
		x.reliedOn = end
	}
}

type storedEntry struct {
	file         *file
	at, position int64 // of the data in file, and in the segment
	size         int32
	contiguous   bool   // see kindAppend
	data         []byte // nil if it must be read from file
}

func (e storedEntry) end() int64 { return e.position + int64(e.size) }

// appendData appends the entry's data to b.
func (e storedEntry) appendData(b []byte) ([]byte, error) {
	if e.data != nil {
		return append(b, e.data...), nil
	}
	b = append(b, make([]byte, e.size)...)
	return b, readPadded(e.file, b[len(b)-int(e.size):], e.at)
}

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

// recycled reports whether the file has another header than when it was loaded.
func (f *file) recycled() (bool, error) {
	now := file{File: f.File}
	err := now.readHeader()
	return now.salt != f.salt, err
}

// readFrames searches all that this generation may have written. A frame is written only after its predecessor is durable, so
// a valid frame after an invalid one proves corruption.
func (c *contents) readFrames(f *file) error {
	revoke := func(id uint64) { delete(c.runs, id) }
	return f.eachFrame(firstFrame, f.size, func(at int64, frame []byte) {
		number := parseHeader(frame).number
		wellFormed := f.parseFrame(at, frame, c.add, revoke)
		if !wellFormed || at != f.end || c.lastFrame > 0 && number != c.lastFrame+1 {
			c.corrupt = true
		}
		c.lastFrame = number
		f.last, f.end = at, at+int64(wholeBlocks(len(frame)))
	})
}

func (c *contents) add(id uint64, path []byte, e storedEntry) {
	r := c.runs[id]
	if r == nil {
		if !filepath.IsLocal(string(path)) {
			c.corrupt = true
			return
		}
		r = &storedRun{path: string(path)}
		c.runs[id] = r
	}
	r.entries++
	r.extend(e.end(), e.contiguous)
}

// readAhead is the size of the reads of a journal file.
const readAhead = 4 << 20

// A file keeps the size of its busiest generation. An intact frame of an earlier one shows that the present
// one has not come that far. Within staleDistance of the last valid frame, a lost write could explain it too.
const staleDistance = 2 << 20

// maxStaleFrame is the largest frame of any device.
const maxStaleFrame = fastFrame * maxScale / 2

// eachFrame reads a range of the file once, in order, and visits its valid frames. It reuses their memory.
func (f *file) eachFrame(from, to int64, visit func(at int64, frame []byte)) error {
	var buffer []byte
	start := from // the position of buffer
	read := func(at, n int64) ([]byte, error) {
		if at+n > start+int64(len(buffer)) {
			kept := copy(buffer, buffer[min(at-start, int64(len(buffer))):])
			size := int(max(n, min(readAhead, to-at)))
			buffer, start = slices.Grow(buffer[:kept], size-kept)[:size], at
			if err := readPadded(f, buffer[kept:], at+int64(kept)); err != nil {
				return nil, err
			}
		}
		return buffer[at-start:][:n], nil
	}
	validTo := from
	probed := 0 // bytes; records can look like headers, and must not make the search quadratic
	for at := from; at < to; at += blockSize {
		b, err := read(at, headerSize)
		if err != nil {
			return err
		}
		h := parseHeader(b)
		current := h.salt == f.salt
		plausible := h.word <= maxStaleFrame && h.number < 1<<40 && probed < 4*maxStaleFrame
		mayEndSearch := plausible && at >= max(validTo, f.end)+staleDistance
		if !current && !mayEndSearch || h.word < headerSize || int64(h.word) > to-at {
			continue
		}
		if b, err = read(at, int64(h.word)); err != nil {
			return err
		}
		if !checksumMatches(b) {
			probed += len(b)
			continue
		}
		if !current {
			return nil
		}
		visit(at, b)
		validTo = at + int64(wholeBlocks(len(b)))
		at = validTo - blockSize
	}
	return nil
}

// entryVisitor receives an append. The path and the entry's data are valid only during the call.
type entryVisitor func(run uint64, path []byte, e storedEntry)

// eachEntry visits the appends below the end of each file in order, including revoked ones.
func eachEntry(files []*file, visit entryVisitor) error {
	for _, f := range files {
		err := f.eachFrame(firstFrame, f.end, func(at int64, frame []byte) { f.parseFrame(at, frame, visit, func(uint64) {}) })
		if err != nil {
			return err
		}
	}
	return nil
}

// parseFrame visits the entries of the frame at a position. It returns false if the frame is malformed.
func (f *file) parseFrame(at int64, frame []byte, visit entryVisitor, revoke func(run uint64)) bool {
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
			revoke(id)
			continue
		}
		path, position, data := bytes(), int64(number()), bytes()
		ok = ok && position >= 0
		if ok {
			visit(id, path, storedEntry{f, at + int64(len(frame)-len(rest)-len(data)), position, int32(len(data)), kind == kindAppend, data})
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
