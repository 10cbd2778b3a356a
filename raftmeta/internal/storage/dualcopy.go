package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

var errBothCopiesCorrupt = errors.New("both copies are corrupt")

const (
	copyCapacity    = 256 << 10 // bytes per copy; the file is sparse
	copyInitialSize = 4 << 10   // most values fit
	copyHeaderSize  = 16        // checksum, value length, sequence number
)

// DualCopyFile stores one small value as two checksummed copies, so it survives corruption of
// either. It is not safe for concurrent use.
//
// The copies are at offsets 0 and copyCapacity. Each has a sequence number, and the valid one with the
// higher number is the value. A synced write replaces one copy, syncs, and replaces the other without a
// sync, which is left to flush or to the next write. Successive writes begin with alternate copies.
//
// A write therefore begins with the copy that the previous one left unsynced, and a power cut leaves the
// old or the new value. A failed sync may drop the written pages although they stay readable, so after
// a failure the value is written again, and not merely synced.
type DualCopyFile struct {
	f     vfs.File
	seq   uint64 // of the newest copy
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
		n := copy(b, encodeCopy(0, initial))
		copy(b[copyCapacity:], b[:n])
		err = vfs.WriteFileAtomic(fs, name, b)
		if err != nil {
			return nil, nil, fmt.Errorf("%w %s: %w", errWrite, name, err)
		}
		f, err = fs.OpenRW(name)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("raftmeta: open %s: %w", name, err)
	}
	d = &DualCopyFile{f: f, unsynced: true}
	found := false       // a valid copy
	needsRepair := false // a copy is corrupt, or older than the other
	for _, at := range [...]int64{0, copyCapacity} {
		err := d.rewrite(at)
		if err != nil {
			return nil, nil, errors.Join(err, f.Close())
		}
		seq, v, ok := d.read(at)
		if !ok {
			needsRepair = true
			continue
		}
		if found && seq != d.seq {
			needsRepair = true // a write was interrupted between the copies
		}
		if !found || seq > d.seq {
			d.seq = seq
			value = v
		}
		found = true
	}
	switch {
	case !found:
		return d, nil, fmt.Errorf("raftmeta: %s: %w", name, errBothCopiesCorrupt)
	case needsRepair:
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

// read returns the copy at an offset, and whether it is valid.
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
	k, err := d.f.ReadAt(b, at)
	endsTheFile := err == io.EOF && k == len(b)
	if err != nil && !endsTheFile {
		return 0, nil, false
	}
	ok = crc32.Checksum(b[4:], castagnoli) == binary.BigEndian.Uint32(b)
	return binary.BigEndian.Uint64(b[8:]), b[copyHeaderSize:], ok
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
	if !sync {
		// This write may tear the only durable copy, which would bring back the older value.
		err := d.flush()
		if err != nil {
			return err
		}
	}
	d.failed = true // until both copies are written
	b := encodeCopy(d.seq+1, value)
	first := int64(d.seq+1) % 2
	_, err := d.f.WriteAt(b, first*copyCapacity)
	if err != nil {
		return fmt.Errorf("%w: %w", errWrite, err)
	}
	if sync {
		err = d.f.Sync()
		if err != nil {
			return fmt.Errorf("%w: %w", errWrite, err)
		}
		d.unsynced = true
	}
	// Only now does the next write begin with the other copy. A retry must not touch the good one first.
	d.seq++
	_, err = d.f.WriteAt(b, (1-first)*copyCapacity)
	if err != nil {
		return fmt.Errorf("%w: %w", errWrite, err)
	}
	d.value = value
	d.failed = false
	return nil
}

// flush makes the last successful write durable in both copies, if it was synced. Until then, a
// power cut combined with corruption can bring back the previous value.
func (d *DualCopyFile) flush() error {
	if d.failed {
		err := d.write(d.value, true)
		if err != nil {
			return err
		}
	}
	if !d.unsynced {
		return nil
	}
	err := d.f.Sync()
	if err != nil {
		d.failed = true // another sync alone would not write the second copy
		return fmt.Errorf("%w: %w", errWrite, err)
	}
	d.unsynced = false
	return nil
}

func (d *DualCopyFile) close() error { return d.f.Close() }
