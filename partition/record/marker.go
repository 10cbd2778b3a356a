package record

import (
	"encoding/binary"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Marker ends a transaction in one partition: the only record of a control batch (EndTransactionMarker).
type Marker struct {
	ProducerID       int64
	ProducerEpoch    int16
	Commit           bool // else its records are aborted
	CoordinatorEpoch int32
	Timestamp        int64 // milliseconds
}

// Key and value of a control record begin with a version. The type follows in the key, the coordinator's epoch in the value.
const (
	markerKeySize   = 4
	markerValueSize = 6

	controlAbort  = 0
	controlCommit = 1
)

// AppendMarker appends the marker's control batch to dst, at offset 0.
func AppendMarker(dst []byte, m Marker) ([]byte, error) {
	if m.ProducerID < 0 || m.ProducerEpoch < 0 {
		return dst, invalidf("transaction marker has invalid producer ID %d or epoch %d", m.ProducerID, m.ProducerEpoch)
	}
	var key [markerKeySize]byte
	var value [markerValueSize]byte
	if m.Commit {
		binary.BigEndian.PutUint16(key[2:], controlCommit)
	}
	binary.BigEndian.PutUint32(value[2:], uint32(m.CoordinatorEpoch))
	h := PlainHeader()
	h.ProducerID, h.ProducerEpoch, h.Transactional, h.Control = m.ProducerID, m.ProducerEpoch, true, true
	return new(Codecs).Build(dst, h, []Record{{Offset: id.Offset(0), Timestamp: m.Timestamp, Key: key[:], Value: value[:]}})
}

// Marker decodes a transaction marker. ok is false for data batches, other control records and
// markers emptied by compaction.
func (b Batch) Marker() (m Marker, ok bool) {
	if !b.IsControl() || b.Codec() != None || b.Count() != 1 {
		return m, false
	}
	records := Records{b: b, d: decoder{p: b[HeaderSize:]}, left: 1, last: -1}
	var rec Record
	if more, err := records.Next(&rec); !more || err != nil || len(rec.Key) < markerKeySize || len(rec.Value) < markerValueSize {
		return m, false
	}
	kind := binary.BigEndian.Uint16(rec.Key[2:])
	m = Marker{ProducerID: b.ProducerID(), ProducerEpoch: b.ProducerEpoch(), Commit: kind == controlCommit,
		CoordinatorEpoch: int32(binary.BigEndian.Uint32(rec.Value[2:])), Timestamp: rec.Timestamp}
	return m, kind == controlCommit || kind == controlAbort
}
