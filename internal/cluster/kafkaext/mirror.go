package kafkaext

import (
	"encoding/binary"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
)

// These are the additions with which a mirror reads a barnabas source: its offsets and log ends as of one metadata
// index, the growth of its converted records, and the groups with separate sides (docs/dev/design/mirroring.md).
//
// A mirror copies topics and offsets from another cluster, its source. An index is a position in the source's
// metadata log. Package conversion defines growth and the ratio that scales retention.bytes. A group with separate
// sides keeps the offsets of its ZooKeeper-based consumers apart from those of its Kafka-protocol ones.

// SetIndex tags a ListGroups or OffsetFetch response with the index at which it was read.
func SetIndex(tags *kmsg.Tags, index id.Index) {
	tags.Set(indexTag, binary.BigEndian.AppendUint64(nil, uint64(index)))
}

// Index returns what SetIndex stored, or 0.
func Index(tags *kmsg.Tags) (index id.Index) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == indexTag && len(value) == 8 {
			index = id.Index(binary.BigEndian.Uint64(value))
		}
	})
	return index
}

// SetGrowth tags a partition of a Metadata response with its growth.
// Growth is the bytes that records gained in their conversion to message format 2. Each step is encoded as
// its end offset and its bytes.
func SetGrowth(tags *kmsg.Tags, g conversion.Growth) {
	var value []byte
	for _, s := range g {
		value = binary.BigEndian.AppendUint64(value, uint64(s.End))
		value = binary.BigEndian.AppendUint64(value, uint64(s.Bytes))
	}
	tags.Set(growthTag, value)
}

// Growth returns what SetGrowth stored, or nil.
func Growth(tags *kmsg.Tags) (g conversion.Growth) {
	tags.Each(func(tag uint32, value []byte) {
		for ; tag == growthTag && len(value) >= 16; value = value[16:] {
			g = g.With(conversion.Span{From: g.End(), To: id.Offset(binary.BigEndian.Uint64(value)), Bytes: int64(binary.BigEndian.Uint64(value[8:]))})
		}
	})
	return g
}

// Unscaled is what a scaled retention.bytes was computed from.
type Unscaled struct {
	Limit int64
	Ratio conversion.Ratio
}

// SetUnscaled tags the entry retention.bytes of a DescribeConfigs response. Readers get the scaled limit as
// the entry's value, so that a copy which cannot store the ratio keeps as many records as its source.
func SetUnscaled(tags *kmsg.Tags, u Unscaled) {
	var value []byte
	for _, n := range []int64{u.Limit, u.Ratio.Kafka, u.Ratio.Converted} {
		value = binary.BigEndian.AppendUint64(value, uint64(n))
	}
	var published byte
	if u.Ratio.Published {
		published = 1
	}
	tags.Set(unscaledTag, append(value, published))
}

// UnscaledOf returns what SetUnscaled stored, or nil.
func UnscaledOf(tags *kmsg.Tags) (u *Unscaled) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == unscaledTag && len(value) >= 25 {
			number := func(i int) int64 { return int64(binary.BigEndian.Uint64(value[8*i:])) }
			u = &Unscaled{number(0), conversion.Ratio{Kafka: number(1), Converted: number(2), Published: value[24] == 1}}
		}
	})
	return u
}

// SetSeparate tags a group in a ListGroups response as having separate sides. OffsetFetch v0 reads its ZooKeeper side.
func SetSeparate(tags *kmsg.Tags) { tags.Set(separateTag, nil) }

// IsSeparate reports whether SetSeparate was called.
func IsSeparate(tags *kmsg.Tags) bool { return Has(tags, separateTag) }

// SetKafkaOnly tags a group in a ListGroups response as never having used ZooKeeper.
func SetKafkaOnly(tags *kmsg.Tags) { tags.Set(kafkaOnlyTag, nil) }

// IsKafkaOnly reports whether SetKafkaOnly was called.
func IsKafkaOnly(tags *kmsg.Tags) bool { return Has(tags, kafkaOnlyTag) }

// SetNonMemberWrite tags a partition of an OffsetFetch response with the last offset that a client outside the group
// has written to its znode. Such clients read nothing beyond it.
func SetNonMemberWrite(tags *kmsg.Tags, offset id.Offset) {
	tags.Set(nonMemberTag, binary.BigEndian.AppendUint64(nil, uint64(offset)))
}

// NonMemberWrite returns what SetNonMemberWrite stored.
func NonMemberWrite(tags *kmsg.Tags) (offset int64, exists bool) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == nonMemberTag && len(value) == 8 {
			offset, exists = int64(binary.BigEndian.Uint64(value)), true
		}
	})
	return offset, exists
}

// EndAt returns the ListOffsets timestamp that asks for the offset between the commit markers that
// were decided up to an index and all later ones.
// The index is added to the lowest int64, far from Kafka's own special timestamps.
func EndAt(index id.Index) int64 { return math.MinInt64 + int64(index) }

// ParseEndAt is the inverse of EndAt.
func ParseEndAt(timestamp int64) (index id.Index, ok bool) {
	return id.Index(timestamp - math.MinInt64), timestamp > math.MinInt64 && timestamp < math.MinInt64/2
}
