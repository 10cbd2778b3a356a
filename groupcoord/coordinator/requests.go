package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/share"
	"github.com/barnabas-mq/barnabas/groupcoord/streams"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file is the entry point for Kafka requests. Classic heartbeats and read-only requests are answered at
// once. Any other request goes through change: dispatch lets its protocol edit the group's draft, and step
// (lifecycle.go) then proposes that draft. The draft is the next version of the group's row in the metadata, and a put
// is its proposal to the metadata log.
//
// A request that is not answered yet waits in one of these fields of its group.Group:
//
//	Queue     behind a put or its back-off (Busy), or another family's draft; resume dispatches it
//	Gathered  in a batch of joins that will share one epoch (Groups.Gather), until dispatchGathered
//	Joins     a classic JoinGroup, until the join phase ends
//	Syncs     a classic SyncGroup, until the leader's assignment is applied
//
// Otherwise its response is part of the draft or the put. A request is in one field at most, except that a
// stale put queues its requests again, and those may still be in Joins or Syncs. Every group with a request
// in one of the four fields is in c.parking.

// kafka routes a Kafka request. Those that may change a group queue behind its put in flight.
func (c *Coordinator) kafka(r core.Request) {
	switch req := r.Kafka.Body.(type) {
	case *kmsg.HeartbeatRequest:
		c.heartbeat(r, req)
	case *kmsg.DescribeGroupsRequest:
		c.describe(r, req)
	case *kmsg.ListGroupsRequest:
		c.list(r, req)
	case *kmsg.JoinGroupRequest:
		c.change(req.Group, r)
	case *kmsg.SyncGroupRequest:
		c.change(req.Group, r)
	case *kmsg.LeaveGroupRequest:
		c.change(req.Group, r)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		if e, why := c.consumer.Validate(r.Kafka, req); e != nil {
			c.Refuse(r, e, why)
			return
		}
		c.change(req.Group, r)
	case *kmsg.StreamsGroupHeartbeatRequest:
		if e, why := streams.Validate(req); e != nil {
			c.Refuse(r, e, why)
			return
		}
		c.change(req.Group, r)
	case *kmsg.ShareGroupHeartbeatRequest:
		if e, why := share.Validate(req); e != nil {
			c.Refuse(r, e, why)
			return
		}
		c.change(req.GroupID, r)
	case *kmsg.ShareGroupDescribeRequest:
		c.describeShares(r, req)
	case *kmsg.StreamsGroupTopologyDescriptionUpdateRequest:
		c.change(req.Group, r)
	case *kmsg.StreamsGroupDescribeRequest:
		c.describeStreams(r, req)
	case *kmsg.ConsumerGroupDescribeRequest:
		c.describeConsumers(r, req)
	default: // unreachable: nodes forward only the APIs above
		c.Do(core.Action{Request: r.ID, Answer: r.Kafka.Body.ResponseKind()})
	}
}

// change validates a request that may change its group, and dispatches or queues it.
func (c *Coordinator) change(name string, r core.Request) {
	if state.ValidGroupID(name) != "" || !utf8.ValidString(name) {
		c.Fail(r, kerr.InvalidGroupID)
		return
	}
	if !validStrings(r.Kafka) {
		c.Fail(r, kerr.InvalidRequest)
		return
	}
	g := c.Get(name)
	c.parking[name] = g
	if c.Busy(g) {
		g.Queue = append(g.Queue, r)
		return
	}
	c.dispatch(g, r)
	c.step(g)
}

// validStrings reports whether a request's strings are valid UTF-8 and short enough for every client that
// describes the group. An invalid string cannot be encoded in a command, and would also block the updates of
// other members. The client ID is sanitized instead. That modifies k.
func validStrings(k *core.KafkaRequest) bool {
	k.ClientID = strings.ToValidUTF8(k.ClientID, "?")
	texts := []string{k.Host, k.ClientID + "-" + k.Nonce} // becomes the member ID
	add := func(ss ...*string) {
		for _, s := range ss {
			if s != nil {
				texts = append(texts, *s)
			}
		}
	}
	switch req := k.Body.(type) {
	case *kmsg.JoinGroupRequest:
		add(&req.MemberID, &req.ProtocolType, req.Reason)
		if req.InstanceID != nil {
			texts = append(texts, *req.InstanceID+"-"+k.Nonce) // likewise
		}
		for i := range req.Protocols {
			add(&req.Protocols[i].Name)
		}
	case *kmsg.LeaveGroupRequest:
		for i := range req.Members {
			add(req.Members[i].Reason)
		}
	case *kmsg.ConsumerGroupHeartbeatRequest:
		add(&req.MemberID, req.InstanceID, req.RackID, req.SubscribedTopicRegex, &k.Principal)
		texts = append(texts, req.SubscribedTopicNames...)
	case *kmsg.ShareGroupHeartbeatRequest:
		add(&req.MemberID, req.RackID)
		texts = append(texts, req.SubscribedTopicNames...)
	case *kmsg.StreamsGroupHeartbeatRequest:
		add(&req.MemberID, req.InstanceID, req.RackID, req.ProcessID)
		if req.UserEndpoint != nil {
			add(&req.UserEndpoint.Host)
		}
		for i := range req.ClientTags {
			add(&req.ClientTags[i].Key, &req.ClientTags[i].Value)
		}
		if req.Topology != nil {
			for i := range req.Topology.Subtopologies {
				streams.Texts(&req.Topology.Subtopologies[i], func(s string) { texts = append(texts, s) })
			}
		}
	}
	return !slices.ContainsFunc(texts, func(s string) bool { return len(s) > state.MaxText || !utf8.ValidString(s) })
}

