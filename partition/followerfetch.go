package partition

// Consumers may fetch from a follower in their rack (KIP-392). The leader names the replica; they
// return to the leader periodically and after an error.

// allowsFollower reports whether a follower may serve the request. It ignores this broker's own
// ReadNearby setting, so that redirects work during a rolling change of it.
func (req *FetchRequest) allowsFollower() bool { return req.Version >= 11 && req.Rack != "" }
