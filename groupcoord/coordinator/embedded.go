package coordinator

import (
	"slices"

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
