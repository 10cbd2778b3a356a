// Package share implements share group membership (KIP-932): ShareGroupHeartbeat. The package is
// deterministic: it does no I/O and reads no clock.
//
// Members may share partitions, so there is no revocation. A change of members or topics bumps the
// epoch of the group and all members at once, and each learns of it at its next heartbeat.
// Partition leaders distribute the records (partition/share).
//
// Protocol keeps its state in group.Group, and runs on the coordinator's goroutine.
//
// A group's row is its record in the Raft-replicated metadata. Requests edit a draft of the row,
// which is then proposed as a put. Their responses wait until the put is applied.
package share

import (
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/assign"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscription"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Protocol handles the requests and timers of share groups.
type Protocol struct{ *group.Groups }

// New returns the Protocol for a new term.
func New(g *group.Groups) *Protocol { return &Protocol{g} }

type heartbeat = kmsg.ShareGroupHeartbeatRequest

// Special member epochs in a heartbeat.
const (
	joinEpoch  = 0
	leaveEpoch = -1
)

// Validate performs the checks that need no group state
// (GroupCoordinatorService.throwIfShareGroupHeartbeatRequestIsInvalid).
func Validate(req *heartbeat) (*kerr.Error, string) {
	why := ""
	switch {
	case req.MemberID == "":
		why = "MemberId can't be empty."
	case req.GroupID == "":
		why = "GroupId can't be empty."
	case req.RackID != nil && *req.RackID == "":
		why = "RackId can't be empty."
	case req.MemberEpoch < leaveEpoch:
		why = "MemberEpoch is invalid."
	case req.MemberEpoch == joinEpoch && len(req.SubscribedTopicNames) == 0:
		why = "SubscribedTopicNames must be set in first request."
	default:
		return nil, ""
	}
	return kerr.InvalidRequest, why
}

// Heartbeat is GroupMetadataManager.shareGroupHeartbeat.
func (c *Protocol) Heartbeat(g *group.Group, r core.Request, req *heartbeat) {
	cur := g.Current()
	if c.isOtherType(g) {
		c.Refuse(r, kerr.GroupIDNotFound, "Group "+g.Name+" is not a share group.")
		return
	}
	old := g.Member(req.MemberID)
	switch {
	case old == nil && req.MemberEpoch != joinEpoch:
		c.Refuse(r, kerr.UnknownMemberID, fmt.Sprintf("Member %s is not a member of group %s.", state.Clip(req.MemberID), g.Name))
		return
	case req.MemberEpoch == leaveEpoch:
		c.leave(g, r, req, old)
		return
	case old != nil && req.MemberEpoch > cur.Generation:
		c.Refuse(r, kerr.FencedMemberEpoch, fmt.Sprintf(
			"The share group member has a greater member epoch (%d) than the one known by the group coordinator (%d). "+
				"The member must abandon all its partitions and rejoin.",
			req.MemberEpoch, cur.Generation))
		return
	case old == nil && len(g.Members()) >= c.Config.ShareMaxSize:
		c.Refuse(r, kerr.GroupMaxSizeReached, fmt.Sprintf(
			"The share group has reached its maximum capacity of %d members.",
			c.Config.ShareMaxSize))
		return
	}
	m := updated(old, r.Kafka, req)
	changed := old == nil || !same(old, m)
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
	if !g.IsShare() {
		d := g.Edit()
		d.Row.Share = true
		d.Row.Consumer = false
		d.Row.Streams = nil
		d.Row.Leader = ""
		d.KindChanged = true
	}
	m.SessionMs = int32(c.Setting(g.Name, state.ShareSession, c.Config.ShareSession.Milliseconds()))
	if changed || old.SessionMs != m.SessionMs {
		g.PutMember(m)
	}
	switch {
	case old == nil:
		g.NewEpoch("join", group.MemberText(m)+" joined")
	case changed:
		g.NewEpoch("member", group.MemberText(m)+" changed its subscription or metadata")
	}
	if s := g.Sessions[m.ID]; s == nil || s.Pending {
		c.StartSession(g, m.ID, group.Milliseconds(m.SessionMs))
	} else {
		s.Timeout = group.Milliseconds(m.SessionMs)
		c.KeepAlive(g, m.ID)
	}
	t := group.Reply{Request: r, Member: m.ID}
	if g.Draft != nil && g.Draft.NewEpoch != nil {
		g.Draft.Replies = append(g.Draft.Replies, t)
		return
	}
	c.respond(g, t)
}

// isOtherType reports whether the name belongs to a non-share group. An empty one counts, because
// it keeps its offsets until they expire or it is deleted.
func (c *Protocol) isOtherType(g *group.Group) bool {
	cur := g.Current()
	switch {
	case cur != nil && cur.Share:
		return false
	case cur != nil && cur.ByKafka(), len(g.Joins) > 0, c.View.HasConsumers(g.Name):
		return true
	}
	hasOffsets := false
	c.View.Offsets(g.Name, func(string, *state.Offset) bool {
		hasOffsets = true
		return false
	})
	return hasOffsets
}

// updated returns a copy of old with the heartbeat applied.
func updated(old *state.Member, k *core.KafkaRequest, req *heartbeat) *state.Member {
	m, sm := &state.Member{ID: req.MemberID}, &state.ShareMember{}
	if old != nil {
		*m, *sm = *old, *old.Share
	}
	m.Client, m.Host, m.Share = k.ClientID, k.Host, sm
	if req.RackID != nil {
		sm.Rack = *req.RackID
	}
	if req.SubscribedTopicNames != nil {
		sm.Topics = slices.Compact(slices.Sorted(slices.Values(req.SubscribedTopicNames)))
	}
	return m
}

// same compares the fields that a heartbeat can set. A difference causes a new epoch.
func same(a, b *state.Member) bool {
	return a.Client == b.Client &&
		a.Host == b.Host &&
		a.Share.Rack == b.Share.Rack &&
		subscription.Same(a.Share.Topics, b.Share.Topics)
}

func (c *Protocol) leave(g *group.Group, r core.Request, req *heartbeat, m *state.Member) {
	c.remove(g, m, "leave", group.MemberText(m)+" left")
	resp := req.ResponseKind().(*kmsg.ShareGroupHeartbeatResponse)
	resp.MemberID, resp.MemberEpoch = &req.MemberID, leaveEpoch
	c.RespondAfterDraft(g, r, resp)
}

func (c *Protocol) remove(g *group.Group, m *state.Member, cause, text string) {
	delete(g.Sessions, m.ID)
	g.DropMember(m.ID)
	g.NewEpoch(cause, text)
}

// Expire removes members whose session has timed out.
func (c *Protocol) Expire(g *group.Group) {
	for _, id := range g.DueSessions(c.Now) {
		s, m := g.Sessions[id], g.Member(id)
		switch {
		case c.Now < s.Ends:
		case m == nil: // the update that added it was not applied
			delete(g.Sessions, id)
		default:
			c.remove(g, m, "session", fmt.Sprintf("%s sent no heartbeat for %s", group.MemberText(m), s.Timeout))
		}
	}
}

// Plan computes the draft's new epoch, if one was requested, and builds the deferred responses.
func (c *Protocol) Plan(g *group.Group) {
	d := g.Draft
	if d == nil || d.NewEpoch == nil {
		return
	}
	row := &d.Row
	row.Generation = max(g.Highest, row.Generation, 1) + 1 // a new group's first is 2, as in Kafka
	row.ProtocolType, row.Protocol = "share", assignor
	partitions, members := c.assignorInput(g)
	row.Subscribed = digest(partitions)
	given := assign.Shared(members, partitions)
	for i, m := range row.Members {
		if to := given[m.ID]; !to.Equal(m.Share.Assigned) {
			sm := *m.Share
			sm.Assigned = to
			reassigned := *m
			reassigned.Share = &sm
			row.Members[i] = &reassigned
			d.Touch(m.ID)
		}
	}
	c.Explain(g)
	g.Converging = nil // there is nothing to reconcile
	replies := d.Replies
	d.Replies, d.NewEpoch = nil, nil
	for _, t := range replies {
		c.respond(g, t)
	}
}

// assignor is Kafka's name for the only supported assignor.
const assignor = "simple"

// assignorInput returns the subscribed topics' partition counts, and the members sorted by ID.
func (c *Protocol) assignorInput(g *group.Group) (map[id.TopicID]int32, []assign.Member) {
	partitions, members := map[id.TopicID]int32{}, []assign.Member{}
	added := map[*subscription.Topics]bool{}
	for i, topics := range c.Subscriptions(g, g.Members()) {
		m := g.Members()[i]
		members = append(members, assign.Member{ID: m.ID, Topics: topics.IDs, Has: m.Share.Assigned})
		if added[topics] {
			continue
		}
		added[topics] = true
		for _, t := range topics.IDs {
			row, _ := c.View.TopicByID(t)
			partitions[t] = row.Partitions
		}
	}
	slices.SortFunc(members, func(a, b assign.Member) int { return strings.Compare(a.ID, b.ID) })
	return partitions, members
}

// digest hashes topic IDs and partition counts.
func digest(partitions map[id.TopicID]int32) uint64 {
	h := fnv.New64a()
	for _, t := range slices.SortedFunc(maps.Keys(partitions), state.CompareTopicIDs) {
		_, _ = fmt.Fprintf(h, "%x %d\n", t, partitions[t])
	}
	return h.Sum64()
}

// TopicsMoved consumes g.TopicsMoved, and requests a new epoch if the group's topics changed since
// its last assignment.
func (c *Protocol) TopicsMoved(g *group.Group) {
	p := g.TopicsMoved
	g.TopicsMoved = nil
	if p == nil || !g.IsShare() {
		return
	}
	if partitions, _ := c.assignorInput(g); digest(partitions) != g.Current().Subscribed {
		g.NewEpochFor(*p)
	}
}

// ReadsAny reports whether a member subscribes to any of topics, which need not exist.
func ReadsAny(row *state.Group, topics []string) bool {
	return slices.ContainsFunc(row.Members, func(m *state.Member) bool {
		return slices.ContainsFunc(topics, func(t string) bool {
			_, named := slices.BinarySearch(m.Share.Topics, t)
			return named
		})
	})
}

// respond sends a heartbeat response, deferred until the draft is applied if there is one.
func (c *Protocol) respond(g *group.Group, t group.Reply) {
	m := g.Member(t.Member)
	if m == nil {
		c.Refuse(t.Request, kerr.UnknownMemberID, "the member was removed while its request was pending")
		return
	}
	c.RespondAfterDraft(g, t.Request, c.response(g, m, t.Request.Kafka.Body.(*heartbeat)))
}

// response includes the assignment if the member's epoch is old or it sent its subscription.
func (c *Protocol) response(g *group.Group, m *state.Member, req *heartbeat) *kmsg.ShareGroupHeartbeatResponse {
	resp := req.ResponseKind().(*kmsg.ShareGroupHeartbeatResponse)
	resp.MemberID, resp.MemberEpoch = &req.MemberID, g.Current().Generation
	beat := c.Setting(g.Name, state.ShareHeartbeat, c.Config.ShareHeartbeat.Milliseconds())
	session := int64(m.SessionMs)
	if beat >= session { // validated separately; one may come from the broker's configuration
		beat = max(session/3, 1)
	}
	resp.HeartbeatIntervalMillis = int32(beat)
	if req.MemberEpoch == resp.MemberEpoch && req.SubscribedTopicNames == nil {
		return resp
	}
	a := kmsg.NewShareGroupHeartbeatResponseAssignment()
	for _, tp := range m.Share.Assigned {
		t := kmsg.NewShareGroupHeartbeatResponseAssignmentTopicPartition()
		t.TopicID, t.Partitions = tp.TopicID, tp.Partitions
		a.TopicPartitions = append(a.TopicPartitions, t)
	}
	resp.Assignment = &a
	return resp
}

// PutGroup proposes a draft, as a delta unless the group is new or changed its type.
func (c *Protocol) PutGroup(g *group.Group, d *group.Draft) {
	row := &d.Row
	row.State = state.GroupStable
	if len(row.Members) == 0 {
		row.State = state.GroupEmpty
	}
	c.PutRow(g, d, &statepb.PutGroup{
		ProtocolType: "share",
		Share:        true,
		Delta:        g.Row != nil && g.Row.Share && !d.KindChanged,
	})
}
