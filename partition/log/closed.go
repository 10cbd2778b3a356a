package log

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"path/filepath"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// On shutdown a broker writes a description of each log to one file, barnabas.closed, next to the
// partition directories. With it, a log opens without reading its segments.
//
// A description is valid while the modification time of the log's directory is unchanged: every
// change other than an append first creates a file there, such as barnabas.checkpoint. Batches
// appended since are scanned. If the file is missing, corrupt or stale, the caller falls back to
// Open.
const (
	closedFile  = "barnabas.closed"
	closedMagic = 0x42434c31 // "BCL1"
	// The file ends with an index of descriptions and a big-endian footer: the index's position (8
	// bytes), its CRC-32C (4) and the magic (4).
	closedEnd = 16
)

// Closing closes the logs of one log directory and writes barnabas.closed. It is safe for
// concurrent use.
type Closing struct {
	fs   vfs.FS
	path string

	mu   sync.Mutex
	file vfs.File
	out  *bufio.Writer
	size int64
	list map[string]closedEntry
	err  error // first write error
}

// closedEntry locates a log's description in the file.
type closedEntry struct {
	at, size int64
	sum      uint32
}

func (c *coder) place(p *closedEntry) {
	number(c, &p.at)
	number(c, &p.size)
	number(c, &p.sum)
}

// CloseAll begins to close the logs below root.
func CloseAll(fsys vfs.FS, root string) *Closing {
	c := &Closing{fs: fsys, path: filepath.Join(root, closedFile), list: map[string]closedEntry{}}
	if c.file, c.err = fsys.Create(c.path + ".tmp"); c.err == nil {
		c.out = bufio.NewWriterSize(vfs.NewWriter(c.file, 0), 32<<10)
	}
	return c
}

// Close syncs and closes l and records its description, which End makes durable.
func (c *Closing) Close(l *Log) error {
	return l.close(func(v *view) error {
		if _, err := l.durability.syncLocked(l.view.Load()); err != nil {
			return err
		}
		description, err := l.describe(v)
		if err == nil && description != nil {
			c.add(filepath.Base(l.files.dir), description)
		}
		return err
	})
}

func (c *Closing) add(name string, description []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	c.list[name] = closedEntry{c.size, int64(len(description)), crc32.Checksum(description, castagnoli)}
	c.size += int64(len(description))
	_, c.err = c.out.Write(description)
}

// End makes the file durable. If it fails, the logs are next opened as after a crash.
func (c *Closing) End() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.file == nil {
		return c.err
	}
	list := coder{}
	list.closedList(&c.list)
	end := binary.BigEndian.AppendUint64(list.b, uint64(c.size))
	end = binary.BigEndian.AppendUint32(end, crc32.Checksum(list.b, castagnoli))
	end = binary.BigEndian.AppendUint32(end, closedMagic)
	if c.err == nil {
		_, c.err = c.out.Write(end)
	}
	if c.err == nil {
		c.err = c.out.Flush()
	}
	if c.err == nil {
		c.err = c.file.Sync()
	}
	c.err = errors.Join(c.err, c.file.Close())
	if c.err != nil {
		return errors.Join(c.err, c.fs.Remove(c.path+".tmp"))
	}
	if err := c.fs.Rename(c.path+".tmp", c.path); err != nil {
		return err
	}
	return c.fs.SyncDir(filepath.Dir(c.path))
}

// Closed is an open barnabas.closed file. A nil Closed describes no logs.
type Closed struct {
	file vfs.File
	list map[string]closedEntry
}

// ReadClosed opens the file that End wrote, or returns nil if it is missing or unreadable. The
// caller must close the result.
func ReadClosed(fsys vfs.FS, root string) *Closed {
	f, err := fsys.Open(filepath.Join(root, closedFile))
	if err != nil {
		return nil
	}
	c := &Closed{file: f}
	if c.list = readClosedList(f); c.list == nil {
		c.Close()
		return nil
	}
	return c
}

