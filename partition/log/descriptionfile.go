package log

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// barnabas.recovery is a sequence of entries, each with these big-endian fields:
//
//	header CRC-32C (4 bytes), size (4) and CRC-32C (4) of the description, length of the name (1), name, description
//
// The name is that of the log's directory, and belongs to the header. Appends are not synced, because any
// entry may be lost or outdated without harm. Readers stop at the first invalid header.
const (
	recoveryFile        = "barnabas.recovery"
	recoveryHeaderBytes = 13
	// recoveryVersion seeds the header's CRC, so that entries of another format are invalid.
	recoveryVersion = 1
	// recoverySlack is how many bytes the file may have beyond twice its newest entries.
	recoverySlack = 2 << 20
)

// descriptionFile is barnabas.recovery. It keeps no file open, and is safe for concurrent use.
type descriptionFile struct {
	fs   vfs.FS
	path string

	mu      sync.RWMutex
	entries map[string][]descriptionLocation // by name, oldest first
	valid   int64                            // where the last valid entry ends
	size    int64                            // of the file
}

// descriptionLocation locates a log's description in barnabas.recovery or barnabas.closed.
type descriptionLocation struct {
	at, size int64
	sum      uint32
}

// read returns the encoded description, or nil if it is corrupt.
func (p descriptionLocation) read(f vfs.File) []byte {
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

// maxDescription bounds the size in bytes of a description, whose bulk is the active segment's
// index.
const maxDescription = 1 << 30

// namedDescription is the content of an entry.
type namedDescription struct {
	name    string
	encoded []byte
}

// appendTo appends the entry to b, which begins at a position of the file.
func (d namedDescription) appendTo(b []byte, position int64) ([]byte, descriptionLocation) {
	sum := crc32.Checksum(d.encoded, castagnoli)
	header := binary.BigEndian.AppendUint32(nil, uint32(len(d.encoded)))
	header = binary.BigEndian.AppendUint32(header, sum)
	header = append(append(header, byte(len(d.name))), d.name...)
	b = binary.BigEndian.AppendUint32(b, crc32.Update(recoveryVersion, castagnoli, header))
	b = append(b, header...)
	return append(b, d.encoded...), descriptionLocation{position + int64(len(b)), int64(len(d.encoded)), sum}
}

// load reads the headers. What cannot be read counts as missing.
func (d *descriptionFile) load() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.entries)
	d.valid = 0
	d.size = 0
	f, err := d.fs.Open(d.path)
	if err != nil {
		return
	}
	defer func() { _ = f.Close() }()
	d.size, _ = f.Size()
	buf := make([]byte, recoveryHeaderBytes+maxName)
	for d.valid < d.size {
		n, _ := f.ReadAt(buf, d.valid)
		header := buf[:recoveryHeaderBytes+int(buf[recoveryHeaderBytes-1])]
		e := descriptionLocation{
			at:   d.valid + int64(len(header)),
			size: int64(binary.BigEndian.Uint32(header[4:])),
			sum:  binary.BigEndian.Uint32(header[8:]),
		}
		switch {
		case n < len(header):
			return // buf may still hold the previous header
		case binary.BigEndian.Uint32(header) != crc32.Update(recoveryVersion, castagnoli, header[4:]):
			return // the position of the next entry is unknown
		case e.at+e.size > d.size:
			return // a crash has torn the last entry
		}
		name := string(header[recoveryHeaderBytes:])
		d.entries[name] = append(d.entries[name], e)
		d.valid = e.at + e.size
	}
}

// lookup returns the newest intact description of a log, or nil.
func (d *descriptionFile) lookup(name string) []byte {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if len(d.entries[name]) == 0 {
		return nil
	}
	f, err := d.fs.Open(d.path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	return newestIntact(f, d.entries[name])
}

func newestIntact(f vfs.File, entries []descriptionLocation) []byte {
	for _, e := range slices.Backward(entries) {
		encoded := e.read(f)
		if encoded != nil {
			return encoded
		}
	}
	return nil
}

// add appends entries with one write, and drops the outdated ones if they fill most of the file. After an
// error, load must be called.
func (d *descriptionFile) add(descriptions []namedDescription) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var data []byte
	for _, description := range descriptions {
		var e descriptionLocation
		data, e = description.appendTo(data, d.valid)
		d.entries[description.name] = []descriptionLocation{e}
	}
	err := d.appendLocked(data)
	if err != nil {
		return err
	}
	var newest int64
	for name, entries := range d.entries {
		newest += recoveryHeaderBytes + int64(len(name)) + entries[len(entries)-1].size
	}
	if d.size <= 2*newest+recoverySlack {
		return nil
	}
	return d.rewriteLocked()
}

func (d *descriptionFile) appendLocked(data []byte) (err error) {
	open := d.fs.OpenRW
	if d.size == 0 {
		open = d.fs.Create
	}
	f, err := open(d.path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err == nil && size != d.size {
		err = fmt.Errorf("%s was changed while in use", d.path)
	}
	if err == nil && size > d.valid {
		err = f.Truncate(d.valid)
	}
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, d.valid)
	d.valid += int64(len(data))
	d.size = d.valid
	return err
}

// rewriteLocked replaces the file by one with the newest entry of each log that still exists. That one is
// synced, or a power loss would cost the entries of idle logs too.
func (d *descriptionFile) rewriteLocked() error {
	from, err := d.fs.Open(d.path)
	if err != nil {
		return err
	}
	temp := d.path + ".tmp"
	to, err := d.fs.Create(temp)
	if err == nil {
		err = errors.Join(d.copyNewestLocked(to, from), to.Sync(), to.Close())
	}
	err = errors.Join(err, from.Close())
	if err == nil {
		err = d.fs.Rename(temp, d.path)
	}
	if err != nil {
		_ = d.fs.Remove(temp) // the next attempt overwrites it otherwise
	}
	return err
}

func (d *descriptionFile) copyNewestLocked(to, from vfs.File) error {
	old := d.entries
	d.entries = map[string][]descriptionLocation{}
	d.valid = 0
	d.size = 0
	out := bufio.NewWriterSize(io.NewOffsetWriter(bulkFile{to}, 0), 256<<10)
	inFileOrder := func(a, b string) int { return cmp.Compare(old[a][0].at, old[b][0].at) }
	for _, name := range slices.SortedFunc(maps.Keys(old), inFileOrder) {
		_, err := d.fs.Stat(filepath.Join(filepath.Dir(d.path), name))
		encoded := newestIntact(from, old[name])
		if encoded == nil || errors.Is(err, vfs.ErrNotExist) {
			continue
		}
		data, e := namedDescription{name, encoded}.appendTo(nil, d.valid)
		_, _ = out.Write(data) // Flush reports an error
		d.entries[name] = []descriptionLocation{e}
		d.valid += int64(len(data))
	}
	d.size = d.valid
	return out.Flush()
}

// remove deletes the file, and what an interrupted rewrite has left.
func (d *descriptionFile) remove() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.size == 0 {
		return nil
	}
	clear(d.entries)
	d.valid = 0
	d.size = 0
	return errors.Join(vfs.RemoveAll(d.fs, d.path), vfs.RemoveAll(d.fs, d.path+".tmp"))
}
