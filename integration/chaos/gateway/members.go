package gateway

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file follows the group memberships of the gateway's instance (one process of an application) through the
// requests that it relays. It records in the run's Journal when a holder, which is a member of that instance, claims
// or releases a partition. An exchange is a relayed request, whose inspect function is called with the response.

// groupProtocol is how a member takes part in its group.
type groupProtocol int

const (
	classicProtocol  groupProtocol = iota // JoinGroup and SyncGroup
	consumerProtocol                      // ConsumerGroupHeartbeat (KIP-848)
	zooKeeperProtocol
)

// member is the instance's membership of a group. It may have ended without the gateway's knowledge.
type member struct {
	protocol  groupProtocol
	group, id string
	staticID  *string // its group.instance.id
	assignor  string  // of a classic group
	znode     []byte  // the data of a ZooKeeper-based member's registration
}

// join makes a member the latest.
func (g *Gateway) join(m member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members = append(slices.DeleteFunc(g.members, func(other member) bool { return other.id == m.id }), m)
}

// leave forgets a member of a Kafka group, and releases its partitions.
func (g *Gateway) leave(id string) {
	g.mu.Lock()
	g.members = slices.DeleteFunc(g.members, func(m member) bool { return m.id == id })
	g.mu.Unlock()
	g.Journal.release(holder{g.Instance, id}, allBut())
}

// latestMember returns the last to join of the members that match.
func (g *Gateway) latestMember(matches func(member) bool) (_ member, found bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, m := range slices.Backward(g.members) {
		if matches(m) {
			return m, true
		}
	}
	return member{}, false
}

func (g *Gateway) isClassicMember(id string) bool {
	m, found := g.latestMember(func(m member) bool { return m.id == id })
	return found && m.protocol == classicProtocol
}

// registration returns the ID with which the instance last registered in a ZooKeeper-based group, or "".
func (g *Gateway) registration(group string) string {
	m, _ := g.latestMember(func(m member) bool { return m.protocol == zooKeeperProtocol && m.group == group })
	return m.id
}

// followMember records what a request of a group protocol and its response say about a member and its partitions.
func (g *Gateway) followMember(e *exchange) {
	var follow func(kmsg.Response)
	switch req := e.message.(type) {
	case *kmsg.JoinGroupRequest:
		g.Journal.release(holder{g.Instance, req.MemberID}, allBut(keptDuringJoin(req)...))
		follow = func(resp kmsg.Response) { g.joined(req, resp.(*kmsg.JoinGroupResponse)) }
	case *kmsg.SyncGroupRequest:
		follow = func(resp kmsg.Response) { g.synced(req, resp.(*kmsg.SyncGroupResponse)) }
	case *kmsg.ConsumerGroupHeartbeatRequest:
		follow = func(resp kmsg.Response) { g.reconciled(req, resp.(*kmsg.ConsumerGroupHeartbeatResponse)) }
	case *kmsg.LeaveGroupRequest:
		g.leave(req.MemberID)
		for _, m := range req.Members {
			g.leave(m.MemberID)
		}
		return
	}
	e.inspect = func(resp kmsg.Response) bool {
		follow(resp)
		return false
	}
}

// keptDuringJoin returns the partitions that a cooperative member goes on reading. An eager one has released all.
func keptDuringJoin(req *kmsg.JoinGroupRequest) (kept []Partition) {
	for _, protocol := range req.Protocols {
		var subscription kmsg.ConsumerMemberMetadata
		err := subscription.ReadFrom(protocol.Metadata)
		if err != nil {
			continue
		}
		for _, t := range subscription.OwnedPartitions {
			kept = appendPartitions(kept, req.Group, t.Topic, t.Partitions)
		}
	}
	return kept
}

func appendPartitions(all []Partition, group, topic string, numbers []int32) []Partition {
	for _, number := range numbers {
		all = append(all, Partition{group, topic, number})
	}
	return all
}

func (g *Gateway) joined(req *kmsg.JoinGroupRequest, resp *kmsg.JoinGroupResponse) {
	if resp.ErrorCode == 0 && resp.Protocol != nil {
		g.join(member{protocol: classicProtocol, group: req.Group, id: resp.MemberID, staticID: req.InstanceID, assignor: *resp.Protocol})
	}
}

func (g *Gateway) synced(req *kmsg.SyncGroupRequest, resp *kmsg.SyncGroupResponse) {
	var assignment kmsg.ConsumerMemberAssignment
	err := assignment.ReadFrom(resp.MemberAssignment)
	if err != nil { // the response is an error, or the group does not consist of consumers
		return
	}
	for _, t := range assignment.Topics {
		g.Journal.claim(holder{g.Instance, req.MemberID}, appendPartitions(nil, req.Group, t.Topic, t.Partitions)...)
	}
}

// reconciled follows a member of the consumer protocol. It owns a partition from the response that assigns it until
// a request no longer lists it.
func (g *Gateway) reconciled(req *kmsg.ConsumerGroupHeartbeatRequest, resp *kmsg.ConsumerGroupHeartbeatResponse) {
	if resp.ErrorCode != 0 {
		return
	}
	id := req.MemberID
	if resp.MemberID != nil {
		id = *resp.MemberID
	}
	if req.MemberEpoch < 0 {
		g.leave(id)
		return
	}
	g.join(member{protocol: consumerProtocol, group: req.Group, id: id, staticID: req.InstanceID})
	h := holder{g.Instance, id}
	var owned []Partition
	for _, t := range req.Topics {
		owned = appendPartitions(owned, req.Group, g.topicName("", t.TopicID), t.Partitions)
	}
	if resp.Assignment != nil {
		for _, t := range resp.Assignment.Topics {
			owned = appendPartitions(owned, req.Group, g.topicName("", t.TopicID), t.Partitions)
		}
	}
	if req.Topics != nil { // nil means that they have not changed
		g.Journal.release(h, allBut(owned...))
	}
	g.Journal.claim(h, owned...)
}
