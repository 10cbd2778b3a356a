package jvmconsumer

import "time"

// Limits of a held read. When one ends, the member reads its member view as it is, and gets an
// event later.
const (
	// LongHold applies to a member whose member view has no partition, or that could otherwise skip records. A consumer
	// has no timeout for a read, so this is a KafkaConsumer's default max.poll.interval.ms, the longest that it
	// may take to release.
	LongHold = 5 * time.Minute
	// StartHold applies once a member in its first rebalance has part of its share. On Kafka, its default retries
	// last as long.
	StartHold = 8 * time.Second
	// BusyHold applies to other members, whose own partitions are unread meanwhile.
	BusyHold = 1500 * time.Millisecond
)

// Holders is a set of kinds of member that have yet to release a partition.
type Holders uint8

const (
	// ActiveConsumer is a ZooKeeper-based member that follows its member view.
	ActiveConsumer Holders = 1 << iota
	// SlowConsumer is one that has not followed its member view for some time, but is not known to fail.
	SlowConsumer
	// KafkaMember releases only after its next heartbeat and poll.
	KafkaMember
)

// Hold delays a rebalance's first read of the member view until other members have released the partitions that
// it is to get, which lets one rebalance suffice. starting means that it is the consumer's first rebalance.
type Hold struct{ starting bool }

// Hold reports whether a getData request is such a read. The hold ends with Read.
// Until then, the Tracker counts the consumer as waiting for its member view.
func (t *Tracker) Hold(path string) (h Hold, held bool) {
	t.held = t.willRead && kindOf(path) == topic
	return Hold{t.starting}, t.held
}

// Limit returns one of the limits, or 0 if the read need not wait. A limit counts from when it first applies.
func (h Hold) Limit(v MemberView) time.Duration {
	from := v.Incoming()
	switch {
	case from == 0:
		return 0 // no partition is on its way
	case h.starting && v.Empty:
		return LongHold // it has nothing to start with
	case h.starting && v.LacksOffset():
		return LongHold // with auto.offset.reset=largest, a late partition skips records
	case h.starting:
		return StartHold
	case v.Empty && from&ActiveConsumer != 0:
		return LongHold // the wait leaves no partition unread
	case from&^KafkaMember != 0:
		return BusyHold
	}
	return 0 // a running member does not wait for a Kafka-protocol member's next poll
}
