package peerwire

import (
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// A replica fetch on the cluster port is two bytes with the version of Fetch, and then the request's or response's body in Kafka's
// own encoding at that version, with tags of ours. Version 13: topics by id, last fetched epoch, diverging epoch.
const Version = 13

// tagStamp is a tag at the top of both bodies: 8 bytes of the leader's broker epoch, 8 of its Boot time in nanoseconds when it
// sent a reply. A follower repeats the stamp of the last reply in its next fetch (internal/lease: Leading.Fetched).
const tagStamp = 10000

// tagSent is a tag at the top of the request: 8 bytes of the follower's own Boot time in nanoseconds. Fetches that were given up may
// be handled after later ones; what they say is old.
const tagSent = 10002

// tagLeave is a tag of a partition in the request: the follower wants to leave the ISR, and is not to be given leaderships. It has damaged bytes, which it
// cuts off then and fetches again; or its disk is full, and it asks for 0 bytes; or its disk has failed, and it asks for offset -1.
const tagLeave = 10001

// tagFit is a tag of a partition in the request, beside tagLeave: the follower only cannot write records. It has all that it has acknowledged, and deletes
// what the leader does. So it may stay eligible.
const tagFit = 10008

// tagDeletesFrom is a tag of a partition in the reply, beside records of a log from which compaction has dropped deletes and markers: 8 bytes of the offset
// from which on it has all of them.
const tagDeletesFrom = 10003

// tagStartNamed is a tag of a partition in the reply: its log start is not agreed yet. A replica that may lead still begins lower.
const tagStartNamed = 10004

// tagEpochBefore is a tag of a partition in the reply, for a follower that begins at the log start: 8 bytes of the leader epoch of the record before.
const tagEpochBefore = 10005

// tagReplacedBy is a tag of a partition in the reply, beside records that may be compacted: 8 bytes of the log's ReplacedBy.
const tagReplacedBy = 10006

// tagTail is a tag of a partition in the request, in the first fetches of a leader epoch: 8 bytes of the checksum of the follower's last batch (log.Tail).
const tagTail = 10007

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
