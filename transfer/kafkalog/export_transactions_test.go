package kafkalog

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// emptyLastBatch removes the records of the last batch and keeps its header, as the cleaner does for
// a producer that is still known.
func (k *fakeBroker) emptyLastBatch() {
	s := k.active()
	last := &s.entries[len(s.entries)-1]
	last.data = record.Emptied(nil, last.data)
	last.records = nil
	check(k.t, os.WriteFile(k.path(s), s.bytes(), 0o640))
}

// snapshotEntry decodes the only entry of the producer snapshot at an offset, without its timestamp.
func snapshotEntry(t *testing.T, dir string, offset id.Offset) (e producerEntry) {
	t.Helper()
	const headerSize, entrySize = 10, 46 // in Kafka's ProducerStateManager
	data, err := os.ReadFile(filepath.Join(dir, segmentName(offset, ".snapshot")))
	check(t, err)
	if len(data) != headerSize+entrySize {
		t.Fatalf("the snapshot has %d bytes", len(data))
	}
	_, err = binary.Decode(data[headerSize:], binary.BigEndian, &e)
	check(t, err)
	e.Timestamp = 0
	return e
}

func TestExportToAnOldFormatKeepsWhatAProducerCommittedBeforeItsOpenTransaction(t *testing.T) {
	k := newBroker(t, 2)
	k.produceInTransaction(1, 0)
	k.endTransaction(1, true)
	k.produceInTransaction(1, 2)
	k.finish()
	dir, result := k.export(Format{Magic: 1}, nil)
	sameRecords(t, readKafka(t, dir), k.records()[:2])
	if result.Losses.UndecidedRecords != 2 {
		t.Errorf("got %+v, want 2 undecided records", result.Losses)
	}
}

// The emptied batch comes just where the offset index is due for an entry.
func TestExportToAnOldFormatNeitherWritesNorIndexesAnEmptiedBatch(t *testing.T) {
	k := newBroker(t, 2)
	k.produce(5)
	k.emptyLastBatch()
	k.produce(1)
	k.finish()
	dir, _ := k.export(Format{Magic: 1}, nil)
	sameRecords(t, readKafka(t, dir), k.records())
	const messageSize = 34 + len("key") + 500
	want := binary.BigEndian.AppendUint32(nil, 10) // the offset of the ninth message
	want = binary.BigEndian.AppendUint32(want, uint32(8*messageSize))
	index, err := os.ReadFile(filepath.Join(dir, segmentName(0, ".index")))
	if err != nil || !slices.Equal(index, want) {
		t.Errorf("the index is %x, want %x: %v", index, want, err)
	}
}

func TestEmptiedMarkerIsExportedOnlyToRecentReleasesAndOpensNoTransaction(t *testing.T) {
	k := newBroker(t, 2)
	k.produce(1)
	k.endTransaction(1, true)
	k.emptyLastBatch()
	k.produce(1)
	k.finish()
	entries := k.active().entries
	for release, kept := range map[string]bool{"1.1.1": false, "2.8.2": true} {
		format, err := FormatFor(release, "", true)
		check(t, err)
		dir, _ := k.export(format, nil)
		want := slices.Concat(entries[0].data, entries[2].data)
		if kept {
			want = k.active().bytes()
		}
		got, err := os.ReadFile(filepath.Join(dir, segmentName(0, ".log")))
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("%s: the segment has %d bytes, want %d: %v", release, len(got), len(want), err)
		}
		if kept && snapshotEntry(t, dir, k.end).TransactionStart != -1 {
			t.Errorf("%s: the marker holds back the last stable offset", release)
		}
	}
}

// Kafka forgets a producer's batches when a marker raises its epoch, and then expects sequence 0.
func TestExportedSnapshotResetsTheSequenceWithTheEpoch(t *testing.T) {
	for _, want := range []producerEntry{
		{ID: 1, Epoch: 0, LastSequence: 1, LastOffset: 1, OffsetDelta: 1, CoordinatorEpoch: 9, TransactionStart: -1},
		{ID: 1, Epoch: 1, LastSequence: -1, LastOffset: -1, OffsetDelta: 0, CoordinatorEpoch: 9, TransactionStart: -1},
	} {
		k := newBroker(t, 2)
		k.produceInTransaction(1, 0)
		marker, err := record.AppendMarker(nil, record.Marker{ProducerID: 1, ProducerEpoch: want.Epoch, CoordinatorEpoch: 9})
		check(t, err)
		record.Batch(marker).Assign(k.end, k.header.LeaderEpoch)
		k.appendBytes(marker)
		k.finish()
		dir, result := k.export(Format{Magic: 2}, nil)
		if got := snapshotEntry(t, dir, result.End); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
