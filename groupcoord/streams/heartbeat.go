// Package streams implements the Streams rebalance protocol (KIP-1071): StreamsGroupHeartbeat. The
// package is deterministic: it does no I/O and reads no clock.
//
// Each stream thread is a member, and the first one supplies the topology. The rest works as in a
// consumer group, with tasks instead of partitions: a change of members or topics bumps the group
// epoch and computes new targets (plan.go), on which members converge by heartbeats (reconcile.go).
// While topics are missing no task is assigned, and responses carry the reason.
//
// Protocol keeps its state in group.Group, and runs on the coordinator's goroutine.
//
// A group's row is its record in the Raft-replicated metadata. Requests edit a draft of the row,
// which is then proposed as a put. Their responses wait until the put is applied.
//
// A member is MemberUnrevoked while it must give up tasks, MemberUnreleased while others hold part of its
// target, and otherwise MemberStable. Row.Generation is the group epoch, and Row.Streams.Assigned the epoch
// of the targets, which is lower during the initial rebalance delay. Names in comments such as
// GroupMetadataManager.x are the methods of Apache Kafka that a function follows.
package streams

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/topology"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Protocol handles the requests and timers of streams groups.
type Protocol struct {
	*group.Groups
	latest *endpointList // cache of sharedEndpoints, or nil
}

// New returns the Protocol for a new term.
func New(g *group.Groups) *Protocol { return &Protocol{Groups: g} }

type heartbeat = kmsg.StreamsGroupHeartbeatRequest

// Validate performs the checks that need no group state
// (GroupCoordinatorService.throwIfStreamsGroupHeartbeatRequestIsInvalid).
func Validate(req *heartbeat) (*kerr.Error, string) {
	empty := func(s *string) bool { return s != nil && *s == "" }
	why := ""
	switch joins := req.MemberEpoch == 0; {
	case req.Topology != nil && slices.ContainsFunc(req.Topology.Subtopologies, hasSourceRegex):
		why = "Regular expressions for source topics are not supported yet."
	case req.MemberID == "":
		why = "MemberId can't be empty."
	case req.Group == "":
		why = "GroupId can't be empty."
	case empty(req.InstanceID):
		why = "InstanceId can't be empty."
	case empty(req.RackID):
		why = "RackId can't be empty."
	case tagsSize(req) > maxTags:
		why = fmt.Sprintf("The client tags have %d bytes; the limit is %d.", tagsSize(req), maxTags)
	case joins && req.RebalanceTimeoutMillis == -1:
		why = "RebalanceTimeoutMs must be provided in first request."
	case joins && len(req.ActiveTasks) > 0:
		why = "ActiveTasks must be empty when (re-)joining."
	case joins && len(req.StandbyTasks) > 0:
		why = "StandbyTasks must be empty when (re-)joining."
	case joins && len(req.WarmupTasks) > 0:
		why = "WarmupTasks must be empty when (re-)joining."
	case joins && req.Topology == nil:
		why = "Topology must be non-null when (re-)joining."
	case joins:
		return validateTopology(req.Topology)
	case req.MemberEpoch == state.StaticLeft && req.InstanceID == nil:
		why = "InstanceId can't be null."
	case req.MemberEpoch < state.StaticLeft:
		why = fmt.Sprintf("MemberEpoch is %d, but must be greater than or equal to -2.", req.MemberEpoch)
	case (req.ActiveTasks == nil) != (req.StandbyTasks == nil) || (req.ActiveTasks == nil) != (req.WarmupTasks == nil):
		why = "If one task-type is non-null, all must be non-null."
	case req.Topology != nil:
		why = "Topology can only be provided when (re-)joining."
	}
	if why == "" {
		return nil, ""
	}
	return kerr.InvalidRequest, why
}

func hasSourceRegex(s kmsg.StreamsGroupHeartbeatRequestTopologySubtopology) bool {
	return len(s.SourceTopicRegex) > 0
}

// maxTags limits a member's client tags, in bytes. Kafka Streams allows five of 50 characters.
const maxTags = 1024

func tagsSize(req *heartbeat) (size int) {
	for _, t := range req.ClientTags {
		size += len(t.Key) + len(t.Value) + 4
	}
	return size
}