func readClosedList(f vfs.File) (list map[string]closedEntry) {
	size, err := f.Size()
	if err != nil || size < closedEnd {
		return nil
	}
	end := make([]byte, closedEnd)
	if n, _ := f.ReadAt(end, size-closedEnd); n < closedEnd || binary.BigEndian.Uint32(end[12:]) != closedMagic {
		return nil
	}
	at := int64(binary.BigEndian.Uint64(end))
	if at < 0 || at > size-closedEnd {
		return nil
	}
	c := coder{b: make([]byte, size-closedEnd-at), reads: true}
	if n, _ := f.ReadAt(c.b, at); n < len(c.b) || crc32.Checksum(c.b, castagnoli) != binary.BigEndian.Uint32(end[8:]) {
		return nil
	}
	if c.closedList(&list); c.bad {
		return nil
	}
	return list
}

// Close closes the file.
func (c *Closed) Close() {
	if c != nil {
		_ = c.file.Close() // it was only read
	}
}

// Open opens a log from its description. It returns nil if there is none, or if the log has changed
// other than by appends. Such appends are durable only after a Sync.
func (c *Closed) Open(fsys vfs.FS, dir string, cfg Config, now int64) *Log {
	return decodeDescription(c.lookup(dir)).open(fsys, dir, cfg, now)
}

// open is Closed.Open for a description, which may be nil.
func (d *description) open(fsys vfs.FS, dir string, cfg Config, now int64) *Log {
	if d == nil {
		return nil
	}
	cfg = cfg.withDefaults()
	if cfg.validate() != nil {
		return nil // Open says what is wrong
	}
	l := unopened(fsys, dir)
	l.writer.cfg = cfg
	l.logger = cfg.Logger
	l.described = d.summary(0, 0)
	resumed := l.resume(d, now)
	if !resumed {
		return nil
	}
	return l
}

// lookup returns the encoded description of a log, or nil.
func (c *Closed) lookup(dir string) []byte {
	if c == nil {
		return nil
	}
	p, ok := c.list[filepath.Base(dir)]
	if !ok {
		return nil
	}
	return p.read(c.file)
}

// read returns the encoded description, or nil if it is corrupt.
func (p closedEntry) read(f vfs.File) []byte {
	if p.size > maxDescription {
		return nil
	}
	description := make([]byte, p.size)
	n, _ := f.ReadAt(description, p.at)
	if n < len(description) || crc32.Checksum(description, castagnoli) != p.sum {
		return nil
	}
	return description
}

// endWhenClosed is where a log ended when it was closed, if it was only appended to since; else 0.
func endWhenClosed(fsys vfs.FS, dir string) id.Offset {
	closed := ReadClosed(fsys, filepath.Dir(dir))
	defer closed.Close()
	d := decodeDescription(closed.lookup(dir))
	if d == nil {
		return 0
	}
	l := unopened(fsys, dir)
	if names, _, err := l.files.stamps(d.view.active.base); err != nil || names != d.names {
		return 0
	}
	return d.view.end
}

// maxDescription bounds the size in bytes of a description, whose bulk is the active segment's
// index.
const maxDescription = 1 << 30

// describe encodes the state that Open would recover. It returns nil if the log needs a full Open.
func (l *Log) describe(v *view) ([]byte, error) {
	d, err := newDescription(l, v)
	if d == nil {
		return nil, err
	}
	return d.encode(), nil
}

// newDescription is describe without the encoding. The writer lock is held.
func newDescription(l *Log, v *view) (*description, error) {
	if slices.ContainsFunc(v.sealed, func(s *segment) bool { return s.kept != nil }) {
		return nil, nil // a .txnindex file is unwritten because the disk was full
	}
	if len(v.skipped) > 0 {
		return nil, nil // only Open reports skipped corruption
	}
	if len(l.recovery.marks) > 0 {
		return nil, nil // only Open handles start marks (earlier builds remove them)
	}
	d := description{topic: l.writer.cfg.TopicID, view: *v, since: l.writer.bytesSince, gaps: l.compaction.gaps(), cleaned: l.compaction.cleaned(),
		deletesFrom: l.DeletesFrom(), replacedBy: l.ReplacedBy(), txnIndexed: l.producers.txnIndexed}
	d.producers = append(encodeLayouts(v.sealed), l.producers.encode()...)
	var err error
	if d.names, d.newest, err = l.files.stamps(v.active.base); err != nil {
		return nil, err
	}
	return &d, nil
}