// dispatch passes a request to its group's current protocol.
func (c *Coordinator) dispatch(g *group.Group, r core.Request) {
	asks := familyAsked(r.Kafka.Body)
	if g.Draft != nil && familyOf(&g.Draft.Row) != asks { // a draft has one family: wait until it is applied
		g.Queue = append(g.Queue, r)
		return
	}
	if (g.IsShare() || g.IsStreams()) && familyOf(g.Current()) != asks {
		c.refuseWrongFamily(g, r)
		return
	}
	// Whether a group is mixed depends on the sender's subscription, which the group does not have yet. The
	// protocols ask through group.Others, whose methods take only the group's name, so the request is passed
	// to mixedGroups.unrelated in this field.
	c.mixed.arriving = *r.Kafka
	defer func() { c.mixed.arriving = core.KafkaRequest{} }()
	switch req := r.Kafka.Body.(type) {
	case *kmsg.JoinGroupRequest:
		// A classic member gets server-side assignment in a consumer group, and also if ZooKeeper-based
		// consumers of the same topics require it (Others.Assigns).
		if g.IsConsumer() || req.ProtocolType == "consumer" && c.Others.Assigns(g.Name) {
			c.migration.join(g, r, req)
		} else {
			c.classic.Join(g, r, req)
		}
	case *kmsg.SyncGroupRequest:
		if g.IsConsumer() {
			c.migration.sync(g, r, req)
		} else {
			c.classic.Sync(g, r, req)
		}
	case *kmsg.LeaveGroupRequest:
		c.leave(g, r, req)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		c.consumer.Heartbeat(g, r, req)
	case *kmsg.StreamsGroupHeartbeatRequest:
		c.streams.Heartbeat(g, r, req)
	case *kmsg.StreamsGroupTopologyDescriptionUpdateRequest:
		c.streams.Describe(g, r, req)
	case *kmsg.ShareGroupHeartbeatRequest:
		c.share.Heartbeat(g, r, req)
	}
}

// family is a set of protocols whose members can be in the same group.
type family int

const (
	consumers family = iota // by JoinGroup or by ConsumerGroupHeartbeat
	streamsThreads
	shareConsumers
)

func familyOf(row *state.Group) family {
	switch {
	case row.Share:
		return shareConsumers
	case row.Streams != nil:
		return streamsThreads
	}
	return consumers
}

func familyAsked(req kmsg.Request) family {
	switch req.(type) {
	case *kmsg.ShareGroupHeartbeatRequest:
		return shareConsumers
	case *kmsg.StreamsGroupHeartbeatRequest, *kmsg.StreamsGroupTopologyDescriptionUpdateRequest:
		return streamsThreads
	}
	return consumers
}

// refuseWrongFamily rejects another protocol's request to a non-empty streams group or to a share
// group, which keeps its type until it is deleted.
func (c *Coordinator) refuseWrongFamily(g *group.Group, r core.Request) {
	switch r.Kafka.Body.(type) {
	case *kmsg.JoinGroupRequest:
		c.Fail(r, kerr.InconsistentGroupProtocol)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		c.Refuse(r, kerr.GroupIDNotFound, "Group "+g.Name+" is not a consumer group.")
	case *kmsg.StreamsGroupHeartbeatRequest:
		c.Refuse(r, kerr.GroupIDNotFound, "Group "+g.Name+" is not a streams group.")
	case *kmsg.ShareGroupHeartbeatRequest:
		c.Refuse(r, kerr.GroupIDNotFound, "Group "+g.Name+" is not a share group.")
	default:
		c.Fail(r, kerr.UnknownMemberID)
	}
}

// dispatchGathered dispatches the batch in g.Gathered. Admitting keeps Gather from parking the same requests again.
func (c *Coordinator) dispatchGathered(g *group.Group) {
	waits := g.Gathered
	g.Gathered, g.GatherUntil, g.Admitting = nil, core.Never, true
	for _, r := range waits {
		c.dispatch(g, r)
	}
	g.Admitting = false
}

