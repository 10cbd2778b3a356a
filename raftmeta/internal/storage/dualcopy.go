package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

var errBothCopiesCorrupt = errors.New("both copies are corrupt")

const (
	copyCapacity    = 256 << 10 // bytes per copy; the file is sparse
	copyInitialSize = 4 << 10   // most values fit
	copyHeaderSize  = 16        // checksum, value length, sequence number
)

// DualCopyFile stores one small value as two checksummed copies, so it survives corruption of
// either. Writes alternate which copy they replace first, so a power cut leaves the old or the new
// value. It is not safe for concurrent use.
type DualCopyFile struct {
	f     vfs.File
	seq   uint64
	value []byte // of the last successful write

	unsynced bool // only one copy may be durable
	failed   bool // a later write or sync failed, but may have reached the disk
}

// openDualCopy opens a file, or creates it with an initial value. With errBothCopiesCorrupt it also
// returns a file that can be written.
func openDualCopy(fs vfs.FS, name string, initial []byte) (d *DualCopyFile, value []byte, err error) {
	f, err := fs.OpenRW(name)
	if errors.Is(err, vfs.ErrNotExist) {
		// Create the file at its full length, or a power cut could truncate the second copy.
		b := make([]byte, copyCapacity+copyInitialSize)
		copy(b[copyCapacity:], b[:copy(b, encodeCopy(0, initial))])
		if err := vfs.WriteFileAtomic(fs, name, b); err != nil {
			return nil, nil, fmt.Errorf("%w %s: %w", errWrite, name, err)
		}
		f, err = fs.OpenRW(name)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("raftmeta: open %s: %w", name, err)
	}
	d = &DualCopyFile{f: f, unsynced: true}
	found, differ := false, false
	for copy := range int64(2) {
		if err := d.rewrite(copy * copyCapacity); err != nil {
			return nil, nil, errors.Join(err, f.Close())
		}
		seq, v, ok := d.read(copy * copyCapacity)
		differ = differ || !ok || found && seq != d.seq
		if ok && (!found || seq > d.seq) {
			d.seq, value, found = seq, v, true
		}
	}
	switch {
	case !found:
		return d, nil, fmt.Errorf("raftmeta: %s: %w", name, errBothCopiesCorrupt)
	case differ:
		err := d.flush() // the good copy must be durable before the other is replaced
		if err == nil {
			err = d.write(value, true)
		}
		if err != nil {
			return nil, nil, errors.Join(err, f.Close())
		}
	}
	d.value = value
	return d, value, nil
}

// rewrite lets the next sync cover a valid copy that the previous process may have failed to sync.
func (d *DualCopyFile) rewrite(at int64) error {
	if _, value, ok := d.read(at); ok {
		return vfs.Rewrite(d.f, at, at+copyHeaderSize+int64(len(value)))
	}
	return nil
}

func (d *DualCopyFile) read(at int64) (seq uint64, value []byte, ok bool) {
	var head [copyHeaderSize]byte
	if _, err := d.f.ReadAt(head[:], at); err != nil && err != io.EOF {
		return 0, nil, false // an unreadable sector counts as corruption
	}
	n := binary.BigEndian.Uint32(head[4:])
	if n > copyCapacity-copyHeaderSize {
		return 0, nil, false
	}
	b := make([]byte, copyHeaderSize+int(n))
	if k, err := d.f.ReadAt(b, at); err != nil && (err != io.EOF || k < len(b)) {
		return 0, nil, false
	}
	return binary.BigEndian.Uint64(b[8:]), b[copyHeaderSize:], crc32.Checksum(b[4:], castagnoli) == binary.BigEndian.Uint32(b)
}

func encodeCopy(seq uint64, value []byte) []byte {
	b := make([]byte, 4, copyHeaderSize+len(value))
	b = binary.BigEndian.AppendUint32(b, uint32(len(value)))
	b = append(binary.BigEndian.AppendUint64(b, seq), value...)
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:], castagnoli))
	return b
}

// write replaces the value. With sync, one copy is durable on return. Without, the value survives a
// kill but perhaps not a power cut. After an error either value may be on disk, until flush.
func (d *DualCopyFile) write(value []byte, sync bool) error {
	if len(value) > copyCapacity-copyHeaderSize {
		return fmt.Errorf("raftmeta: %s: a value of %d bytes is too large", d.f.Name(), len(value))
	}
	if !sync { // this write may tear the durable copy, and would leave the older value
		if err := d.flush(); err != nil {
			return err
		}
	}
	d.failed = true
	b := encodeCopy(d.seq+1, value)
	first := int64(d.seq+1) % 2
	if _, err := d.f.WriteAt(b, first*copyCapacity); err != nil {
		return fmt.Errorf("%w: %w", errWrite, err)
	}
	if sync {
		if err := d.f.Sync(); err != nil {
			return fmt.Errorf("%w: %w", errWrite, err)
		}
		d.unsynced = true
	}
	d.seq++
	if _, err := d.f.WriteAt(b, (1-first)*copyCapacity); err != nil {
		return fmt.Errorf("%w: %w", errWrite, err)
	}
	d.value, d.failed = value, false
	return nil
}

// flush makes the last successful write durable in both copies, if it was synced. Until then, a
// power cut combined with corruption can bring back the previous value.
func (d *DualCopyFile) flush() error {
	if d.failed {
		if err := d.write(d.value, true); err != nil {
			return err
		}
	}
	if !d.unsynced {
		return nil
	}
	if err := d.f.Sync(); err != nil {
		d.failed = true // another sync alone would not write the second copy
		return fmt.Errorf("%w: %w", errWrite, err)
	}
	d.unsynced = false
	return nil
}

func (d *DualCopyFile) close() error { return d.f.Close() }
