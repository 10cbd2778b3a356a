package classic

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Check validates a request's member ID and instance ID (ClassicGroup.validateMember).
func Check(row *state.Group, member string, instance *string) *kerr.Error {
	if instance != nil && *instance != "" {
		switch in := row.Instance(*instance); {
		case in == nil:
			return kerr.UnknownMemberID
		case in.ID != member:
			return kerr.FencedInstanceID
		}
	}
	if row.Member(member) == nil {
		return kerr.UnknownMemberID
	}
	return nil
}

// Find is Check for a group's current row, and returns the member. It takes constant time if it succeeds.
func Find(g *group.Group, member string, instance *string) (*state.Member, *kerr.Error) {
	if m := g.Member(member); m != nil && (instance == nil || *instance == "" || *instance == m.Instance) {
		return m, nil
	}
	return nil, Check(g.Current(), member, instance)
}

// Sync is GroupMetadataManager.classicGroupSync.
func (c *Protocol) Sync(g *group.Group, r core.Request, req *kmsg.SyncGroupRequest) {
	row := g.Current()
	_, e := Find(g, req.MemberID, req.InstanceID)
	other := func(asked *string, is string) bool { return asked != nil && *asked != is }
	switch {
	case e != nil:
	case req.Generation != row.Generation:
		e = kerr.IllegalGeneration
	case other(req.ProtocolType, row.ProtocolType) || other(req.Protocol, row.Protocol):
		e = kerr.InconsistentGroupProtocol
	case g.Rebalance != nil:
		e = kerr.RebalanceInProgress
	}
	if e != nil {
		c.Fail(r, e)
		return
	}
	c.KeepAlive(g, req.MemberID)
	if s := g.Sessions[req.MemberID]; s != nil {
		s.SyncDue = false
	}
	if row.State == state.GroupStable {
		c.Do(core.Action{Request: r.ID, Answer: synced(row, req.MemberID, req.Version)})
		return
	}
	if why := c.assignmentSpaceError(row, req); why != "" {
		c.ExplainRefusal(g.Name, group.ClientText(r.Kafka.ClientID, r.Kafka.Host), why)
		c.Fail(r, kerr.GroupMaxSizeReached)
		return
	}
	if old, ok := g.Syncs[req.MemberID]; ok && old.ID != r.ID {
		c.failSync(old, kerr.RebalanceInProgress)
	}
	g.Syncs[req.MemberID] = group.ParkedSync{ID: r.ID, Version: req.Version}
	g.Sessions[req.MemberID].Ends = core.Never // old clients are silent while they wait
	if req.MemberID == row.Leader {
		d := g.Edit()
		d.Assigns = true
		d.Requests = append(d.Requests, r)
		assign(d, req)
	}
}

// assignmentAllowance is the number of bytes per member by which assignments may exceed the member
// metadata even when the metadata store is full, so that existing groups keep working.
const assignmentAllowance = 4 << 10

// assignmentSpaceError returns why the leader's assignments cannot be stored, or "".
func (c *Protocol) assignmentSpaceError(row *state.Group, req *kmsg.SyncGroupRequest) string {
	if req.MemberID != row.Leader {
		return ""
	}
	// beyond is how far the assignments exceed the members' metadata (Told) and their allowance.
	beyond := 0
	for _, a := range req.GroupAssignment {
		beyond += len(a.MemberAssignment)
	}
	for _, m := range row.Members {
		beyond -= m.Told() + assignmentAllowance
	}
	if beyond <= 0 {
		return ""
	}
	return c.View.FullForGroup(row.Name, 0, c.Config.MaxMetadata)
}

// assign stores the leader's assignments and makes the group stable. Omitted members get none.
func assign(d *group.Draft, req *kmsg.SyncGroupRequest) {
	of := map[string][]byte{}
	for _, a := range req.GroupAssignment {
		of[a.MemberID] = a.MemberAssignment
	}
	for i, m := range d.Row.Members {
		n := *m
		n.Assignment = of[m.ID]
		d.Row.Members[i] = &n
	}
	d.Row.State = state.GroupStable
}

func synced(row *state.Group, member string, version int16) *kmsg.SyncGroupResponse {
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.Version = version
	resp.ProtocolType, resp.Protocol = &row.ProtocolType, &row.Protocol
	resp.MemberAssignment = []byte{}
	if m := row.Member(member); m != nil && m.Assignment != nil {
		resp.MemberAssignment = m.Assignment
	}
	return resp
}

// AnswerSyncs responds to parked SyncGroups once the assignment is applied.
func (c *Protocol) AnswerSyncs(g *group.Group) {
	if g.Rebalance != nil || g.Row == nil || g.Row.State != state.GroupStable {
		return
	}
	for _, id := range slices.Sorted(maps.Keys(g.Syncs)) {
		c.Do(core.Action{Request: g.Syncs[id].ID, Answer: synced(g.Row, id, g.Syncs[id].Version)})
		c.Revive(g, id)
		delete(g.Syncs, id)
	}
}

func (c *Protocol) failSyncs(g *group.Group, e *kerr.Error) {
	for _, id := range slices.Sorted(maps.Keys(g.Syncs)) {
		c.failSync(g.Syncs[id], e)
		delete(g.Syncs, id)
		c.Revive(g, id)
	}
}

// Heartbeat is GroupMetadataManager.classicGroupHeartbeat.
func (c *Protocol) Heartbeat(g *group.Group, req *kmsg.HeartbeatRequest) *kerr.Error {
	_, e := Find(g, req.MemberID, req.InstanceID)
	switch {
	case e != nil:
		return e
	case req.Generation != g.Row.Generation:
		return kerr.IllegalGeneration
	}
	c.KeepAlive(g, req.MemberID)
	if g.Rebalance != nil {
		return kerr.RebalanceInProgress
	}
	return nil
}
