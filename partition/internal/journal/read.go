package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"path/filepath"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file reads journal files, whose layout is in format.go. A file has a header and then frames, each at the
// start of a block. A frame has a checksum and a number, and holds entries: appends, which belong to a run (the
// appends of one segment), and revocations, which cancel a run.
//
// Files are reused without being erased. Each use is a generation with a random salt, which its frames repeat.
// A frame is valid if its checksum matches and it has the header's salt, and stale if it has another salt.
//
// A frame is written only after its predecessor is durable. So a crash can tear only the last frame, which
// was never acknowledged, and a valid frame after an invalid one proves corruption. Readers therefore search
// beyond the first invalid frame, and use all valid ones.

// contents is a summary of the journal files. Its size does not depend on the number of entries.
type contents struct {
	files     []*file // the one with the newest frames comes last
	runs      map[uint64]*storedRun
	lastFrame uint64 // number of the last valid frame
	corrupt   bool   // a frame or header is invalid, and a torn write cannot explain that
	// unreadable is a block that may hide a frame, or nil. The summary is then that of a corrupt journal.
	unreadable error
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

// extend adds an entry that ends at a position. contiguous says that no crash can leave a gap before it.
func (x *extent) extend(end int64, contiguous bool) {
	x.end = end
	if contiguous {
		x.reliedOn = end
	}
}

// storedEntry is an append as it was read from a journal file.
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
		err := f.readHeader()
		if err != nil {
			return nil, err
		}
	}
	slices.SortFunc(files, func(a, b *file) int { return cmp.Compare(a.generation, b.generation) })
	for _, f := range files {
		if f.generation == 0 {
			// Neither copy of the header is valid. A crash while Start was creating the file explains that, but only
			// if the file has no frames: later headers are written one copy at a time.
			hadFrames := f.size > firstFrame
			c.corrupt = c.corrupt || hadFrames
			if hadFrames && len(f.unreadableHeaders) > 0 {
				c.unreadable = f.unreadableHeaders[0]
			}
			continue
		}
		err := c.readFrames(f)
		if vfs.AsUnreadable(err) != nil { // the frames around that block have been read
			c.corrupt = true
			c.unreadable = err
		} else if err != nil {
			return nil, err
		}
	}
	// The spare file gets the next generation before it is needed. If it is still empty, the crash came before its
	// first commit, and the other file has the newest frames.
	if len(files) == 2 && files[1].end == firstFrame {
		slices.Reverse(files)
	}
	c.dropSupersededRuns()
	return c, nil
}

// dropSupersededRuns keeps only the newest run of each segment. A segment has one run at a time, so an earlier
// one has ended, even if corruption has hidden its revocation.
func (c *contents) dropSupersededRuns() {
	newest := map[string]uint64{}
	for id, r := range c.runs {
		newest[r.path] = max(newest[r.path], id)
	}
	for id, r := range c.runs {
		if id != newest[r.path] {
			delete(c.runs, id)
		}
	}
}