func (d *description) encode() []byte {
	c := coder{}
	c.description(d)
	return c.b
}

// decodeDescription returns nil for missing or malformed input.
func decodeDescription(encoded []byte) *description {
	var d description
	c := coder{b: encoded, reads: true}
	c.description(&d)
	if c.bad {
		return nil
	}
	return &d
}

// stamps returns the stamps of the log's directory and of the segment at base.
func (d logFiles) stamps(base id.Offset) (names, newest stamp, err error) {
	dir, err := d.fs.Stat(d.dir)
	if err != nil {
		return names, newest, err
	}
	log, err := d.fs.Stat(segmentPath(d.dir, base, logSuffix))
	return stampOf(dir), stampOf(log), err
}

// stamp identifies a version of a file. It is zero if modification times are too coarse.
type stamp struct{ size, time int64 }

func stampOf(i vfs.Info) stamp {
	if i.ModTime.Nanosecond() == 0 { // whole seconds could hide a later change
		return stamp{}
	}
	if i.IsDir {
		i.Size = 0
	}
	return stamp{i.Size, i.ModTime.UnixNano()}
}

// resume restores the log from a description. It returns false if that contradicts the files or the
// Config.
func (l *Log) resume(d *description, now int64) bool {
	mapped, producers := cutLayouts(d.producers)
	s, ok := decodeSnapshot(producers)
	cfg, v := &l.writer.cfg, &d.view
	if !ok || d.topic != cfg.TopicID || cfg.StartsAt > v.start {
		return false
	}
	names, newest, err := l.files.stamps(v.active.base)
	if err != nil || names != d.names || names == (stamp{}) || newest.size < v.active.size {
		return false
	}
	for i, sealed := range v.sealed {
		if info, err := l.files.fs.Stat(segmentPath(l.files.dir, sealed.base, logSuffix)); d.gaps != anywhere && (err != nil || info.Size != mapped.fileSize(sealed)) {
			return false // Open finds what is lost; in a loose log it would take that for a hole
		}
		sealed.next = v.active.base
		if i+1 < len(v.sealed) {
			sealed.next = v.sealed[i+1].base
		}
		if list, err := l.files.abortedOf(sealed); err != nil || len(list) != sealed.aborted {
			return false
		}
		sealed.log, sealed.verified = mapped.openLater(l.files, sealed.base), verifiedFrom(sealed.size)
	}
	v.active.log, v.active.verified = vfs.OpenLater(l.files.fs, segmentPath(l.files.dir, v.active.base, logSuffix)), nil
	v.active.created = now
	l.compaction.resume(d)
	l.producers.restore(s)
	l.producers.setIndexed(d.txnIndexed)
	l.writer.bytesSince = d.since
	l.recovery.setPoint(v.end)
	l.durability.setEnd(v.end)
	unchanged := newest == d.newest && newest != stamp{}
	current := unchanged || newest != stamp{} && l.catchUp(d, newest.size, now)
	if !current || cfg.DurableTo > v.end || v.latestEpoch() >= cfg.EpochsBelow {
		_ = l.closeFiles(v) // they were only read
		return false
	}
	v.active.verified = verifiedFrom(v.active.size) // of what was appended since, only the headers were read
	v.active.boundIndexes()
	l.learnTail(v)
	l.view.Store(new(*v)) // a copy, so that the rest of the description can be freed
	l.countSmall(v.sealed)
	return true
}

// description is a log as it was when it was closed or checkpointed.
type description struct {
	topic id.TopicID
	// names is the stamp of the directory, newest that of the active segment if the log was closed.
	names, newest stamp
	view          view
	since         int64 // bytes since the last index entry
	gaps          gaps
	cleaned       id.Offset
	deletesFrom   id.Offset
	replacedBy    id.Offset
	txnIndexed    bool
	producers     []byte // a snapshot, after the layouts of mapped segments
}

// gaps says where a log may lack offsets.
type gaps int

const (
	none     gaps = iota
	anywhere      // also between segments; earlier builds write this for any log with holes
	within        // only inside segments
)

// coder encodes or decodes varints, so that one function defines both directions of a format.
type coder struct {
	b     []byte // what was written, or is still to be read
	reads bool
	bad   bool // the input is malformed
}

