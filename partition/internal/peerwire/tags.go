package peerwire

import (
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Version is the Fetch version used between brokers. It has topic IDs, the last fetched epoch and
// the diverging epoch. A message is the version in two bytes, followed by Kafka's encoding of the
// body with the tags below.
const Version = 13

// tagStamp (request and response) is the leader's broker epoch and its Boot time (monotonic, in
// nanoseconds) when it sent a response, 8 bytes each. The follower echoes the last stamp in its
// next fetch, which renews the leader's lease (internal/cluster/lease: Leading.Fetched).
const tagStamp = 10000

// tagSent (request) is the follower's Boot time in nanoseconds, in 8 bytes. It identifies cancelled
// fetches that arrive after later ones.
const tagSent = 10002

// tagLeave (request partition) asks for removal from the ISR and for no leadership. The follower is
// corrupt and will truncate and refetch, or its disk is full (it requests 0 bytes), or its disk has
// failed (it requests offset -1).
const tagLeave = 10001

// tagFit (request partition) qualifies tagLeave: the follower cannot append, but has every record
// that it acknowledged, so it may remain an eligible leader replica (KIP-966). Unless it requests
// offset -1, it can still advance its log start offset.
const tagFit = 10008

// tagDeletesFrom (response partition) is the log's DeletesFrom in 8 bytes: compaction may have
// removed tombstones and markers below that offset.
const tagDeletesFrom = 10003

// tagStartPending (response partition) means that an electable replica has not yet reached the
// response's log start offset.
const tagStartPending = 10004

// tagEpochBefore (response partition) is the leader epoch of the record before the log start
// offset, in 8 bytes, for a follower that starts there.
const tagEpochBefore = 10005

// tagReplacedBy (response partition) is the log's ReplacedBy in 8 bytes: an offset above every
// record that has superseded another in a compaction.
const tagReplacedBy = 10006

// tagTail (request partition) is the checksum of the follower's last batch (log.Tail) in 8 bytes.
// The first fetches of a leader epoch send it to detect divergence.
const tagTail = 10007

// tagReceived (request partition) is the follower's log end offset in 8 bytes, sent when it has
// unsynced records beyond the fetch offset. The leader sends records from there on, but only the
// fetch offset counts as replicated.
const tagReceived = 10009

// tagProducers (response partition) is the producer state at the log start offset, for a follower of
// a tiered partition that starts there.
const tagProducers = 10010

// tagDirectory (request) numbers the follower's log directory in 8 bytes, unless it is the first. The
// leader keeps a session for each.
const tagDirectory = 10011

// tagAcknowledgedOnly (final fetch; the response repeats it) asks a leader to withhold the records that it has not
// acknowledged. Releases up to 0.10.0 ignore it, and give their whole log.
const tagAcknowledgedOnly = 10012

// tagSettled (response to a final fetch) lists the partitions that the source led in the requested epoch, and of
// which it has no more records. Each takes keySize bytes. Releases up to 0.10.0 neither send nor read it.
const tagSettled = 10013

// tagCompact (response) means that the leader accepts the compact form for the rest of the session (compact.go).
// Releases up to 0.11.0 neither send nor read it.
const tagCompact = 10014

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

// Stamp is the content of tagStamp.
type Stamp struct {
	Epoch id.BrokerEpoch
	At    time.Duration
}

func (s Stamp) put(tags *kmsg.Tags) {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], uint64(s.Epoch))
	binary.BigEndian.PutUint64(b[8:], uint64(s.At))
	tags.Set(tagStamp, b[:])
}

func readStamp(tags *kmsg.Tags) (s *Stamp) {
	tags.Each(func(tag uint32, b []byte) {
		if tag == tagStamp && len(b) == 16 {
			s = &Stamp{id.BrokerEpoch(binary.BigEndian.Uint64(b[:8])), time.Duration(binary.BigEndian.Uint64(b[8:]))}
		}
	})
	return s
}
