// Package classic implements Kafka's classic group protocol: JoinGroup, SyncGroup, Heartbeat and
// LeaveGroup. The package is deterministic: it does no I/O and reads no clock.
//
// A JoinGroup is parked until all members have joined or the rebalance times out (rebalance.go).
// Responses are sent only after the new generation is in the metadata. Each SyncGroup is then
// parked until the leader's supplies the assignment (sync.go). REBALANCE_IN_PROGRESS in a heartbeat
// response makes members rejoin.
//
// Protocol keeps its state in group.Group, and runs on the coordinator's goroutine.
//
// A group's row is its record in the Raft-replicated metadata. Requests edit a draft of the row,
// which is then proposed as a put. Their responses wait until the put is applied. A parked request
// is one whose response is deferred. Others stands for any ZooKeeper-based consumers in the same
// (mixed) group.
//
// A comment of the form "is GroupMetadataManager.x" names the method of Apache Kafka that a function follows.
// A static member is one with a group instance ID (KIP-345). A pending member ID was issued with
// MEMBER_ID_REQUIRED, and has a session but no member yet. A new member's ID ends in the request's Nonce,
// which stays the same when a node retries the request at another coordinator.
package classic

import (
	"cmp"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Protocol handles the requests and timers of classic groups.
type Protocol struct{ *group.Groups }

// New returns the Protocol for a new term.
func New(g *group.Groups) *Protocol { return &Protocol{g} }

// Join is GroupMetadataManager.classicGroupJoin.
func (c *Protocol) Join(g *group.Group, r core.Request, req *kmsg.JoinGroupRequest) {
	m := MemberOf(r.Kafka, req)
	if e := c.joinError(g, m, req); e != nil {
		c.Fail(r, e)
		return
	}
	if in := g.Current().Instance(m.Instance); m.ID == "" && in != nil {
		m.ID = m.Instance + "-" + r.Kafka.Nonce
		if in.ID != m.ID { // otherwise a retry of an applied replacement
			c.replaceStatic(g, r, in, m)
			return
		}
	}
	if j := g.InstanceJoin(m.Instance); m.ID == "" && j != nil && j.Request.ID != r.ID { // restarted during its first join
		c.drop(g, j.Member.ID, kerr.FencedInstanceID)
	}
	isNew := false
	switch {
	case m.ID == "" && m.Instance != "":
		m.ID = m.Instance + "-" + r.Kafka.Nonce
		isNew = true
	case m.ID == "":
		m.ID = r.Kafka.ClientID + "-" + r.Kafka.Nonce
		isNew = g.Member(m.ID) == nil  // otherwise a retry: an earlier coordinator added the member
		if isNew && req.Version >= 4 { // the client must rejoin with its ID (KIP-394)
			c.GiveID(g, r.Kafka, m.ID, group.Milliseconds(m.SessionMs))
			c.Do(core.Action{Request: r.ID, Answer: group.Failure(req, kerr.MemberIDRequired, m.ID)})
			return
		}
	}
	old := g.Member(m.ID)
	switch {
	case isNew || old == nil:
		c.Park(g, r, m, req)
		c.Prepare(g, "join", fmt.Sprintf("%s joined%s", group.MemberText(m), group.ReasonText(req.Reason)))
	case g.Rebalance != nil:
		c.Park(g, r, m, req)
	case !sameProtocols(old, m):
		c.Park(g, r, m, req)
		c.Prepare(g, "rejoin", fmt.Sprintf("%s changed its subscription%s", group.MemberText(m), group.ReasonText(req.Reason)))
	case m.ID == g.Current().Leader && g.Current().State != state.GroupCompleting:
		c.Park(g, r, m, req)
		c.Prepare(g, "rejoin",
			fmt.Sprintf("%s requested a rebalance as group leader%s", group.MemberText(m), group.ReasonText(req.Reason)))
	default: // the member probably missed its response
		c.KeepAlive(g, m.ID)
		c.Do(core.Action{Request: r.ID, Answer: Joined(g.Current(), m.ID, req.Version)})
	}
}

// joinError validates a JoinGroup, and returns its error or nil. It sends no response. It may record the
// rejection in the group's history, and drop a pending member ID.
func (c *Protocol) joinError(g *group.Group, m *state.Member, req *kmsg.JoinGroupRequest) *kerr.Error {
	session := group.Milliseconds(m.SessionMs)
	holder := instanceHolder(g, m.Instance)
	claimsInstance := m.ID != "" && m.Instance != ""
	switch {
	case session < c.Config.MinSession || session > c.Config.MaxSession:
		return kerr.InvalidSessionTimeout
	case claimsInstance && holder == nil:
		return kerr.UnknownMemberID
	case claimsInstance && holder.ID != m.ID:
		return kerr.FencedInstanceID
	case m.ID != "" && g.Sessions[m.ID] == nil:
		return kerr.UnknownMemberID
	case req.ProtocolType == "" || len(m.Protocols) == 0:
		return kerr.InconsistentGroupProtocol
	case req.ProtocolType == "consumer" && c.Others.Refusal(g.Name) != "":
		c.ExplainRefusal(g.Name, group.ClientText(m.Client, m.Host), c.Others.Refusal(g.Name))
		return kerr.InconsistentGroupProtocol
	}
	if repeatsJoin(g, m, req) {
		return nil
	}
	return c.admissionError(g, m, holder, req.ProtocolType)
}

// instanceHolder returns the member that has a group instance ID or is joining with it, or nil.
func instanceHolder(g *group.Group, instance string) *state.Member {
	if m := g.Current().Instance(instance); m != nil {
		return m
	}
	if j := g.InstanceJoin(instance); j != nil {
		return j.Member
	}
	return nil
}

// admissionError checks that the group has room for m, and a protocol in common with it. holder is
// the member with m's instance ID, or nil. A new member for which there is no room loses the member
// ID that it was given.
func (c *Protocol) admissionError(g *group.Group, m, holder *state.Member, protocolType string) *kerr.Error {
	others := g.Everyone()
	for i, o := range others {
		isReplaced := o.ID == m.ID || (holder != nil && o.ID == holder.ID)
		if isReplaced {
			others = append(others[:i:i], others[i+1:]...)
			break
		}
	}
	known := g.Current().Member(m.ID) != nil || g.Joins[m.ID] != nil || holder != nil
	if why := c.NoRoom(g, m); why != "" {
		c.ExplainRefusal(g.Name, group.ClientText(m.Client, m.Host), why)
		if !known {
			delete(g.Sessions, m.ID)
		}
		return kerr.GroupMaxSizeReached
	}
	if len(others) == 0 {
		return nil
	}
	_, hasCommonProtocol := Vote(append(others, m))
	if !hasCommonProtocol || protocolType != g.ProtocolType() {
		return kerr.InconsistentGroupProtocol
	}
	if !known && len(others) >= c.Config.MaxSize {
		delete(g.Sessions, m.ID)
		return kerr.GroupMaxSizeReached
	}
	return nil
}

// repeatsJoin reports whether a member rejoins with the protocols that were accepted before, and with
// no more metadata. Comparing it with the others again would make a rebalance quadratic.
func repeatsJoin(g *group.Group, m *state.Member, req *kmsg.JoinGroupRequest) bool {
	old := g.Member(m.ID)
	// Told is the size of a member's client-supplied fields.
	if old == nil || g.Joins[m.ID] != nil || req.ProtocolType != g.ProtocolType() || m.Told() > old.Told() {
		return false
	}
	return slices.EqualFunc(old.Protocols, m.Protocols, func(a, b state.GroupProtocol) bool { return a.Name == b.Name })
}

// MemberOf builds a member from its JoinGroup request.
func MemberOf(k *core.KafkaRequest, req *kmsg.JoinGroupRequest) *state.Member {
	m := &state.Member{ID: req.MemberID, Client: k.ClientID, Host: k.Host, SessionMs: req.SessionTimeoutMillis,
		RebalanceMs: req.RebalanceTimeoutMillis}
	if req.Version < 1 || m.RebalanceMs < 0 {
		m.RebalanceMs = m.SessionMs
	}
	if req.InstanceID != nil {
		m.Instance = *req.InstanceID
	}
	// Brokers do not authorize the topics of a JoinGroup, so the coordinator must, if it comes to assign them.
	if storable := len(k.Principal) <= state.MaxText && utf8.ValidString(k.Principal); storable {
		m.Principal = k.Principal
	}
	for _, p := range req.Protocols {
		m.Protocols = append(m.Protocols, state.GroupProtocol{Name: p.Name, Metadata: p.Metadata})
	}
	return m
}

// Park holds a JoinGroup until the join phase ends. An earlier one from the same member gets a retriable
// error. The member's session cannot expire while it is parked.
func (c *Protocol) Park(g *group.Group, r core.Request, m *state.Member, req *kmsg.JoinGroupRequest) {
	if old := g.Joins[m.ID]; old != nil && old.Request.ID != r.ID {
		c.Fail(old.Request, kerr.RebalanceInProgress)
	}
	g.Arrivals++
	g.Joins[m.ID] = &group.Join{Request: r, Version: req.Version, Member: m, Order: g.Arrivals}
	g.Sessions[m.ID] = group.NewSession(group.Milliseconds(m.SessionMs), core.Never)
	if g.Rebalance != nil {
		g.Rebalance.WaitedFor, g.Rebalance.JoinedDuringDelay = m.ID, true
	}
}

// replaceStatic lets a restarted static member take its place: without a rebalance while nothing else changes (KIP-345).
func (c *Protocol) replaceStatic(g *group.Group, r core.Request, old, m *state.Member) {
	req := r.Kafka.Body.(*kmsg.JoinGroupRequest)
	d := g.Edit()
	m.Assignment = old.Assignment
	for i := range d.Row.Members {
		if d.Row.Members[i].ID == old.ID {
			d.Row.Members[i] = m
		}
	}
	led := d.Row.Leader == old.ID
	if led {
		d.Row.Leader = m.ID
	}
	c.drop(g, old.ID, kerr.FencedInstanceID)
	c.StartSession(g, m.ID, group.Milliseconds(m.SessionMs))
	chosen, _ := Vote(g.Everyone())
	d.Requests = append(d.Requests, r)
	// The member can inherit its assignment only in a stable group whose protocol stays the same.
	if g.Rebalance != nil || g.Row.State != state.GroupStable || chosen != d.Row.Protocol {
		c.Park(g, r, m, req)
		c.Prepare(g, "join", fmt.Sprintf("%s replaced %s%s", group.MemberText(m), old.ID, group.ReasonText(req.Reason)))
		return
	}
	resp := Joined(&d.Row, m.ID, req.Version)
	if led {
		// A leader that predates KIP-814 would compute a needless assignment, so it is made to
		// think that it is a follower.
		resp.SkipAssignment = req.Version >= 9
		if !resp.SkipAssignment {
			resp.LeaderID, resp.Members = old.ID, nil
		}
	}
	d.Answers = append(d.Answers, core.Action{Request: r.ID, Answer: resp})
}

// Joined builds a successful JoinGroup response. The leader's includes all members' metadata.
func Joined(row *state.Group, member string, version int16) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.Version = version
	resp.Generation, resp.ProtocolType, resp.Protocol = row.Generation, &row.ProtocolType, &row.Protocol
	resp.LeaderID, resp.MemberID = row.Leader, member
	if member != row.Leader {
		return resp
	}
	for _, m := range row.Members {
		out := kmsg.NewJoinGroupResponseMember()
		out.MemberID, out.ProtocolMetadata = m.ID, Metadata(m, row.Protocol)
		if m.Instance != "" {
			out.InstanceID = &m.Instance
		}
		resp.Members = append(resp.Members, out)
	}
	return resp
}

