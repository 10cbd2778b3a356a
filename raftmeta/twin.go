package raftmeta

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// errTwinDamaged says that neither copy in a twin is what was written.
var errTwinDamaged = errors.New("both copies are corrupt")

const (
	twinRoom = 256 << 10 // of one copy; the file is sparse
	twinPage = 4 << 10   // most values fit
	twinHead = 16        // checksum of what follows, length of the value, number of the write
)

// twin is a small file that holds one value twice, each copy with its checksum, so that damage of one costs nothing. The copies take
// turns in being written first, so that a power cut spares the one that was synced before: it leaves the old value or the new one.
// One goroutine writes at a time.
type twin struct {
	f   vfs.File
	seq uint64
	// half: only one copy of the last value is durable, and the other still holds an older one.
	half bool
}

// openTwin opens the file, or makes it with the value first. An error that is errTwinDamaged comes with a twin that can be written.
func openTwin(fs vfs.FS, name string, first []byte) (t *twin, value []byte, err error) {
	f, err := fs.OpenRW(name)
	if errors.Is(err, vfs.ErrNotExist) {
		// Both copies, and as long as the file will be: else a power cut could cut off what was written before the first sync.
		b := make([]byte, twinRoom+twinPage)
		copy(b[twinRoom:], b[:copy(b, twinRecord(0, first))])
		if err := vfs.WriteFileAtomic(fs, name, b); err != nil {
			return nil, nil, fmt.Errorf("raftmeta: make %s: %w", name, err)
		}
		f, err = fs.OpenRW(name)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("raftmeta: open %s: %w", name, err)
	}
	t = &twin{f: f}
	found, worn := false, false
	for copy := range int64(2) {
		seq, v, ok := t.read(copy * twinRoom)
		worn = worn || !ok || found && seq != t.seq
		if ok && (!found || seq > t.seq) {
			t.seq, value, found = seq, v, true
		}
	}
	switch {
	case !found:
		return t, nil, fmt.Errorf("raftmeta: %s: %w", name, errTwinDamaged)
	case worn:
		if err := t.write(value, true); err != nil {
			return nil, nil, errors.Join(err, f.Close())
		}
	}
	return t, value, nil
}

func (t *twin) read(at int64) (seq uint64, value []byte, ok bool) {
	var head [twinHead]byte
	if _, err := t.f.ReadAt(head[:], at); err != nil && err != io.EOF {
		return 0, nil, false // an unreadable sector is damage like any other
	}
	n := binary.BigEndian.Uint32(head[4:])
	if n > twinRoom-twinHead {
		return 0, nil, false
	}
	b := make([]byte, twinHead+int(n))
	if k, err := t.f.ReadAt(b, at); err != nil && (err != io.EOF || k < len(b)) {
		return 0, nil, false
	}
	return binary.BigEndian.Uint64(b[8:]), b[twinHead:], crc32.Checksum(b[4:], castagnoli) == binary.BigEndian.Uint32(b)
}

func twinRecord(seq uint64, value []byte) []byte {
	b := make([]byte, 4, twinHead+len(value))
	b = binary.BigEndian.AppendUint32(b, uint32(len(value)))
	b = append(binary.BigEndian.AppendUint64(b, seq), value...)
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:], castagnoli))
	return b
}

// write replaces the value. With sync it is durable in one copy when write returns; without, a kill of the process does not lose it, a
// power cut may.
func (t *twin) write(value []byte, sync bool) error {
	if len(value) > twinRoom-twinHead {
		return fmt.Errorf("raftmeta: %s: a value of %d bytes is too large", t.f.Name(), len(value))
	}
	if !sync { // this write may tear the durable copy, and would leave the older value
		if err := t.settle(); err != nil {
			return err
		}
	}
	b := twinRecord(t.seq+1, value)
	first := int64(t.seq+1) % 2
	if _, err := t.f.WriteAt(b, first*twinRoom); err != nil {
		return fmt.Errorf("raftmeta: write: %w", err)
	}
	if sync {
		if err := t.f.Sync(); err != nil {
			return fmt.Errorf("raftmeta: sync: %w", err)
		}
		t.half = true
	}
	t.seq++
	if _, err := t.f.WriteAt(b, (1-first)*twinRoom); err != nil {
		return fmt.Errorf("raftmeta: write: %w", err)
	}
	return nil
}

// settle makes the second copy durable too. Until then a power cut and a changed byte in the first one bring the older value back.
func (t *twin) settle() error {
	if !t.half {
		return nil
	}
	if err := t.f.Sync(); err != nil {
		return fmt.Errorf("raftmeta: sync: %w", err)
	}
	t.half = false
	return nil
}

func (t *twin) close() error { return t.f.Close() }
