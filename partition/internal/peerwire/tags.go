package peerwire

import (
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Version is the Fetch version used between brokers. It has topic IDs, the last fetched epoch and
// the diverging epoch. A message is the version in two bytes, followed by Kafka's encoding of the
// body with the tags of kafkaext/peertags.go.
const Version = 13

// keySize is the size of a topic ID followed by a partition number.
const keySize = len(id.TopicID{}) + 4

// setKeys omits an empty list.
func setKeys(tags *kmsg.Tags, tag uint32, keys []state.TopicIDPartition) {
	var b []byte
	for _, key := range keys {
		b = binary.BigEndian.AppendUint32(append(b, key.Topic[:]...), uint32(key.Partition))
	}
	if len(b) > 0 {
		tags.Set(tag, b)
	}
}

func readKeys(tags *kmsg.Tags, tag uint32) (keys []state.TopicIDPartition) {
	for b := readBytes(tags, tag); len(b) >= keySize; b = b[keySize:] {
		partition := int32(binary.BigEndian.Uint32(b[len(id.TopicID{}):]))
		keys = append(keys, state.TopicIDPartition{Topic: id.TopicID(b), Partition: partition})
	}
	return keys
}

// setNumber omits a negative number.
func setNumber(tags *kmsg.Tags, tag uint32, n int64) {
	if n >= 0 {
		tags.Set(tag, binary.BigEndian.AppendUint64(nil, uint64(n)))
	}
}

// readNumber is -1 if the tag is missing.
func readNumber(tags *kmsg.Tags, tag uint32) int64 {
	n := int64(-1)
	tags.Each(func(t uint32, b []byte) {
		if t == tag && len(b) == 8 {
			n = int64(binary.BigEndian.Uint64(b))
		}
	})
	return n
}

// readBytes is nil if the tag is missing.
func readBytes(tags *kmsg.Tags, tag uint32) (value []byte) {
	tags.Each(func(t uint32, b []byte) {
		if t == tag {
			value = b
		}
	})
	return value
}

func hasTag(tags *kmsg.Tags, tag uint32) (found bool) {
	tags.Each(func(t uint32, _ []byte) { found = found || t == tag })
	return found
}

// Stamp is the content of kafkaext.PeerStampTag.
type Stamp struct {
	Epoch id.BrokerEpoch
	At    time.Duration
}

func (s Stamp) put(tags *kmsg.Tags) {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], uint64(s.Epoch))
	binary.BigEndian.PutUint64(b[8:], uint64(s.At))
	tags.Set(kafkaext.PeerStampTag, b[:])
}

func readStamp(tags *kmsg.Tags) (s *Stamp) {
	tags.Each(func(tag uint32, b []byte) {
		if tag == kafkaext.PeerStampTag && len(b) == 16 {
			s = &Stamp{id.BrokerEpoch(binary.BigEndian.Uint64(b[:8])), time.Duration(binary.BigEndian.Uint64(b[8:]))}
		}
	})
	return s
}
