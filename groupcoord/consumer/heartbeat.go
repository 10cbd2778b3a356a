// Package consumer implements Kafka's consumer group protocol (KIP-848): ConsumerGroupHeartbeat.
// The package is deterministic: it does no I/O and reads no clock.
//
// The group's metadata row holds each member's epoch and its assigned, revoking and target
// partitions. A change of members, subscriptions or topics bumps the group epoch and computes new
// targets in the same update (plan.go). Members converge by heartbeats: each revokes first, and
// then receives only partitions that nobody else holds (reconcile.go, and reconcilestep.go for one
// member's state machine). Classic members take part during an online migration; see coordinator/migration.go.
//
// Kafka's states Empty, Reconciling and Stable occur, but Assigning does not. Protocol keeps its
// state in group.Group, and runs on the coordinator's goroutine.
//
// A group's row is its record in the Raft-replicated metadata. Requests edit a draft of the row,
// which is then proposed as a put. Their responses wait until the put is applied. Others stands for
// any ZooKeeper-based consumers in the same (mixed) group.
//
// A member is in one of three states: MemberUnrevoked while it must give up partitions, MemberUnreleased
// while others hold part of its target, and otherwise MemberStable. A static member that has left temporarily
// keeps its partitions, with the epoch state.StaticLeft. Request.Repeat marks a node's retry of a request
// that an earlier coordinator may have executed. Names in comments such as GroupMetadataManager.x are the
// methods of Apache Kafka that a function follows.
package consumer

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/assign"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscription"
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Migration converts non-empty groups between the classic and consumer protocols.
type Migration interface {
	// RefuseUpgrade returns why a classic group cannot become a consumer group, or nil.
	RefuseUpgrade(g *group.Group) (*kerr.Error, string)
	// Upgrade converts a classic group to a consumer group.
	Upgrade(g *group.Group, because string)
	// Downgrades reports whether a consumer group has only classic members and may convert back.
	Downgrades(g *group.Group) bool
	// Downgrade converts a consumer group to a classic group.
	Downgrade(g *group.Group, cause, text string)
}

// Protocol handles the requests and timers of consumer groups.
type Protocol struct {
	*group.Groups
	migration Migration
}

// New returns the Protocol for a new term.
func New(g *group.Groups, m Migration) *Protocol { return &Protocol{g, m} }

// Validate performs the checks that need no group state
// (GroupCoordinatorService.throwIfConsumerGroupHeartbeatRequestIsInvalid).
func (c *Protocol) Validate(k *core.KafkaRequest, req *kmsg.ConsumerGroupHeartbeatRequest) (*kerr.Error, string) {
	empty := func(s *string) bool { return s != nil && *s == "" }
	switch {
	case (req.Version >= 1 || req.MemberEpoch > 0 || req.MemberEpoch == -1) && req.MemberID == "":
		return kerr.InvalidRequest, "MemberId can't be empty."
	case req.Group == "":
		return kerr.InvalidRequest, "GroupId can't be empty."
	case empty(req.InstanceID):
		return kerr.InvalidRequest, "InstanceId can't be empty."
	case empty(req.RackID):
		return kerr.InvalidRequest, "RackId can't be empty."
	case req.MemberEpoch == 0 && req.RebalanceTimeoutMillis == -1:
		return kerr.InvalidRequest, "RebalanceTimeoutMs must be provided in first request."
	case req.MemberEpoch == 0 && (req.Topics == nil || len(req.Topics) > 0):
		return kerr.InvalidRequest, "TopicPartitions must be empty when (re-)joining."
	case req.MemberEpoch == 0 && req.SubscribedTopicNames == nil && req.SubscribedTopicRegex == nil:
		return kerr.InvalidRequest, "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
	case req.MemberEpoch == state.StaticLeft && req.InstanceID == nil:
		return kerr.InvalidRequest, "InstanceId can't be null."
	case req.MemberEpoch < state.StaticLeft:
		return kerr.InvalidRequest, "MemberEpoch is invalid."
	case req.ServerAssignor != nil && !slices.Contains(assign.Assignors, *req.ServerAssignor):
		return kerr.UnsupportedAssignor, "ServerAssignor " + *req.ServerAssignor + " is not supported. Supported assignors: uniform, range."
	case req.SubscribedTopicRegex != nil && *req.SubscribedTopicRegex != "":
		if err := topicfilter.Check(*req.SubscribedTopicRegex, c.Config.Sees.Of(c.View, k.Client)); err != nil {
			return kerr.InvalidRegularExpression, "SubscribedTopicRegex `" + state.Clip(*req.SubscribedTopicRegex) +
				"` is not a valid regular expression: " + err.Error() + "."
		}
	}
	return nil, ""
}

