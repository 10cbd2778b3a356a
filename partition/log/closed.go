package log

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"path/filepath"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// On shutdown a broker writes a description of each log to one file, barnabas.closed, next to the
// partition directories. With it, a log opens without reading its segments.
//
// If the file is missing or corrupt, or a description is no longer valid (description.go), the caller
// falls back to Open.
//
// barnabas.recovery (descriptionfile.go) holds descriptions too, but cannot replace this file:
//   - Closing does not rewrite each log's checkpoint file, so only this one tells Inspect, and with it a rollback,
//     that invalid bytes at the end of a log are lost records and no torn write. It is synced, and replaced only as a
//     whole. The entries of barnabas.recovery may be lost or outdated, may describe records that are only in the
//     commit journal, and are all removed when that is corrupt.
//   - Its index locates any log with two reads. barnabas.recovery takes one for each entry, which a start would add
//     to its own, and a tool would repeat for each log that it inspects.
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

	mu   sync.Mutex // guards the rest
	file vfs.File
	out  *bufio.Writer
	size int64 // of the descriptions so far, and so the position of the next
	list map[string]descriptionLocation
	err  error // first write error
}

// CloseAll begins to close the logs below root.
func CloseAll(fsys vfs.FS, root string) *Closing {
	c := &Closing{fs: fsys, path: filepath.Join(root, closedFile), list: map[string]descriptionLocation{}}
	c.file, c.err = fsys.Create(c.path + ".tmp")
	if c.err == nil {
		c.out = bufio.NewWriterSize(vfs.NewWriter(c.file, 0), 32<<10)
	}
	return c
}

// Close syncs and closes l and records its description, which End makes durable.
func (c *Closing) Close(l *Log) error {
	return l.close(func(v *version) error {
		if _, err := l.durability.syncLocked(l.segments.current.Load()); err != nil {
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
	c.list[name] = descriptionLocation{c.size, int64(len(description)), crc32.Checksum(description, castagnoli)}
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
	list map[string]descriptionLocation
}

// ReadClosed opens the file that End wrote, or returns nil if it is missing or unreadable. The
// caller must close the result.
func ReadClosed(fsys vfs.FS, root string) *Closed {
	f, err := fsys.Open(filepath.Join(root, closedFile))
	if err != nil {
		return nil
	}
	c := &Closed{file: f}
	c.list = readClosedList(f)
	if c.list == nil {
		c.Close()
		return nil
	}
	return c
}

// readClosedList returns the index of descriptions, or nil if it is unreadable or corrupt.
func readClosedList(f vfs.File) (list map[string]descriptionLocation) {
	size, err := f.Size()
	if err != nil || size < closedEnd {
		return nil
	}
	footerAt := size - closedEnd
	footer := make([]byte, closedEnd)
	n, _ := f.ReadAt(footer, footerAt)
	if n < closedEnd || binary.BigEndian.Uint32(footer[12:]) != closedMagic {
		return nil
	}
	indexAt := int64(binary.BigEndian.Uint64(footer)) // no checksum covers it
	if indexAt < 0 || indexAt > footerAt {
		return nil
	}
	c := coder{b: make([]byte, footerAt-indexAt), reads: true}
	n, _ = f.ReadAt(c.b, indexAt)
	if n < len(c.b) || crc32.Checksum(c.b, castagnoli) != binary.BigEndian.Uint32(footer[8:]) {
		return nil
	}
	c.closedList(&list)
	if c.bad {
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

// endWhenClosed is where a log ended when it was closed, if it was only appended to since; else 0.
func endWhenClosed(fsys vfs.FS, dir string) id.Offset {
	closed := ReadClosed(fsys, filepath.Dir(dir))
	defer closed.Close()
	d := decodeDescription(closed.lookup(dir))
	if d == nil {
		return 0
	}
	dirStamp, _, err := logFiles{fsys, dir}.stamps(d.version.active.base)
	if err != nil || dirStamp != d.dirStampWhenDescribed {
		return 0
	}
	return d.version.end
}