// heartbeat responds immediately, even while a put is in flight.
func (c *Coordinator) heartbeat(r core.Request, req *kmsg.HeartbeatRequest) {
	// The driver reads the response only after this call returns, so the error code can be set below.
	resp := req.ResponseKind().(*kmsg.HeartbeatResponse)
	c.Do(core.Action{Request: r.ID, Answer: resp})
	if state.ValidGroupID(req.Group) != "" {
		resp.ErrorCode = kerr.InvalidGroupID.Code
		return
	}
	g := c.All[req.Group] // not Get, which would create state for an unknown group
	if g == nil {
		resp.ErrorCode = kerr.UnknownMemberID.Code
		return
	}
	g = c.Get(req.Group) // refreshes g.Row
	if g.IsShare() || g.IsStreams() {
		resp.ErrorCode = kerr.UnknownMemberID.Code
		return
	}
	beat := c.classic.Heartbeat
	if g.IsConsumer() {
		beat = c.migration.heartbeat
	}
	if e := beat(g, req); e != nil {
		resp.ErrorCode = e.Code
	}
}

// leave handles LeaveGroup, which names one member before v3, and a list of them since.
func (c *Coordinator) leave(g *group.Group, r core.Request, req *kmsg.LeaveGroupRequest) {
	resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
	if req.Version < 3 {
		if e := c.removeMember(g, req.MemberID, nil, nil); e != nil {
			resp.ErrorCode = e.Code
		}
	}
	for _, m := range req.Members {
		out := kmsg.NewLeaveGroupResponseMember()
		out.MemberID, out.InstanceID = m.MemberID, m.InstanceID
		if e := c.removeMember(g, m.MemberID, m.InstanceID, m.Reason); e != nil {
			out.ErrorCode = e.Code
		}
		resp.Members = append(resp.Members, out)
	}
	c.RespondAfterDraft(g, r, resp)
}

// removeMember handles one member of a LeaveGroup. Administrators may identify a static member by
// its instance ID alone (KIP-345).
func (c *Coordinator) removeMember(g *group.Group, member string, instance, reason *string) *kerr.Error {
	if instance != nil && *instance != "" {
		in := g.Current().Instance(*instance)
		if j := g.InstanceJoin(*instance); in == nil && j != nil {
			in = j.Member
		}
		switch {
		case in == nil:
			return kerr.UnknownMemberID
		case member != "" && member != in.ID:
			return kerr.FencedInstanceID
		}
		member = in.ID
	}
	m := g.Member(member)
	if m != nil && m.Consumer != nil {
		c.consumer.Remove(g, m, "leave", fmt.Sprintf("%s left%s", group.MemberText(m), group.ReasonText(reason)))
		return nil
	}
	return c.classic.Leave(g, member, reason)
}

// cancel drops a request whose client is gone. If it was parked, the member's session timer
// restarts.
func (c *Coordinator) cancel(r core.RequestID) {
	for _, g := range c.parking {
		if c.cancelIn(g, r) {
			g = c.Get(g.Name)
			c.step(g)
			return
		}
	}
}

// cancelIn removes a request from the fields of g in which it waits, and reports whether it was in any. A
// parked JoinGroup or SyncGroup suspends its member's session timer, which must therefore run again.
func (c *Coordinator) cancelIn(g *group.Group, r core.RequestID) (found bool) {
	for i := range g.Gathered {
		if g.Gathered[i].ID == r {
			g.Gathered, found = append(g.Gathered[:i:i], g.Gathered[i+1:]...), true
			break
		}
	}
	for i := range g.Queue { // a request queued for retry may also be parked
		if g.Queue[i].ID == r {
			g.Queue, found = append(g.Queue[:i:i], g.Queue[i+1:]...), true
			break
		}
	}
	for member, j := range g.Joins {
		if j.Request.ID == r {
			delete(g.Joins, member)
			switch session := group.Milliseconds(j.Member.SessionMs); {
			case g.Row.Member(member) != nil:
				// An existing member keeps its place for one session timeout.
				c.StartSession(g, member, session)
			case j.Version >= 4:
				// A new member has had its ID since MEMBER_ID_REQUIRED (KIP-394), and may retry with it.
				// GiveID makes that ID pending again.
				c.GiveID(g, j.Request.Kafka, member, session)
			default:
				// An older client learns its ID only from the response, so it cannot return under this one.
				delete(g.Sessions, member)
			}
			return true
		}
	}
	for member, s := range g.Syncs {
		if s.ID == r {
			delete(g.Syncs, member)
			c.Revive(g, member)
			return true
		}
	}
	return found
}