// Limits on a topology's bytes and topics, all of which the coordinator processes in one call.
const (
	maxTopology = 256 << 10
	maxTopics   = 2000
)

func validateTopology(t *kmsg.StreamsGroupHeartbeatRequestTopology) (*kerr.Error, string) {
	size, topics := 0, len(t.Subtopologies)
	ids := map[string]bool{}
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		if ids[s.SubtopologyID] {
			return kerr.StreamsInvalidTopology, fmt.Sprintf("Subtopology %s is defined twice.", state.Clip(s.SubtopologyID))
		}
		ids[s.SubtopologyID] = true
		for _, c := range s.StateChangelogTopics {
			if c.NumPartitions != 0 {
				return kerr.StreamsInvalidTopology, fmt.Sprintf(
					"Changelog topic %s must have an undefined partition count, but it is set to %d.",
					state.Clip(c.Topic), c.NumPartitions)
			}
		}
		for _, c := range s.CopartitionGroups {
			if outside(c.SourceTopics, len(s.SourceTopics)) || outside(c.RepartitionSourceTopics, len(s.RepartitionSourceTopics)) {
				return kerr.StreamsInvalidTopology, fmt.Sprintf(
					"A copartition group of subtopology %s refers to an undefined topic.",
					state.Clip(s.SubtopologyID))
			}
		}
		size += 4 * len(s.CopartitionGroups)
		Texts(s, func(text string) { size += len(text) + 4 })
		topics += len(s.SourceTopics) + len(s.RepartitionSinkTopics) + len(s.RepartitionSourceTopics) + len(s.StateChangelogTopics)
	}
	if size > maxTopology || topics > maxTopics {
		return kerr.StreamsInvalidTopology, fmt.Sprintf(
			"The topology has %d subtopologies and topics in %d bytes; the limits are %d and %d.",
			topics, size, maxTopics, maxTopology)
	}
	return nil, ""
}

func outside(indexes []int16, n int) bool {
	return slices.ContainsFunc(indexes, func(i int16) bool { return i < 0 || int(i) >= n })
}

// Texts calls fn for every string in a subtopology.
func Texts(s *kmsg.StreamsGroupHeartbeatRequestTopologySubtopology, fn func(string)) {
	fn(s.SubtopologyID)
	for _, t := range slices.Concat(s.SourceTopics, s.RepartitionSinkTopics) {
		fn(t)
	}
	for _, t := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
		fn(t.Topic)
		for _, c := range t.Configs {
			fn(c.Key)
			fn(c.Value)
		}
	}
	for _, c := range s.CopartitionGroups {
		for _, i := range c.SourceTopics {
			fn(s.SourceTopics[i])
		}
		for _, i := range c.RepartitionSourceTopics {
			fn(s.RepartitionSourceTopics[i].Topic)
		}
	}
}

// Heartbeat is GroupMetadataManager.streamsGroupHeartbeat.
func (c *Protocol) Heartbeat(g *group.Group, r core.Request, req *heartbeat) {
	if e, why := c.admissionError(g, r, req); e != nil {
		c.Refuse(r, e, why)
		return
	}
	if req.MemberEpoch < 0 {
		c.leave(g, r, req)
		return
	}
	old, e, why := c.findMember(g, r, req)
	if e != nil {
		c.Refuse(r, e, why)
		return
	}
	topo := c.topology(g, req)
	if topo == nil {
		c.Refuse(r, kerr.InvalidRequest, "Topology updates are not supported yet.")
		return
	}
	m := withHeartbeat(old, r.Kafka, req)
	if old != nil && req.MemberEpoch == 0 && old.Streams.Process != m.Streams.Process {
		c.changeProcess(g, m, old.ID)
	}
	changed := old == nil || !equalMembers(old, m)
	if changed {
		refused := c.RefuseIfTooLarge(g, r, m)
		if refused {
			return
		}
		parked := c.Gather(g, r)
		if parked {
			return
		}
	}
	if !g.IsStreams() {
		d := g.Edit()
		d.Row.Streams = &state.StreamsGroup{Topology: topo}
		d.Row.Consumer = false
		d.Row.Leader = ""
		d.KindChanged = true
	}
	m.SessionMs = int32(c.Setting(g.Name, state.StreamsSession, c.Config.StreamsSession.Milliseconds()))
	if changed || old.SessionMs != m.SessionMs {
		if old != nil && old.ID != m.ID {
			g.DropMember(old.ID)
			delete(g.Sessions, old.ID)
		}
		g.PutMember(m)
	}
	switch {
	case old == nil || old.ID != m.ID:
		g.NewEpoch("join", group.MemberText(m)+" joined")
	case changed:
		g.NewEpoch("member", group.MemberText(m)+" changed its subscription or metadata")
	case g.Current().Streams.Standbys != c.standbys(g.Name):
		g.NewEpoch("settings", state.StreamsStandbys+" has changed")
	}
	c.recordHeartbeat(g, m, r.Kafka, req)
	reply := group.Reply{Request: r, Member: m.ID, Full: req.MemberEpoch == 0 || r.Repeat}
	if g.Draft != nil && g.Draft.NewEpoch != nil {
		g.Draft.Replies = append(g.Draft.Replies, reply)
		return
	}
	c.respond(g, reply)
}

