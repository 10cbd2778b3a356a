package coordinator

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Classic consumers embed subscriptions and assignments in their requests. Kafka relays those bytes
// between members of one library, so libraries get away with omitting trailing fields.

const newestSubscriptionVersion = 3

// nullUserData completes a subscription or an assignment that ends before its user data.
var nullUserData = []byte{0xff, 0xff, 0xff, 0xff}

// decodeSubscription also accepts a subscription that has exactly the fields of an earlier version
// than it declares, as kafka-go's does.
func decodeSubscription(raw []byte) (meta kmsg.ConsumerMemberMetadata, err error) {
	if err = meta.ReadFrom(raw); err == nil {
		return meta, nil
	}
	// The first two bytes are the version. An earlier one fits if it accounts for exactly the bytes of raw
	// or, in version 0, if only the user data is missing.
	padded := slices.Concat(raw, nullUserData)
	for version := min(meta.Version, newestSubscriptionVersion); version >= 0; version-- {
		padded[0], padded[1] = 0, byte(version)
		var earlier kmsg.ConsumerMemberMetadata
		if earlier.ReadFrom(padded) != nil {
			continue
		}
		size := len(earlier.AppendTo(nil))
		if lacksUserData := version == 0 && size == len(padded) && earlier.UserData == nil; size == len(raw) || lacksUserData {
			return earlier, nil
		}
	}
	return meta, err
}

// decodeAssignment returns an empty assignment if raw is empty or malformed.
func decodeAssignment(raw []byte) (a kmsg.ConsumerMemberAssignment) {
	if a.ReadFrom(raw) != nil && a.ReadFrom(slices.Concat(raw, nullUserData)) != nil {
		return kmsg.ConsumerMemberAssignment{}
	}
	return a
}

// isStreamsThread reports whether a classic member uses the assignor of Kafka Streams.
func isStreamsThread(m *state.Member) bool {
	return len(m.Protocols) == 1 && m.Protocols[0].Name == "stream"
}

// assignsUserData reports whether a classic group's assignments carry user data that members may
// depend on. That of the sticky assignors, in sarama and librdkafka, is only a hint for the next leader.
func assignsUserData(row *state.Group) bool {
	if row == nil || row.ProtocolType != consumerType || row.Protocol == "sticky" || row.Protocol == "cooperative-sticky" {
		return false
	}
	return slices.ContainsFunc(row.Members, func(m *state.Member) bool { return len(decodeAssignment(m.Assignment).UserData) > 0 })
}

// needsOwnAssignor reports whether the members of a classic group could fail on the coordinator's
// assignments, which consist only of partitions.
func needsOwnAssignor(g *group.Group) bool {
	return g.AssignedUserData || assignsUserData(g.Current()) || slices.ContainsFunc(g.Everyone(), isStreamsThread)
}

// The user data of a subscription or an assignment cannot be null for the Java client 0.9.0, so what any
// client may read has empty user data.
var emptyUserData = []byte{}

// encodeSubscription returns the subscription that DescribeGroups shows for a member that has sent none.
func encodeSubscription(topics []string) []byte {
	return (&kmsg.ConsumerMemberMetadata{Topics: topics, UserData: emptyUserData}).AppendTo(nil)
}

// encodeAssignment sorts topics.
func encodeAssignment(version int16, topics []kmsg.ConsumerMemberAssignmentTopic, userData []byte) []byte {
	slices.SortFunc(topics, func(x, y kmsg.ConsumerMemberAssignmentTopic) int { return strings.Compare(x.Topic, y.Topic) })
	return (&kmsg.ConsumerMemberAssignment{Version: version, Topics: topics, UserData: userData}).AppendTo(nil)
}

// assignedUserData returns the user data of an assignment that is sent to a classic member. It is empty only if
// that of the member's subscription is. sarama copies any that is not null into its next subscription, in place of
// the application's, and its sticky assignor fails on empty data.
func assignedUserData(m *state.Member) []byte {
	meta, err := classicSubscription(m, "")
	if err != nil || len(meta.UserData) > 0 {
		return nil
	}
	return meta.UserData
}
