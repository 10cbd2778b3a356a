package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// describedFile is a segment with one batch at each offset from 0 to 5, all of leader epoch 5. Offset 3 is a
// marker. Its description covers offsets 0 and 1.
type describedFile struct {
	data []byte
	at   []int // the position of each batch, and the end
}

func (f *describedFile) batch(offset int) record.Batch { return f.data[f.at[offset]:f.at[offset+1]] }

func (f *describedFile) setEpoch(offset int, epoch id.LeaderEpoch) {
	f.batch(offset).Assign(id.Offset(offset), epoch)
}

// appendLegacyMessage appends a valid message of format v0.
func (f *describedFile) appendLegacyMessage() {
	body := make([]byte, 100) // the magic byte is 0
	f.data = binary.BigEndian.AppendUint64(f.data, 6)
	f.data = binary.BigEndian.AppendUint32(f.data, uint32(4+len(body)))
	f.data = binary.BigEndian.AppendUint32(f.data, crc32.ChecksumIEEE(body))
	f.data = append(f.data, body...)
}

// A start may continue from a description only if the appends since are certainly those of the described log.
// Otherwise it must leave the file as it is to a full recovery, which can still split or report it.
func TestStartFromADescriptionRefusesWhatItCannotVouchFor(t *testing.T) {
	const checksumByte, deltaByte, markerTypeByte = 18, 26, 69
	otherDescribedBatch := func(f *describedFile) { f.batch(1)[checksumByte] ^= 1 }
	tear := func(f *describedFile) { f.data = f.data[:len(f.data)-3] }
	for name, c := range map[string]struct {
		closed, holes bool // closed: the description is that of a clean shutdown
		durable       id.Offset
		change        func(*describedFile)
		writesFail    bool // the unsynced batches cannot be rewritten
		wantEnd       id.Offset
	}{
		"synced appends":              {durable: 6, wantEnd: 6},
		"unsynced appends":            {durable: 2, wantEnd: 6},
		"a torn write":                {durable: 4, change: tear, wantEnd: 5},
		"a torn first unsynced batch": {durable: 5, change: tear, wantEnd: 5},
		"a torn write behind the synced end of a log with holes": {holes: true, durable: 4, change: tear, wantEnd: 5},

		"a synced batch has an earlier epoch":     {durable: 6, change: func(f *describedFile) { f.setEpoch(4, 1) }},
		"an unsynced batch has an earlier epoch":  {durable: 2, change: func(f *describedFile) { f.setEpoch(4, 1) }},
		"a batch has an impossible epoch":         {durable: 6, change: func(f *describedFile) { f.setEpoch(4, -2) }},
		"a batch names no epoch":                  {durable: 6, change: func(f *describedFile) { f.setEpoch(4, -1) }, wantEnd: 6},
		"a synced marker is corrupt":              {durable: 6, change: func(f *describedFile) { f.batch(3)[markerTypeByte] ^= 1 }},
		"a synced header is corrupt":              {durable: 6, change: func(f *describedFile) { clear(f.batch(4)) }},
		"a corrupt count passes the synced end":   {durable: 6, change: func(f *describedFile) { f.batch(4)[deltaByte] = 9 }},
		"the last synced batch moved into a hole": {holes: true, durable: 6, change: func(f *describedFile) { f.batch(5).Assign(9, 5) }},
		"the unsynced appends cannot be verified": {durable: 2, writesFail: true},
		"an old message format follows":           {durable: 6, change: (*describedFile).appendLegacyMessage},

		"the described batch has another checksum": {durable: 6, change: otherDescribedBatch},
		"the described batch has another epoch":    {durable: 6, change: func(f *describedFile) { f.setEpoch(1, 4) }},
		"the described batch has another offset":   {durable: 6, change: func(f *describedFile) { f.batch(1).Assign(0, 5) }},
		"the described batch names no epoch":       {durable: 6, change: func(f *describedFile) { f.setEpoch(1, -1) }, wantEnd: 6},

		"after a shutdown, the next offset confirms the end": {closed: true, durable: 6, change: otherDescribedBatch, wantEnd: 6},
		"but not in a log with holes":                        {closed: true, holes: true, durable: 6, change: otherDescribedBatch},
		"nor for a truncation":                               {closed: true, durable: 4, change: func(f *describedFile) { otherDescribedBatch(f); tear(f) }},
	} {
		disk := vfs.NewMem(nil)
		l, _ := open(t, disk, Config{})
		if c.holes {
			must(t, l.compaction.noteCompacted(0, 0))
		}
		f := describedFile{at: []int{0}}
		for offset := range 6 {
			if offset == 2 {
				l = describe(t, l, c.closed)
			}
			if offset == 3 {
				_, err := l.AppendMarker(marker(7, 0, true), 5, now)
				must(t, err)
			} else {
				appendN(t, l, 1, 5)
			}
			f.at = append(f.at, int(l.Size()))
		}
		path := segmentPath(l.Dir(), 0, logSuffix)
		var err error
		f.data, err = vfs.ReadFile(disk, path)
		must(t, err)
		if c.change != nil {
			c.change(&f)
		}
		writeAt(t, disk, path, 0, f.data)
		must(t, truncateFile(disk, path, int64(len(f.data))))

		fsys := vfs.WithFaults(disk, func(op vfs.Op) error {
			if c.writesFail && op.Kind == vfs.OpWriteAt {
				return errors.New("I/O error")
			}
			return nil
		})
		closed, store := ReadClosed(fsys, "data"), NewDescriptionStore(fsys, "data")
		store.Load()
		resumed := store.Open(closed, l.Dir(), Config{DurableTo: c.durable}, now)
		closed.Close()
		var end id.Offset
		if resumed != nil {
			end = resumed.LogEnd()
		}
		if end != c.wantEnd {
			t.Errorf("%s: resumed up to offset %d, want %d (0: not at all)", name, end, c.wantEnd)
		}
		if after, err := vfs.ReadFile(disk, path); resumed == nil && !bytes.Equal(after, f.data) {
			t.Errorf("%s: the refused file has changed (%v)", name, err)
		}
	}
}

// describe writes the description of a shutdown or a saved description, and returns the log to continue with.
func describe(t *testing.T, l *Log, closed bool) *Log {
	_, err := l.Sync()
	must(t, err)
	if !closed {
		must(t, saveDescription(l))
		return l
	}
	closing := CloseAll(l.files.fs, "data")
	must(t, errors.Join(closing.Close(l), closing.End()))
	l, _, err = openAgain(l.files.fs, l.Dir(), Config{})
	must(t, err)
	return l
}
