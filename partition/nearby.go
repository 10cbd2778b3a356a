package partition

// Consumers may read from a follower in their rack (KIP-392). The leader tells them which; they come back to it when the follower refuses, and from time to time.

// nearby says whether a request may be answered by a follower: clients understand that from version 11 on, and only those with a rack are sent there. It does
// not ask for the follower's own setting: else its leader would send clients there in vain while the setting is switched on node by node.
func (req *FetchRequest) allowsFollower() bool { return req.Version >= 11 && req.Rack != "" }
