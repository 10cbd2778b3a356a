package kafkalog

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// minProducerIdleTime is the age below which a producer is always imported. It is the shortest
// default expiration of any Kafka release.
const minProducerIdleTime = 24 * time.Hour

// knownProducers are the IDs of the producers whose state Kafka held at an offset.
type knownProducers struct {
	at  id.Offset
	ids map[int64]bool
}

// expiryRule reports whether Kafka has expired a producer, given its last timestamp below the offset end.
type expiryRule func(producer, timestamp int64, end id.Offset) bool

// newExpiryRule returns the rule for Kafka's replica in dir. A timestamp alone proves nothing: a
// running producer may write old ones, and its retries must be recognized after the switch.
func newExpiryRule(dir string, segments []sourceSegment) expiryRule {
	idleBefore := time.Now().Add(-minProducerIdleTime).UnixMilli()
	known := sync.OnceValue(func() knownProducers { return readKnownProducers(dir, segments) })
	return func(producer, timestamp int64, end id.Offset) bool {
		// Kafka's state shows that it has forgotten a producer only if that state was taken at or after end.
		return timestamp < idleBefore && end <= known().at && !known().ids[producer]
	}
}

// readKnownProducers reads Kafka's newest valid .snapshot file. Without one, only the producers of
// the last two segments count as known.
func readKnownProducers(dir string, segments []sourceSegment) knownProducers {
	names, _ := readNames(dir) // reading the segments reports an error
	files := filesByBase(dir, names, ".snapshot")
	for _, offset := range slices.Backward(slices.Sorted(maps.Keys(files))) {
		data, _ := os.ReadFile(files[offset]) // Kafka may have deleted it meanwhile
		ids, valid := decodeProducerIDs(data)
		if valid {
			return knownProducers{offset, ids}
		}
	}
	if len(segments) < 2 {
		return knownProducers{}
	}
	return knownProducers{at: segments[len(segments)-2].base}
}

// decodeProducerIDs reads the format that producerState.encode writes.
func decodeProducerIDs(data []byte) (ids map[int64]bool, valid bool) {
	const checksumAt, countAt, entriesAt = 2, 6, 10
	entrySize := binary.Size(producerEntry{})
	if len(data) < entriesAt || binary.BigEndian.Uint16(data) != 1 || (len(data)-entriesAt)%entrySize != 0 {
		return nil, false
	}
	if binary.BigEndian.Uint32(data[checksumAt:]) != crc32.Checksum(data[countAt:], crc32.MakeTable(crc32.Castagnoli)) {
		return nil, false
	}
	ids = map[int64]bool{}
	for entry := range slices.Chunk(data[entriesAt:], entrySize) {
		ids[int64(binary.BigEndian.Uint64(entry))] = true
	}
	return ids, true
}