// Heartbeat is GroupMetadataManager.consumerGroupHeartbeat.
func (c *Protocol) Heartbeat(g *group.Group, r core.Request, req *kmsg.ConsumerGroupHeartbeatRequest) {
	if req.MemberEpoch < 0 {
		c.leave(g, r, req)
		return
	}
	if !g.IsConsumer() && req.MemberEpoch > 0 { // a former member: this error makes it rejoin
		c.Refuse(r, kerr.UnknownMemberID, fmt.Sprintf("Member %s is not a member of group %s.", state.Clip(req.MemberID), req.Group))
		return
	}
	if e, why := c.admissionError(g, r, req); e != nil {
		c.Refuse(r, e, why)
		return
	}
	member := cmp.Or(req.MemberID, r.Kafka.Nonce)
	var owned state.PartitionSet
	for _, t := range req.Topics {
		owned = append(owned, state.TopicPartitions{TopicID: t.TopicID, Partitions: t.Partitions})
	}
	owned = owned.Sorted()
	old, e, why := c.findMember(g, member, r, req, owned)
	if e != nil {
		c.Refuse(r, e, why)
		return
	}
	m := withHeartbeat(old, member, r.Kafka, req)
	_, session := c.timeouts(g.Name)
	m.SessionMs = int32(session.Milliseconds())
	needsEpoch := needsNewEpoch(old, m)
	rowChanges := old == nil || old.ID != m.ID || !equalMembers(old, m)
	mayGrow := needsEpoch || (rowChanges && m.Told() > old.Told()) // Told is the size of the client-supplied fields
	if mayGrow {
		refused := c.RefuseIfTooLarge(g, r, m)
		if refused {
			return
		}
	}
	if needsEpoch {
		parked := c.Gather(g, r) // members that start together share an epoch
		if parked {
			return
		}
	}

	reply := group.Reply{Request: r, Member: member, Owned: owned, ReportsOwned: req.Topics != nil}
	// A broker's retry gets the full assignment, because an earlier coordinator's response may have been lost.
	reply.Full = r.Repeat || isFullRequest(req)
	if old != nil {
		reply.Before = old.Consumer
	}
	if !g.IsConsumer() {
		// This also turns a new or empty group into a consumer group.
		c.migration.Upgrade(g, group.MemberText(m)+" joined")
	}
	if rowChanges {
		replaceMember(g, old, m)
	}
	switch {
	case isJoining(old):
		g.NewEpoch("join", group.MemberText(m)+" joined")
	case needsEpoch:
		g.NewEpoch("subscription", group.MemberText(m)+" changed its subscription")
	}
	c.renewSession(g, m)
	if awaitsTargets := g.Draft != nil && g.Draft.NewEpoch != nil; awaitsTargets {
		g.Draft.Replies = append(g.Draft.Replies, reply)
		return
	}
	c.Tell(g, reply)
}

// isFullRequest reports whether a heartbeat has all optional fields. A client sends those when it
// joins, and after an error.
func isFullRequest(req *kmsg.ConsumerGroupHeartbeatRequest) bool {
	if req.MemberEpoch == 0 {
		return true
	}
	hasSubscription := req.SubscribedTopicNames != nil || req.SubscribedTopicRegex != nil
	return req.RebalanceTimeoutMillis != -1 && hasSubscription && req.Topics != nil
}

// replaceMember puts m into the group's draft in place of old, which may be nil or have another ID.
func replaceMember(g *group.Group, old, m *state.Member) {
	if old != nil && old.ID != m.ID {
		g.DropMember(old.ID)
		delete(g.Sessions, old.ID)
	}
	g.PutMember(m)
}

// renewSession extends a member's session, or starts one.
func (c *Protocol) renewSession(g *group.Group, m *state.Member) {
	timeout := group.Milliseconds(m.SessionMs)
	s := g.Sessions[m.ID]
	if s == nil || s.Pending {
		c.StartSession(g, m.ID, timeout)
		return
	}
	s.Timeout = timeout
	c.KeepAlive(g, m.ID)
}

