package partition

// Consumers may fetch from a follower in their rack (KIP-392). The leader names the replica; they
// return to the leader periodically and after an error.

// acceptsRedirect reports whether the leader may send the consumer to a follower.
func (req *FetchRequest) acceptsRedirect() bool {
	return req.Version >= 11 && req.Rack != "" && !req.AnyReplica
}

// allowsFollower reports whether an in-sync follower may serve the item. It ignores this broker's own
// ReadNearby setting, so that redirects work during a rolling change of it.
func (req *FetchRequest) allowsFollower(item *FetchItem) bool {
	switch {
	case req.AnyReplica:
		return true
	case req.Version < 11:
		return false
	case req.Rack != "":
		return true
	}
	// A consumer with the current leader epoch would learn nothing from an error, and a stale epoch is refused anyway.
	// librdkafka can remain at a follower after the leadership has moved there and back, and Kafka serves it.
	return item.LeaderEpoch >= 0
}