// readHeader adopts the newer of the valid copies. Without one, the generation stays 0. A crash during recycle
// leaves one copy torn or older. The newer one may empty the file, whose runs were persisted before it was written.
func (f *file) readHeader() (err error) {
	f.size, err = f.Size()
	if err != nil {
		return err
	}
	f.last = firstFrame
	f.end = firstFrame
	for _, at := range []int64{0, blockSize} {
		b := make([]byte, headerSize)
		unreadable, err := readAround(f, b, at)
		if err != nil {
			return err
		}
		f.unreadableHeaders = append(f.unreadableHeaders, unreadable...)
		h := parseHeader(b)
		valid := checksumMatches(b) && h.word == magic
		if valid && h.number > f.generation {
			f.generation = h.number
			f.salt = h.salt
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

// readFrames adds the valid frames of a file to the summary, and finds the file's end.
func (c *contents) readFrames(f *file) error {
	revoke := func(id uint64) { delete(c.runs, id) }
	return f.eachFrame(firstFrame, f.size, func(at int64, frame []byte) {
		number := parseHeader(frame).number
		wellFormed := f.parseFrame(at, frame, c.add, revoke)
		followsHole := at != f.end
		skipsNumber := c.lastFrame > 0 && number != c.lastFrame+1 // as when the older file has lost its last frame
		if !wellFormed || followsHole || skipsNumber {
			c.corrupt = true
		}
		c.lastFrame = number
		f.last = at
		f.end = at + int64(wholeBlocks(len(frame)))
	})
}

// add counts an append.
func (c *contents) add(id uint64, path []byte, e storedEntry) {
	r := c.runs[id]
	if r == nil {
		if !filepath.IsLocal(string(path)) { // a replay must write nothing outside the log directory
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

// A file keeps the size of its busiest generation. An intact stale frame shows that the present generation
// has not come that far. Within staleDistance of the last valid frame, a lost write could explain it too.
const staleDistance = 2 << 20

// Records can look like the header of a stale frame. These bounds keep them from making the search quadratic.
const (
	maxStaleFrame  = fastFrame * maxScale / 2 // the largest frame of any device
	maxStaleNumber = 1 << 40
	maxProbed      = 4 * maxStaleFrame // bytes of candidates whose checksum did not match
)

// eachFrame reads a range of the file once, in order, and visits its valid frames. It reuses their memory.
// If an unreadable block may have hidden a frame, it visits the others, and then returns the error of that block.
func (f *file) eachFrame(from, to int64, visit func(at int64, frame []byte)) error {
	in := forwardReader{file: f, start: from, limit: to}
	validTo := from  // the end of the last valid frame, where the next is expected
	probed := 0      // see maxProbed
	var hidden error // of the first unreadable block that may hide a frame
	// Only a block where the next frame is expected counts. The rest of the file is usually stale.
	noteHidden := func(at int64, read []byte) {
		if at == validTo {
			hidden = cmp.Or(hidden, in.firstUnreadable(at, at+int64(len(read))))
		}
	}
	for at := from; at < to; at += blockSize {
		b, err := in.read(at, headerSize)
		if err != nil {
			return err
		}
		noteHidden(at, b)
		h := parseHeader(b)
		length := int64(h.word)
		if length < headerSize || length > to-at {
			continue // no frame here can have that length
		}
		stale := h.salt != f.salt
		if stale {
			plausible := length <= maxStaleFrame && h.number < maxStaleNumber
			wouldEndSearch := at >= max(validTo, f.end)+staleDistance
			if !plausible || !wouldEndSearch || probed >= maxProbed {
				continue // it is not worth a checksum
			}
		}
		b, err = in.read(at, length)
		if err != nil {
			return err
		}
		switch {
		case !checksumMatches(b):
			noteHidden(at, b)
			// A crash tore this frame, or it is corrupt, or it is no frame at all. Only a later valid frame can tell.
			probed += len(b)
		case stale:
			return hidden // see staleDistance
		default:
			visit(at, b)
			validTo = at + int64(wholeBlocks(len(b)))
			at = validTo - blockSize // the loop adds that block
		}
	}
	return hidden
}

// forwardReader serves reads at positions that never decrease from few large ones.
type forwardReader struct {
	file   *file
	buffer []byte
	start  int64 // the position of buffer
	limit  int64 // nothing from here on is read ahead
	// unreadable has the blocks that were read as zeros.
	unreadable []*vfs.UnreadableError
}

// firstUnreadable returns the error of the first unreadable block among the bytes [from, to), which were read.
func (r *forwardReader) firstUnreadable(from, to int64) error {
	for _, block := range r.unreadable {
		if from < block.End() && block.Position < to {
			return block
		}
	}
	return nil
}

// read returns n bytes, which are valid until the next call.
func (r *forwardReader) read(at, n int64) ([]byte, error) {
	if at+n > r.start+int64(len(r.buffer)) {
		passed := min(at-r.start, int64(len(r.buffer))) // buffered bytes before at, which no later call wants
		kept := copy(r.buffer, r.buffer[passed:])
		size := int(max(n, min(readAhead, r.limit-at)))
		r.buffer = slices.Grow(r.buffer[:kept], size-kept)[:size]
		r.start = at
		unreadable, err := readAround(r.file, r.buffer[kept:], at+int64(kept))
		if err != nil {
			return nil, err
		}
		r.unreadable = append(r.unreadable, unreadable...)
	}
	return r.buffer[at-r.start:][:n], nil
}

// entryVisitor receives an append. The path and the entry's data are valid only during the call.
type entryVisitor func(run uint64, path []byte, e storedEntry)

// eachEntry visits the appends below the end of each file in order, including revoked ones.
// It reports an unreadable block as eachFrame does.
func eachEntry(files []*file, visit entryVisitor) error {
	var hidden error
	for _, f := range files {
		err := f.eachFrame(firstFrame, f.end, func(at int64, frame []byte) {
			f.parseFrame(at, frame, visit, func(uint64) {})
		})
		if vfs.AsUnreadable(err) != nil {
			hidden = err
		} else if err != nil {
			return err
		}
	}
	return hidden
}

// parseFrame visits the entries of the frame at a position. It returns false if the frame is malformed.
func (f *file) parseFrame(at int64, frame []byte, visit entryVisitor, revoke func(run uint64)) bool {
	in := fieldReader{rest: frame[headerSize:], ok: true}
	for in.ok && len(in.rest) > 0 {
		kind := in.number()
		id := in.number()
		if kind == kindRevoke {
			revoke(id)
			continue
		}
		path := in.bytes()
		position := int64(in.number())
		data := in.bytes()
		if !in.ok || position < 0 {
			return false
		}
		visit(id, path, storedEntry{
			file:       f,
			at:         at + int64(len(frame)-len(in.rest)-len(data)),
			position:   position,
			size:       int32(len(data)),
			contiguous: kind == kindAppend,
			data:       data,
		})
	}
	return in.ok
}

// fieldReader reads the fields of entries. Once one is malformed, ok stays false.
type fieldReader struct {
	rest []byte
	ok   bool
}

func (r *fieldReader) number() uint64 {
	n, size := binary.Uvarint(r.rest)
	r.ok = r.ok && size > 0
	r.rest = r.rest[max(size, 0):]
	return n
}

// bytes reads a length, and that many bytes.
func (r *fieldReader) bytes() (b []byte) {
	n := r.number()
	r.ok = r.ok && n <= uint64(len(r.rest))
	if r.ok {
		b = r.rest[:n]
		r.rest = r.rest[n:]
	}
	return b
}

// readPadded fills b from a position of f, with zeros beyond the end of the file.
func readPadded(f vfs.File, b []byte, at int64) error {
	n, err := vfs.ReadAt(f, b, at)
	clear(b[n:])
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