// timeouts returns a group's heartbeat interval and session timeout. They are validated separately,
// and one may come from the broker's configuration, so the interval may need lowering.
func (c *Protocol) timeouts(group string) (beat, session time.Duration) {
	beat = time.Duration(c.Setting(group, state.GroupHeartbeat, c.Config.ConsumerHeartbeat.Milliseconds())) * time.Millisecond
	session = time.Duration(c.Setting(group, state.GroupSession, c.Config.ConsumerSession.Milliseconds())) * time.Millisecond
	if beat >= session {
		beat = max(session/3, time.Millisecond)
	}
	return beat, session
}

// admissionError returns why the group cannot accept a member, or nil. It sends no response.
func (c *Protocol) admissionError(g *group.Group, r core.Request, req *kmsg.ConsumerGroupHeartbeatRequest) (*kerr.Error, string) {
	isNew := g.Member(req.MemberID) == nil
	if isNew {
		if why := c.Others.Refusal(g.Name); why != "" {
			c.ExplainRefusal(g.Name, group.ClientText(r.Kafka.ClientID, r.Kafka.Host), why)
			return kerr.InconsistentGroupProtocol, why
		}
	}
	if !g.IsConsumer() && (len(g.Members()) > 0 || len(g.Joins) > 0) {
		if e, why := c.migration.RefuseUpgrade(g); e != nil {
			return e, why
		}
	}
	replacesStatic := req.InstanceID != nil && g.Instance(*req.InstanceID, req.MemberID) != nil
	if isNew && !replacesStatic && len(g.Members()) >= c.Config.ConsumerMaxSize {
		return kerr.GroupMaxSizeReached, fmt.Sprintf(
			"The consumer group has reached its maximum capacity of %d members.",
			c.Config.ConsumerMaxSize)
	}
	return nil, ""
}

// findMember returns the sender of a heartbeat, or nil for a new member. A static member may
// replace one that left temporarily, or a classic one.
func (c *Protocol) findMember(
	g *group.Group,
	member string,
	r core.Request,
	req *kmsg.ConsumerGroupHeartbeatRequest,
	owned state.PartitionSet,
) (*state.Member, *kerr.Error, string) {
	old := g.Member(member)
	if req.InstanceID != nil {
		static := g.Instance(*req.InstanceID, req.MemberID)
		switch {
		case static == nil && req.MemberEpoch != 0:
			return nil, kerr.UnknownMemberID, fmt.Sprintf("Instance id %s is unknown.", state.Clip(*req.InstanceID))
		case static == nil:
			return old, nil, ""
		case req.MemberEpoch == 0 && static.ID == member && static.Consumer != nil && static.Consumer.Epoch != state.StaticLeft:
			old = static // a retried join
		case req.MemberEpoch == 0 && !static.Classic() && static.Consumer.Epoch != state.StaticLeft:
			return nil, kerr.UnreleasedInstanceID, fmt.Sprintf(
				"Static member %s with instance id %s cannot join the group because the instance id is owned by %s member.",
				state.Clip(member), state.Clip(*req.InstanceID), state.Clip(static.ID))
		case req.MemberEpoch == 0:
			return static, nil, ""
		case static.ID != member:
			return nil, kerr.FencedInstanceID, fmt.Sprintf("Static member %s with instance id %s was fenced by member %s.",
				state.Clip(member), state.Clip(*req.InstanceID), state.Clip(static.ID))
		default:
			old = static
		}
	}
	if old == nil && req.MemberEpoch != 0 {
		return nil, kerr.UnknownMemberID, fmt.Sprintf("Member %s is not a member of group %s.", state.Clip(member), req.Group)
	}
	if old != nil && old.Consumer != nil {
		if why := checkEpoch(old.Consumer, req.MemberEpoch, owned, req.Topics != nil || r.Repeat); why != "" {
			return nil, kerr.FencedMemberEpoch, why
		}
	}
	return old, nil, ""
}

