// Package kafkaext defines barnabas's additions to the Kafka protocol: the number of every private tagged field
// (KIP-482), and the client IDs of barnabas's own tools. Other implementations ignore unknown tags.
//
// A tag in the request selects what a request does. The client ID selects only what a response contains, because
// the same requests are also sent in versions without tags, and by mirrors of other releases. It decides an effect
// only where no tag can: whether an OffsetCommit is recorded as a reset, and whether a DeleteGroups of barnabas
// 0.11.0's tools includes the offsets in ZooKeeper.
package kafkaext