// recordHeartbeat renews the session, and keeps task offsets and a shutdown request in memory.
func (c *Protocol) recordHeartbeat(g *group.Group, m *state.Member, k *core.KafkaRequest, req *heartbeat) {
	if s := g.Sessions[m.ID]; s == nil || s.Pending {
		c.StartSession(g, m.ID, group.Milliseconds(m.SessionMs))
	} else {
		s.Timeout = group.Milliseconds(m.SessionMs)
		c.KeepAlive(g, m.ID)
	}
	s := g.Sessions[m.ID]
	if req.TaskOffsets != nil {
		c.KeepOffsets(s, k, c.validOffsets(g, req.TaskOffsets), s.EndOffsets)
	}
	if req.TaskEndOffsets != nil {
		c.KeepOffsets(s, k, s.Offsets, c.validOffsets(g, req.TaskEndOffsets))
	}
	recordShutdown(g, req)
}

// recordShutdown keeps the first request to shut the application down, until the group is empty.
func recordShutdown(g *group.Group, req *heartbeat) {
	if req.ShutdownApplication && g.Shutdown == "" {
		g.Shutdown = req.MemberID
	}
}

// validOffsets drops duplicates and offsets of nonexistent tasks. Offsets are kept for the whole
// session and scanned at every assignment, so the task count must bound them.
func (c *Protocol) validOffsets(g *group.Group, reported []kmsg.TaskOffset) (out []kmsg.TaskOffset) {
	if len(reported) == 0 {
		return nil
	}
	layout, _ := topology.Of(g.Current().Streams.Topology, c.partitions)
	if layout == nil {
		return nil
	}
	partitions, seen := map[string]int32{}, map[state.Task]bool{}
	for _, w := range layout.Work {
		partitions[w.Subtopology] = w.Partitions
	}
	for _, o := range reported {
		t := state.Task{Subtopology: o.SubtopologyID, Partition: o.Partition}
		exists := t.Partition >= 0 && t.Partition < partitions[t.Subtopology]
		if exists && !seen[t] {
			seen[t] = true
			out = append(out, kmsg.TaskOffset{
				SubtopologyID: o.SubtopologyID,
				Partition:     o.Partition,
				Offset:        o.Offset,
			}) // without unknown tags
		}
	}
	return out
}

// admissionError returns why the group cannot accept a heartbeat, or nil. It sends no response, but may record the
// rejection in the group's history.
func (c *Protocol) admissionError(g *group.Group, r core.Request, req *heartbeat) (*kerr.Error, string) {
	cur := g.Current()
	switch {
	case len(g.Members())+len(g.Joins) > 0 && !g.IsStreams():
		return kerr.GroupIDNotFound, "Group " + g.Name + " is not a streams group."
	case req.MemberEpoch != 0 && (cur == nil || cur.Streams == nil): // a former member: this error makes it rejoin
		return kerr.UnknownMemberID, fmt.Sprintf("Member %s is not a member of group %s.", state.Clip(req.MemberID), g.Name)
	case req.MemberEpoch != 0 || g.Member(req.MemberID) != nil || req.InstanceID != nil && cur.Instance(*req.InstanceID) != nil:
		// The heartbeat adds no member, so the checks below do not apply. findMember validates the sender.
		return nil, ""
	case c.View.HasConsumers(g.Name):
		why := "it has ZooKeeper-based consumers, which cannot share a group with a Streams application"
		c.ExplainRefusal(g.Name, group.ClientText(r.Kafka.ClientID, r.Kafka.Host), why)
		return kerr.GroupIDNotFound, "Group " + g.Name + " is not a streams group: " + why + "."
	case len(g.Members()) >= c.Config.StreamsMaxSize:
		return kerr.GroupMaxSizeReached, fmt.Sprintf("The streams group has reached its maximum capacity of %d members.",
			c.Config.StreamsMaxSize)
	}
	return nil, ""
}

