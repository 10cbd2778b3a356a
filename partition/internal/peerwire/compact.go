package peerwire

import (
	"encoding/binary"
	"errors"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The compact form of MethodFetch is compactVersion in two bytes, followed by topic IDs and varints. It costs a
// fraction of Kafka's messages and their maps of tags.
//
// A response has the form of its request. A session begins in Kafka's form, and the follower may continue it in the
// compact one if the leader's first response has kafkaext.PeerCompactTag. The form has no optional fields, so a new field needs
// a new version and a new tag.
const compactVersion = 1000

// The least sizes of the items of lists, in bytes. They bound what a wrong count can allocate.
const (
	minKeyBytes      = len(id.TopicID{}) + 1
	minPositionBytes = minKeyBytes + 10
	minPartBytes     = minKeyBytes + 11
)

// itemBytes is the space to reserve for the fixed fields of a message, and for each of its partitions.
const itemBytes = 64

var errMalformed = errors.New("malformed message in the compact form")

// isCompact reports whether a payload of MethodFetch has the compact form.
func isCompact(payload []byte) bool {
	return len(payload) >= 2 && binary.BigEndian.Uint16(payload) == compactVersion
}

func (r *Request) encodeCompact() []byte {
	b := beginCompact(len(r.Forgotten)+len(r.Positions), r.Stamp)
	b = appendNumbers(b, int64(r.Replica), int64(r.Directory), int64(r.SessionID), int64(r.SessionEpoch),
		int64(r.MaxWait), int64(r.MaxBytes), int64(r.Sent), int64(len(r.Forgotten)))
	for _, key := range r.Forgotten {
		b = appendKey(b, key)
	}
	b = appendNumbers(b, int64(len(r.Positions)))
	for i := range r.Positions {
		p := &r.Positions[i]
		b = appendNumbers(appendKey(b, p.Key), int64(p.Epoch), int64(p.Offset), int64(p.Received), int64(p.LogStart),
			int64(p.Tail.End), int64(p.Tail.Sum), int64(p.LastEpoch), int64(p.MaxBytes), bit(p.Leave), bit(p.Fit))
	}
	return b
}

// The functions that decode rely on Go's evaluation of the calls in a composite literal from left to right.

func decodeCompactRequest(payload []byte) (*Request, error) {
	s := scanner{rest: payload[2:]}
	r := &Request{
		Compact:      true,
		Stamp:        s.stamp(),
		Replica:      id.BrokerID(s.number()),
		Directory:    int(s.number()),
		SessionID:    int32(s.number()),
		SessionEpoch: int32(s.number()),
		MaxWait:      time.Duration(s.number()),
		MaxBytes:     int(s.number()),
		Sent:         time.Duration(s.number()),
	}
	for range s.count(minKeyBytes) {
		r.Forgotten = append(r.Forgotten, s.key())
	}
	r.Positions = make([]replication.Position, s.count(minPositionBytes))
	for i := range r.Positions {
		r.Positions[i] = replication.Position{
			Key:       s.key(),
			Epoch:     id.LeaderEpoch(s.number()),
			Offset:    id.Offset(s.number()),
			Received:  id.Offset(s.number()),
			LogStart:  id.Offset(s.number()),
			Tail:      replication.Tail{End: id.Offset(s.number()), Sum: uint32(s.number())},
			LastEpoch: id.LeaderEpoch(s.number()),
			MaxBytes:  int32(s.number()),
			Leave:     s.number() != 0,
			Fit:       s.number() != 0,
		}
	}
	return r, s.end()
}

// EncodeCompact returns the payload of a response to a compact request. The records are not copied.
func (r *Response) EncodeCompact() net.Buffers {
	payload := make(net.Buffers, 0, 1+2*len(r.Partitions))
	b := beginCompact(len(r.Partitions), r.Stamp)
	b = appendNumbers(b, int64(r.SessionID), int64(r.Code), int64(len(r.Partitions)))
	for i := range r.Partitions {
		p := &r.Partitions[i]
		b = appendNumbers(appendKey(b, p.Key), int64(p.Code), bit(p.StartPending), int64(p.HighWatermark),
			int64(p.LogStart), int64(p.Diverging.Epoch), int64(p.Diverging.End), int64(p.DeletesFrom), int64(p.ReplacedBy),
			int64(p.EpochBefore), int64(len(p.Producers)))
		b = appendNumbers(append(b, p.Producers...), int64(len(p.Records)))
		if len(p.Records) > 0 {
			payload = append(payload, b, p.Records)
			b = b[len(b):]
		}
	}
	return append(payload, b)
}

func decodeCompactResponse(payload []byte) (*Response, error) {
	s := scanner{rest: payload[2:]}
	r := &Response{AcceptsCompact: true, Stamp: s.stamp(), SessionID: int32(s.number()), Code: int16(s.number())}
	r.Partitions = make([]replication.Response, s.count(minPartBytes))
	for i := range r.Partitions {
		r.Partitions[i] = replication.Response{
			Key:           s.key(),
			Code:          int16(s.number()),
			StartPending:  s.number() != 0,
			HighWatermark: id.Offset(s.number()),
			LogStart:      id.Offset(s.number()),
			Diverging:     replication.EpochEnd{Epoch: id.LeaderEpoch(s.number()), End: id.Offset(s.number())},
			DeletesFrom:   id.Offset(s.number()),
			ReplacedBy:    id.Offset(s.number()),
			EpochBefore:   id.LeaderEpoch(s.number()),
			Producers:     s.take(s.count(1)),
			Records:       s.take(s.count(1)),
		}
	}
	return r, s.end()
}

// beginCompact returns the beginning of a message with that many partitions.
func beginCompact(partitions int, stamp *Stamp) []byte {
	b := binary.BigEndian.AppendUint16(make([]byte, 0, (1+partitions)*itemBytes), compactVersion)
	b = appendNumbers(b, bit(stamp != nil))
	if stamp != nil {
		b = appendNumbers(b, int64(stamp.Epoch), int64(stamp.At))
	}
	return b
}

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendVarint(b, n)
	}
	return b
}