// withHeartbeat returns a copy of old, which may be nil, with the heartbeat applied.
func withHeartbeat(old *state.Member, member string, k *core.KafkaRequest, req *kmsg.ConsumerGroupHeartbeatRequest) *state.Member {
	m := &state.Member{ID: member}
	cm := &state.ConsumerMember{}
	if old != nil {
		*m = *old
		if old.Consumer != nil {
			*cm = *old.Consumer
		}
		if m.ID != member { // replaces a static member, and inherits its assignment
			m.ID = member
			cm.Epoch, cm.Previous = 0, 0
		}
	}
	m.Client, m.Host = k.ClientID, k.Host
	m.Protocols, m.Assignment = nil, nil // only classic members have these
	if req.InstanceID != nil {
		m.Instance = *req.InstanceID
	}
	if req.RebalanceTimeoutMillis != -1 {
		m.RebalanceMs = req.RebalanceTimeoutMillis
	}
	if req.RackID != nil {
		cm.Rack = *req.RackID
	}
	if req.ServerAssignor != nil {
		cm.Assignor = *req.ServerAssignor
	}
	if req.SubscribedTopicNames != nil {
		cm.Topics = slices.Clone(req.SubscribedTopicNames)
		slices.Sort(cm.Topics)
		cm.Topics = slices.Compact(cm.Topics)
	}
	if req.SubscribedTopicRegex != nil {
		cm.Regex = *req.SubscribedTopicRegex
	}
	m.Principal = ""
	if cm.Regex != "" { // matches only the topics that the principal may describe
		m.Principal = k.Principal
	}
	m.Consumer = cm
	return m
}

// isJoining reports whether the sender of a heartbeat is new to the consumer protocol.
func isJoining(old *state.Member) bool { return old == nil || old.Consumer == nil }

// needsNewEpoch reports whether replacing old with m may change the target assignment.
func needsNewEpoch(old, m *state.Member) bool {
	if isJoining(old) {
		return true
	}
	regexMayMatchOthers := m.Consumer.Regex != "" && old.Principal != m.Principal
	return regexMayMatchOthers || !sameSubscription(old.Consumer, m.Consumer)
}

func sameSubscription(a, b *state.ConsumerMember) bool {
	return a.Regex == b.Regex && a.Assignor == b.Assignor && subscription.Same(a.Topics, b.Topics)
}

// equalMembers compares the fields that a heartbeat can set.
func equalMembers(old, m *state.Member) bool {
	sameProtocol := old.Consumer != nil && len(old.Protocols) == len(m.Protocols)
	if !sameProtocol {
		return false
	}
	sameClient := old.Client == m.Client && old.Host == m.Host && old.Principal == m.Principal
	samePlace := old.Instance == m.Instance && old.Consumer.Rack == m.Consumer.Rack
	sameTimeouts := old.SessionMs == m.SessionMs && old.RebalanceMs == m.RebalanceMs
	return sameClient && samePlace && sameTimeouts && sameSubscription(old.Consumer, m.Consumer)
}

// leave handles member epoch -1 (leave) and -2 (a static member leaves temporarily).
func (c *Protocol) leave(g *group.Group, r core.Request, req *kmsg.ConsumerGroupHeartbeatRequest) {
	m := g.Member(req.MemberID)
	if req.InstanceID != nil {
		static := g.Instance(*req.InstanceID, req.MemberID)
		if static != nil && static.ID != req.MemberID {
			c.Refuse(r, kerr.FencedInstanceID, fmt.Sprintf("Static member %s was fenced by member %s.",
				state.Clip(req.MemberID), state.Clip(static.ID)))
			return
		}
		m = static
	}
	if !g.IsConsumer() || m == nil {
		c.Refuse(r, kerr.UnknownMemberID, fmt.Sprintf("Member %s is not a member of group %s.", state.Clip(req.MemberID), req.Group))
		return
	}
	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	resp.MemberID, resp.MemberEpoch = &req.MemberID, req.MemberEpoch
	if req.MemberEpoch == state.StaticLeft {
		cm := *m.Consumer
		cm.Epoch = state.StaticLeft
		cm.Revoking = nil
		absent := *m
		absent.Consumer = &cm
		g.PutMember(&absent)
		if s := g.Sessions[m.ID]; s != nil {
			s.RevokeBy = core.Never
		}
	} else {
		c.Remove(g, m, "leave", group.MemberText(m)+" left")
	}
	c.RespondAfterDraft(g, r, resp)
}

// Remove removes a member, and downgrades the group if only classic members remain.
func (c *Protocol) Remove(g *group.Group, m *state.Member, cause, text string) {
	delete(g.Sessions, m.ID)
	g.DropMember(m.ID)
	if c.migration.Downgrades(g) {
		c.migration.Downgrade(g, cause, text)
		return
	}
	g.NewEpoch(cause, text)
}