// drop fails a member's parked requests and ends its session.
func (c *Protocol) drop(g *group.Group, member string, e *kerr.Error) {
	if j := g.Joins[member]; j != nil {
		c.Fail(j.Request, e)
		delete(g.Joins, member)
	}
	if s, ok := g.Syncs[member]; ok {
		c.failSync(s, e)
		delete(g.Syncs, member)
	}
	delete(g.Sessions, member)
}

func (c *Protocol) failSync(s group.ParkedSync, e *kerr.Error) {
	c.Do(core.Action{Request: s.ID, Answer: group.Failure(&kmsg.SyncGroupRequest{Version: s.Version}, e, "")})
}

// Vote chooses the protocol that all members know and most prefer (ClassicGroup.selectProtocol); the first members decide a tie.
func Vote(members []*state.Member) (string, bool) {
	common := map[string]int{}
	for _, m := range members {
		seen := map[string]bool{}
		for _, p := range m.Protocols {
			if !seen[p.Name] {
				seen[p.Name] = true
				common[p.Name]++
			}
		}
	}
	var names []string // in the order of the first vote
	votes := map[string]int{}
	for _, m := range members {
		for _, p := range m.Protocols {
			if common[p.Name] < len(members) {
				continue
			}
			votes[p.Name]++
			if votes[p.Name] == 1 {
				names = append(names, p.Name)
			}
			break
		}
	}
	if len(names) == 0 {
		return "", false
	}
	return slices.MaxFunc(names, func(a, b string) int { return cmp.Compare(votes[a], votes[b]) }), true
}

// Metadata returns a member's metadata for a protocol, or nil.
func Metadata(m *state.Member, protocol string) []byte {
	for _, p := range m.Protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

func sameProtocols(a, b *state.Member) bool {
	return slices.EqualFunc(a.Protocols, b.Protocols, func(x, y state.GroupProtocol) bool {
		return x.Name == y.Name && string(x.Metadata) == string(y.Metadata)
	})
}