// findMember returns the sender of a heartbeat, or nil for a new member. A static member may
// replace one that left temporarily.
func (c *Protocol) findMember(g *group.Group, r core.Request, req *heartbeat) (*state.Member, *kerr.Error, string) {
	old := g.Member(req.MemberID)
	if req.InstanceID != nil {
		member, instance := state.Clip(req.MemberID), state.Clip(*req.InstanceID)
		switch static := g.Instance(*req.InstanceID, req.MemberID); {
		case static == nil && req.MemberEpoch != 0:
			return nil, kerr.UnknownMemberID, fmt.Sprintf("Instance id %s is unknown.", instance)
		case static == nil || static.ID == req.MemberID:
		case req.MemberEpoch != 0:
			return nil, kerr.FencedInstanceID, fmt.Sprintf("Static member %s with instance id %s was fenced by member %s.",
				member, instance, state.Clip(static.ID))
		case static.Streams.Epoch != state.StaticLeft:
			return nil, kerr.UnreleasedInstanceID, fmt.Sprintf(
				"Static member %s with instance id %s cannot join the group because the instance id is owned by %s member.",
				member, instance, state.Clip(static.ID))
		default:
			return static, nil, ""
		}
	}
	switch {
	case old == nil && req.MemberEpoch != 0:
		return nil, kerr.UnknownMemberID, fmt.Sprintf("Member %s is not a member of group %s.", state.Clip(req.MemberID), g.Name)
	case old != nil:
		if why := checkEpoch(old.Streams, req.MemberEpoch, owned(req), r.Repeat); why != "" {
			return nil, kerr.FencedMemberEpoch, why
		}
	}
	return old, nil, ""
}

// topology returns the group's topology, or nil if the member's conflicts with it. An empty group
// accepts any topology, whereas Kafka 4.4 requires deleting the group first.
func (c *Protocol) topology(g *group.Group, req *heartbeat) *state.Topology {
	var current *state.Topology
	if g.IsStreams() {
		current = g.Current().Streams.Topology
	}
	if req.Topology == nil {
		return current
	}
	reported := topologyOf(req.Topology)
	switch {
	case current == nil:
		return reported
	// A member with an older topology may join, and gets the status StaleTopology.
	case reported.Epoch < current.Epoch || reported.Equal(current):
		return current
	}
	return nil
}

// withHeartbeat returns a copy of old with the heartbeat applied.
func withHeartbeat(old *state.Member, k *core.KafkaRequest, req *heartbeat) *state.Member {
	m, sm := &state.Member{}, &state.StreamsMember{}
	if old != nil {
		*m, *sm = *old, *old.Streams
		if old.ID != req.MemberID { // replaces a static member, and inherits its assignment
			sm.Epoch, sm.Previous = 0, 0
		}
	}
	m.ID = req.MemberID
	m.Client, m.Host = k.ClientID, k.Host
	m.Streams = sm
	m.Protocols, m.Assignment, m.Consumer = nil, nil, nil
	if req.InstanceID != nil {
		m.Instance = *req.InstanceID
	}
	if req.RebalanceTimeoutMillis != -1 {
		m.RebalanceMs = req.RebalanceTimeoutMillis
	}
	if req.RackID != nil {
		sm.Rack = *req.RackID
	}
	if req.Topology != nil {
		sm.TopologyEpoch = req.Topology.Epoch
	}
	if req.ProcessID != nil {
		sm.Process = *req.ProcessID
	}
	if req.UserEndpoint != nil {
		sm.Host, sm.Port = req.UserEndpoint.Host, req.UserEndpoint.Port
	}
	if req.ClientTags != nil {
		sm.Tags = nil
		for _, t := range req.ClientTags {
			sm.Tags = append(sm.Tags, state.KV{Name: t.Key, Value: t.Value})
		}
	}
	return m
}