// Expire removes members whose session or rebalance timeout has passed.
func (c *Protocol) Expire(g *group.Group) {
	g.SyncBy = core.Never
	for _, id := range g.DueSessions(c.Now) {
		s, m := g.Sessions[id], g.Member(id)
		switch {
		case m == nil || m.Consumer == nil: // the update that added it was not applied
			if c.Now >= min(s.Ends, s.RevokeBy, s.JoinBy, s.SyncBy) {
				delete(g.Sessions, id)
			}
		case c.Now >= s.Ends:
			c.Remove(g, m, "session", fmt.Sprintf("%s sent no heartbeat for %s", group.MemberText(m), s.Timeout))
		case c.Now >= s.RevokeBy:
			c.Remove(g, m, "revoke",
				fmt.Sprintf("%s did not revoke its partitions within %s", group.MemberText(m), group.Milliseconds(m.RebalanceMs)))
		case c.Now >= s.JoinBy:
			c.Remove(g, m, "rejoin",
				fmt.Sprintf("%s did not rejoin within %s", group.MemberText(m), group.Milliseconds(m.RebalanceMs)))
		case c.Now >= s.SyncBy:
			c.Remove(g, m, "sync",
				fmt.Sprintf("%s did not send SyncGroup within %s", group.MemberText(m), group.Milliseconds(m.RebalanceMs)))
		}
		if !g.IsConsumer() { // it is empty or classic now
			return
		}
	}
}

// Tell reconciles a member and responds: immediately if there is no draft, and otherwise once the
// draft is applied.
func (c *Protocol) Tell(g *group.Group, t group.Reply) {
	m := g.Member(t.Member)
	_, classic := t.Request.Kafka.Body.(*kmsg.JoinGroupRequest)
	// A later request of the same draft may have removed the member, or switched it to the other protocol.
	// Only classic members have Protocols.
	if m == nil || classic != (len(m.Protocols) > 0) {
		c.Refuse(t.Request, kerr.UnknownMemberID, "the member was removed or replaced while its request was pending")
		return
	}
	m = c.advance(g, m, t.Owned, t.ReportsOwned)
	var resp kmsg.Response
	switch req := t.Request.Kafka.Body.(type) {
	case *kmsg.ConsumerGroupHeartbeatRequest:
		resp = c.heartbeatAnswer(req, m, t)
	case *kmsg.JoinGroupRequest:
		resp = joinedConsumer(m, req.Version)
		if s := g.Sessions[m.ID]; s != nil {
			legacy, ok := c.View.ZooKeeperGroup(g.Name)
			s.JoinedAt = c.Now
			s.JoinedInInterim = ok && len(legacy.Omitted) > 0
			s.JoinBy = core.Never
			s.SyncBy = c.At(c.Now + group.Milliseconds(m.RebalanceMs))
		}
	}
	c.RespondAfterDraft(g, t.Request, resp)
}

func (c *Protocol) heartbeatAnswer(
	req *kmsg.ConsumerGroupHeartbeatRequest,
	m *state.Member,
	t group.Reply,
) *kmsg.ConsumerGroupHeartbeatResponse {
	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	resp.MemberID, resp.MemberEpoch = &m.ID, m.Consumer.Epoch
	beat, _ := c.timeouts(req.Group)
	resp.HeartbeatIntervalMillis = int32(beat.Milliseconds())
	if t.Full || assignmentChanged(t.Before, m.Consumer) {
		a := kmsg.NewConsumerGroupHeartbeatResponseAssignment()
		a.Topics = []kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{}
		for _, tp := range m.Consumer.Assigned {
			out := kmsg.NewConsumerGroupHeartbeatResponseAssignmentTopic()
			out.TopicID, out.Partitions = tp.TopicID, tp.Partitions
			a.Topics = append(a.Topics, out)
		}
		resp.Assignment = &a
	}
	return resp
}

// assignmentChanged reports whether a member's assignment differs from before, which is nil for a
// new member.
func assignmentChanged(before, now *state.ConsumerMember) bool {
	if before == now { // the usual heartbeat, which need not compare partitions
		return false
	}
	return before == nil || !before.Assigned.Equal(now.Assigned)
}

func joinedConsumer(m *state.Member, version int16) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	consumer, protocol := "consumer", m.Protocols[0].Name
	resp.Version, resp.Generation, resp.MemberID = version, m.Consumer.Epoch, m.ID
	resp.ProtocolType, resp.Protocol = &consumer, &protocol
	return resp
}
