package export

import (
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The key versions that Apache Kafka has written since 0.9. The tools of 0.8.2 know only version 0, so they cannot
// read the topic in any Format.
const (
	offsetKeyVersion = 1
	groupKeyVersion  = 2
)

// Format is the schema version of both offset and group metadata values.
type Format int16

// Readers before Kafka 2.1 (its formatter, old Burrows) do not know Format3. They know the offsets of Format1
// since 0.9, and its group metadata since 0.10.1.
const (
	Format1 Format = 1 // no leader epochs, no instance ids
	Format3 Format = 3
)

// PartitionOf is the partition of a topic with n partitions that has a group's records: Kafka's
// Utils.abs(groupId.hashCode()) % n, where hashCode is Java's over UTF-16 and abs clears the sign of MinValue alone.
func PartitionOf(group string, n int32) int32 {
	h := int32(0)
	for _, r := range group {
		if r < 0x10000 {
			h = 31*h + r
			continue
		}
		hi, lo := utf16.EncodeRune(r)
		h = 31*(31*h+hi) + lo
	}
	switch {
	case n <= 0 || h == -1<<31:
		return 0
	case h < 0:
		h = -h
	}
	return h % n
}

// key identifies a committed offset or, if topic is "", a group's metadata. It has the group's name, and its
// encoding has the group's ID.
type key struct {
	group, topic string
	partition    int32
}

// partitionOfGroup is PartitionOf for a group's name in the metadata.
func partitionOfGroup(name string, n int32) int32 { return PartitionOf(state.GroupID(name), n) }

func (k key) encode() []byte {
	if k.topic == "" {
		m := kmsg.GroupMetadataKey{Version: groupKeyVersion, Group: state.GroupID(k.group)}
		return m.AppendTo(nil)
	}
	m := kmsg.OffsetCommitKey{Version: offsetKeyVersion, Group: state.GroupID(k.group), Topic: k.topic, Partition: k.partition}
	return m.AppendTo(nil)
}

// decodeKey parses a key. It returns false for types that this package does not write.
func decodeKey(b []byte) (key, bool) {
	if len(b) < 2 || b[0] != 0 {
		return key{}, false
	}
	switch b[1] {
	case offsetKeyVersion:
		var m kmsg.OffsetCommitKey
		if m.ReadFrom(b) != nil || m.Topic == "" {
			return key{}, false
		}
		return key{state.GroupName(m.Group), m.Topic, m.Partition}, true
	case groupKeyVersion:
		var m kmsg.GroupMetadataKey
		if m.ReadFrom(b) != nil {
			return key{}, false
		}
		return key{group: state.GroupName(m.Group)}, true
	}
	return key{}, false
}

// value returns a key's current value, or nil for a tombstone. known is false during a rebalance:
// as in Kafka, a group is written when its rebalance completes.
func value(v *state.View, k key, f Format) (b []byte, known bool) {
	if k.topic != "" {
		o, ok := v.Offset(k.group, k.topic, k.partition)
		if !ok {
			return nil, true
		}
		return offsetValue(o, f), true
	}
	row, ok := v.Group(k.group)
	switch {
	case !ok || !row.ByKafka() || row.Coordinated(): // only classic groups have this record type
		return nil, true
	case row.State != state.GroupStable && row.State != state.GroupEmpty:
		return nil, false
	}
	return GroupValue(row, f), true
}

func offsetValue(o *state.Offset, f Format) []byte {
	m := kmsg.OffsetCommitValue{Version: int16(f), Offset: int64(o.Offset), LeaderEpoch: int32(o.LeaderEpoch), Metadata: o.Metadata,
		CommitTimestamp: o.Mtime, ExpireTimestamp: o.Mtime + defaultRetentionMs}
	if o.RetentionMs > 0 {
		m.ExpireTimestamp = o.Mtime + o.RetentionMs
	}
	return m.AppendTo(nil)
}

// defaultRetentionMs stands in for the broker's retention in Format1's expiry timestamp, which
// nothing acts on.
const defaultRetentionMs = 7 * 24 * 3600 * 1000

// GroupValue encodes the metadata record of a classic group, in any schema version from 0 to 3.
func GroupValue(row *state.Group, f Format) []byte {
	m := kmsg.GroupMetadataValue{
		Version:               int16(f),
		ProtocolType:          row.ProtocolType,
		Generation:            row.Generation,
		CurrentStateTimestamp: -1,
	}
	if n := len(row.Rebalances); n > 0 {
		m.CurrentStateTimestamp = row.Rebalances[n-1].WallMs
	}
	if len(row.Members) > 0 {
		m.Protocol, m.Leader = &row.Protocol, &row.Leader
	}
	for _, in := range row.Members {
		out := kmsg.GroupMetadataValueMember{
			MemberID:               in.ID,
			ClientID:               in.Client,
			ClientHost:             "/" + in.Host,
			RebalanceTimeoutMillis: in.RebalanceMs,
			SessionTimeoutMillis:   in.SessionMs,
			Subscription:           []byte{},
			Assignment:             in.Assignment,
		}
		if in.Instance != "" {
			out.InstanceID = &in.Instance
		}
		for _, p := range in.Protocols {
			if p.Name == row.Protocol {
				out.Subscription = p.Metadata
			}
		}
		m.Members = append(m.Members, out)
	}
	return m.AppendTo(nil)
}

// keysOf calls fn for every key that a group has.
func keysOf(v *state.View, row *state.Group, fn func(key)) {
	fn(key{group: row.Name})
	v.Offsets(row.Name, func(topic string, o *state.Offset) bool {
		fn(key{row.Name, topic, o.Partition})
		return true
	})
}