// equalMembers compares the fields that a heartbeat can set. A difference causes a new epoch.
func equalMembers(a, b *state.Member) bool {
	x, y := a.Streams, b.Streams
	sameIdentity := a.ID == b.ID && a.Instance == b.Instance && x.Process == y.Process
	sameClient := a.Client == b.Client && a.Host == b.Host
	sameEndpoint := x.Host == y.Host && x.Port == y.Port
	samePlacement := x.Rack == y.Rack && slices.Equal(x.Tags, y.Tags)
	sameSettings := a.RebalanceMs == b.RebalanceMs && x.TopologyEpoch == y.TopologyEpoch
	return sameIdentity && sameClient && sameEndpoint && samePlacement && sameSettings
}

// leave handles member epoch -1 (leave) and -2 (a static member leaves temporarily).
func (c *Protocol) leave(g *group.Group, r core.Request, req *heartbeat) {
	m := g.Member(req.MemberID)
	if req.InstanceID != nil {
		static := g.Instance(*req.InstanceID, req.MemberID)
		if static != nil && static.ID != req.MemberID {
			c.Refuse(r, kerr.FencedInstanceID, fmt.Sprintf("Static member %s with instance id %s was fenced by member %s.",
				state.Clip(req.MemberID), state.Clip(*req.InstanceID), state.Clip(static.ID)))
			return
		}
		m = static
	}
	if m == nil {
		c.Refuse(r, kerr.UnknownMemberID, fmt.Sprintf("Member %s is not a member of group %s.", state.Clip(req.MemberID), g.Name))
		return
	}
	recordShutdown(g, req)
	if req.MemberEpoch == state.StaticLeft {
		sm := *m.Streams
		sm.Epoch = state.StaticLeft
		sm.Revoking = state.Tasks{}
		absent := *m
		absent.Streams = &sm
		g.PutMember(&absent)
		if s := g.Sessions[m.ID]; s != nil {
			s.RevokeBy = core.Never
		}
	} else {
		c.Remove(g, m, "leave", group.MemberText(m)+" left")
	}
	resp := req.ResponseKind().(*kmsg.StreamsGroupHeartbeatResponse)
	resp.MemberID, resp.MemberEpoch, resp.Status = req.MemberID, req.MemberEpoch, []kmsg.StreamsGroupHeartbeatResponseStatus{}
	c.RespondAfterDraft(g, r, resp)
}

// Remove removes a member and requests a new epoch.
func (c *Protocol) Remove(g *group.Group, m *state.Member, cause, text string) {
	delete(g.Sessions, m.ID)
	g.DropMember(m.ID)
	if len(g.Members()) == 0 {
		g.Shutdown = ""
	}
	g.NewEpoch(cause, text)
}

// Expire removes timed-out members, and assigns tasks once the initial rebalance delay is over.
func (c *Protocol) Expire(g *group.Group) {
	for _, id := range g.DueSessions(c.Now) {
		s, m := g.Sessions[id], g.Member(id)
		switch {
		case m == nil || m.Streams == nil: // the update that added it was not applied
			if c.Now >= min(s.Ends, s.RevokeBy) {
				delete(g.Sessions, id)
			}
		case c.Now >= s.Ends:
			c.Remove(g, m, "session", fmt.Sprintf("%s sent no heartbeat for %s", group.MemberText(m), s.Timeout))
		case c.Now >= s.RevokeBy:
			c.Remove(g, m, "revoke",
				fmt.Sprintf("%s did not revoke its tasks within %s", group.MemberText(m), group.Milliseconds(m.RebalanceMs)))
		}
	}
	// The initial delay has ended, and the group epoch has no targets yet.
	if g.IsStreams() && g.Draft == nil && c.Now >= g.AssignAt && g.Current().Streams.Assigned < g.Current().Generation {
		g.Edit()
		c.assign(g)
	}
}