func appendKey(b []byte, key state.TopicIDPartition) []byte {
	return appendNumbers(append(b, key.Topic[:]...), int64(key.Partition))
}

func bit(set bool) int64 {
	if set {
		return 1
	}
	return 0
}

// scanner reads a compact message. After its first fault it returns zeros.
type scanner struct {
	rest []byte
	bad  bool
}

func (s *scanner) fail() { s.rest, s.bad = nil, true }

func (s *scanner) number() int64 {
	value, size := binary.Varint(s.rest)
	if size <= 0 {
		s.fail()
		return 0
	}
	s.rest = s.rest[size:]
	return value
}

// count reads the number of the items that follow, each of which has at least size bytes.
func (s *scanner) count(size int) int {
	n := s.number()
	if n < 0 || n > int64(len(s.rest)/size) {
		s.fail()
		return 0
	}
	return int(n)
}

// take returns the next n bytes without copying them, or nil if n is 0.
func (s *scanner) take(n int) (b []byte) {
	if n > len(s.rest) {
		s.fail()
	} else if n > 0 {
		b, s.rest = s.rest[:n:n], s.rest[n:]
	}
	return b
}

func (s *scanner) key() (key state.TopicIDPartition) {
	copy(key.Topic[:], s.take(len(key.Topic)))
	key.Partition = int32(s.number())
	return key
}

func (s *scanner) stamp() *Stamp {
	if s.number() == 0 {
		return nil
	}
	return &Stamp{Epoch: id.BrokerEpoch(s.number()), At: time.Duration(s.number())}
}

// end returns an error unless exactly the whole message was read.
func (s *scanner) end() error {
	if s.bad || len(s.rest) > 0 {
		return errMalformed
	}
	return nil
}