func (c *coder) description(d *description) {
	c.bytes(d.topic[:])
	c.stamp(&d.names)
	c.stamp(&d.newest)
	number(c, &d.view.start)
	number(c, &d.view.end)
	repeated(c, &d.view.epochs, func(e *EpochStart) {
		number(c, &e.Epoch)
		number(c, &e.Start)
	})
	repeated(c, &d.view.sealed, func(s **segment) {
		if *s == nil {
			*s = &segment{}
		}
		c.segment(&(*s).base, &(*s).size, &(*s).maxTimestamp, &(*s).firstTS)
		number(c, &(*s).aborted)
	})
	a := &d.view.active
	c.segment(&a.base, &a.size, &a.maxTimestamp, &a.firstTS)
	repeated(c, &a.index, func(e *indexEntry) {
		number(c, &e.offset)
		number(c, &e.position)
	})
	repeated(c, &a.times, func(e *timeEntry) {
		number(c, &e.timestamp)
		number(c, &e.offset)
	})
	repeated(c, &a.aborted, func(e *aborted) {
		number(c, &e.ProducerID)
		number(c, &e.First)
		number(c, &e.marker)
		number(c, &e.stable)
	})
	number(c, &d.since)
	number(c, &d.gaps)
	number(c, &d.cleaned)
	c.bool(&d.txnIndexed)
	c.string(&d.producers)
	optional(c, &d.deletesFrom)
	optional(c, &d.replacedBy)
	optional(c, &a.tail.End)
	optional(c, &a.tail.Sum)
	optional(c, &a.thinned)
}

// optional codes a trailing number that earlier builds do not write.
func optional[T ~int | ~int64 | ~uint32](c *coder, n *T) {
	if !c.reads || len(c.b) > 0 {
		number(c, n)
	}
}

func (c *coder) segment(base *id.Offset, size *int64, newest *maxTimestamp, first *int64) {
	number(c, base)
	number(c, size)
	number(c, &newest.maxTS)
	number(c, &newest.maxTSOffset)
	number(c, first)
}

func (c *coder) stamp(s *stamp) {
	number(c, &s.size)
	number(c, &s.time)
}

func (c *coder) closedList(list *map[string]closedEntry) {
	type entry struct {
		name  []byte
		place closedEntry
	}
	var all []entry
	for name, place := range *list {
		all = append(all, entry{[]byte(name), place})
	}
	repeated(c, &all, func(e *entry) {
		c.string(&e.name)
		c.place(&e.place)
	})
	if c.reads {
		*list = make(map[string]closedEntry, len(all))
		for _, e := range all {
			(*list)[string(e.name)] = e.place
		}
	}
}

func number[T ~int | ~int32 | ~int64 | ~uint32](c *coder, n *T) {
	if !c.reads {
		c.b = binary.AppendVarint(c.b, int64(*n))
		return
	}
	v, size := binary.Varint(c.b)
	if size <= 0 {
		c.bad, c.b = true, nil
		return
	}
	*n, c.b = T(v), c.b[size:]
}

func (c *coder) bool(b *bool) {
	n := 0
	if *b {
		n = 1
	}
	number(c, &n)
	*b = n != 0
}

// bytes codes a fixed-length byte string.
func (c *coder) bytes(b []byte) {
	switch {
	case !c.reads:
		c.b = append(c.b, b...)
	case len(c.b) < len(b):
		c.bad, c.b = true, nil
	default:
		c.b = c.b[copy(b, c.b):]
	}
}

func (c *coder) string(b *[]byte) {
	c.length(b)
	c.bytes(*b)
}

func (c *coder) length(b *[]byte) {
	n := len(*b)
	if number(c, &n); c.reads {
		if n < 0 || n > len(c.b) {
			c.bad, c.b, n = true, nil, 0
		}
		*b = make([]byte, n)
	}
}

// repeated codes a length-prefixed list. Each item must take at least one byte.
func repeated[T any](c *coder, list *[]T, each func(*T)) {
	n := len(*list)
	if number(c, &n); c.reads {
		if n < 0 || n > len(c.b) {
			c.bad, c.b, n = true, nil, 0
		}
		*list = make([]T, n)
	}
	for i := range *list {
		each(&(*list)[i])
	}
}
