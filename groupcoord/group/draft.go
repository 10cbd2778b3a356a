package group

import (
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscription"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Draft is an update to a group's metadata row that has not been proposed yet. Edit creates it, the
// coordinator hands it to PutRow at the end of the call, and it is then part of Group.Put until the result
// arrives.
type Draft struct {
	Row       state.Group        // Members is a copy; the members themselves are not written to
	Completes bool               // a new generation: joins are answered
	Assigns   bool               // an assignment: syncs are answered
	Record    *statepb.Rebalance // entry for the group's history, or nil
	Answers   []core.Action      // sent once the update is applied
	Requests  []core.Request     // handled again if the update is rejected
	Reset     *core.Request      // the ResetOffsets command that carries the update, or nil

	// Server-side assignment only.
	NewEpoch    *Reason         // non-nil if a new target assignment is needed
	Replies     []Reply         // built once that assignment is computed
	Changed     map[string]bool // IDs of changed members
	Gone        []string        // IDs of removed members; none of them is in Changed
	KindChanged bool            // the group converts to another protocol

	sizes map[*state.Member]int // see sizeOf
}

// Put is a proposed Draft.
type Put struct {
	Draft
	ID core.RequestID
	// Reap means that the proposal deletes the group instead.
	Reap bool
}

// Reason explains a new group epoch: Cause is a metrics label, and Text is for operators.
type Reason struct {
	Cause, Text string
	Routine     bool // see state.Rebalance.IsRoutine
}

// Reply is a heartbeat response deferred until the new epoch's assignment is computed.
type Reply struct {
	Request      core.Request
	Member       string
	Before       *state.ConsumerMember // state last sent to the member; nil if it is new
	Owned        state.PartitionSet    // partitions that the member reports owning
	ReportsOwned bool                  // the request included Owned
	Full         bool                  // include the assignment even if unchanged
}

// Edit returns the group's draft, creating it from the current row if necessary.
func (g *Group) Edit() *Draft {
	g.edits++
	if g.Draft == nil {
		g.Draft = &Draft{Row: state.Group{Name: g.Name}}
		if g.Row != nil {
			g.Draft.Row = *g.Row
			g.Draft.Row.Members = slices.Clone(g.Row.Members)
		}
	}
	return g.Draft
}

// DraftRevision returns a number that grows with each Edit, or 0 if g is nil or has no draft.
func (g *Group) DraftRevision() uint64 {
	if g == nil || g.Draft == nil {
		return 0
	}
	return g.edits
}

// PutMember adds a member to a consumer group, or changes it.
func (g *Group) PutMember(m *state.Member) {
	d := g.Edit()
	d.Touch(m.ID)
	for i := range d.Row.Members {
		if d.Row.Members[i].ID == m.ID {
			d.Row.Members[i] = m
			return
		}
	}
	d.Row.Members = append(d.Row.Members, m)
}

// DropMember removes a member in the draft, and lists it in Gone.
func (g *Group) DropMember(member string) {
	d := g.Edit()
	d.Remove(member)
	delete(d.Changed, member)
	d.Gone = append(d.Gone, member)
}

// NewEpoch requests a new group epoch. Only a draft's first reason is recorded.
func (g *Group) NewEpoch(cause, text string) { g.NewEpochFor(Reason{Cause: cause, Text: text}) }

// NewEpochFor is NewEpoch for a complete Reason.
func (g *Group) NewEpochFor(why Reason) {
	if d := g.Edit(); d.NewEpoch == nil {
		d.NewEpoch = new(why)
	}
}

// sizeOf returns m.Told, the size of the member's client-supplied fields. It is cached, because it visits
// every topic of m, and each join of a batch needs the size of all members. d may be nil.
func (d *Draft) sizeOf(m *state.Member) int {
	if d == nil {
		return m.Told()
	}
	if d.sizes == nil {
		d.sizes = map[*state.Member]int{}
	}
	if d.sizes[m] == 0 {
		d.sizes[m] = m.Told()
	}
	return d.sizes[m]
}

// Touch marks a member as changed: only those are proposed.
func (d *Draft) Touch(member string) {
	if d.Changed == nil {
		d.Changed = map[string]bool{}
	}
	d.Changed[member] = true
	d.Gone = slices.DeleteFunc(d.Gone, func(m string) bool { return m == member })
}

// Remove deletes a member. If it was the leader, the first remaining member takes over.
func (d *Draft) Remove(member string) {
	kept := d.Row.Members[:0]
	for _, m := range d.Row.Members {
		if m.ID != member {
			kept = append(kept, m)
		}
	}
	d.Row.Members = kept
	if d.Row.Leader == member {
		d.Row.Leader = ""
		if len(kept) > 0 {
			d.Row.Leader = kept[0].ID
		}
	}
}

// PutRow proposes a draft. The caller sets the group type in cmd, and cmd.Delta to send only changed members.
// The command carries the version of g.Row, so that Apply rejects it if the row has changed since.
func (c *Groups) PutRow(g *Group, d *Draft, cmd *statepb.PutGroup) {
	row := &d.Row
	cmd.Group = g.Name
	cmd.Generation = max(row.Generation, 1)
	cmd.State = statepb.GroupState(row.State)
	cmd.Protocol = row.Protocol
	cmd.Subscribed = row.Subscribed
	if c.KeepsHistory() {
		cmd.Rebalance = d.Record
	}
	if g.Row != nil {
		cmd.GroupVersion = g.Row.Version
	}
	if cmd.Delta {
		cmd.Gone = d.Gone
	}
	for _, m := range row.Members {
		if cmd.Delta && !d.Changed[m.ID] {
			continue
		}
		out := memberMessage(m, row.State)
		if cmd.Delta {
			leaveOutTopics(out, g.Row.Member(m.ID))
		}
		cmd.Members = append(cmd.Members, out)
	}
	g.Put = &Put{Draft: *d, ID: c.NewPut(g)}
	proposal := &statepb.Command{Body: &statepb.Command_PutGroup{PutGroup: cmd}}
	if d.Reset != nil {
		proposal = d.Reset.Command
		proposal.GetResetOffsets().Members = cmd
	}
	c.Do(core.Action{Request: g.Put.ID, Propose: proposal})
}

// leaveOutTopics omits an unchanged subscription, which is most of a member's size.
func leaveOutTopics(m *statepb.GroupMember, old *state.Member) {
	switch {
	case old == nil:
	case m.Consumer != nil && old.Consumer != nil && subscription.Same(m.Consumer.Topics, old.Consumer.Topics):
		m.Consumer.Topics, m.Consumer.SameTopics = nil, true
	case m.Share != nil && old.Share != nil && subscription.Same(m.Share.Topics, old.Share.Topics):
		m.Share.Topics, m.Share.SameTopics = nil, true
	}
}

func memberMessage(m *state.Member, s state.GroupState) *statepb.GroupMember {
	out := &statepb.GroupMember{Id: m.ID, Instance: m.Instance, Client: m.Client, Host: m.Host, SessionMs: m.SessionMs,
		RebalanceMs: m.RebalanceMs, Principal: m.Principal}
	if s == state.GroupStable || s == state.GroupPreparing { // in force until they join again
		out.Assignment = m.Assignment
	}
	out.Consumer, out.Streams, out.Share = consumerMessage(m.Consumer), streamsMessage(m.Streams), shareMessage(m.Share)
	for _, p := range m.Protocols {
		out.Protocols = append(out.Protocols, &statepb.GroupProtocol{Name: p.Name, Metadata: p.Metadata})
	}
	return out
}

func consumerMessage(m *state.ConsumerMember) *statepb.ConsumerMember {
	if m == nil {
		return nil
	}
	return &statepb.ConsumerMember{
		Epoch:    m.Epoch,
		Previous: m.Previous,
		State:    statepb.MemberState(m.State),
		Topics:   m.Topics,
		Regex:    m.Regex,
		Assignor: m.Assignor,
		Rack:     m.Rack,
		Assigned: partsMessage(m.Assigned),
		Revoking: partsMessage(m.Revoking),
		Target:   partsMessage(m.Target),
	}
}

func partsMessage(ps state.PartitionSet) (out []*statepb.TopicPartitions) {
	for _, tp := range ps {
		out = append(out, &statepb.TopicPartitions{TopicId: tp.TopicID[:], Partitions: tp.Partitions, Epochs: tp.Epochs})
	}
	return out
}

func streamsMessage(m *state.StreamsMember) *statepb.StreamsMember {
	if m == nil {
		return nil
	}
	return &statepb.StreamsMember{
		Epoch:         m.Epoch,
		Previous:      m.Previous,
		State:         statepb.MemberState(m.State),
		TopologyEpoch: m.TopologyEpoch,
		Process:       m.Process,
		Rack:          m.Rack,
		Host:          m.Host,
		Port:          uint32(m.Port),
		Tags:          PairsMessage(m.Tags),
		Assigned:      tasksMessage(m.Assigned),
		Revoking:      tasksMessage(m.Revoking),
		Target:        tasksMessage(m.Target),
	}
}

func shareMessage(m *state.ShareMember) *statepb.ShareMember {
	if m == nil {
		return nil
	}
	return &statepb.ShareMember{Topics: m.Topics, Rack: m.Rack, Assigned: partsMessage(m.Assigned)}
}

func tasksMessage(t state.Tasks) *statepb.StreamsTasks {
	list := func(s state.TaskSet) (out []*statepb.StreamsTask) {
		for _, t := range s {
			out = append(out, &statepb.StreamsTask{Subtopology: t.Subtopology, Partition: t.Partition, Since: t.Since})
		}
		return out
	}
	return &statepb.StreamsTasks{Active: list(t.Active), Standby: list(t.Standby)}
}

// PairsMessage converts key-value pairs to their protobuf form.
func PairsMessage(kvs []state.KV) (out []*statepb.ConfigEntry) {
	for _, kv := range kvs {
		out = append(out, &statepb.ConfigEntry{Name: kv.Name, Value: kv.Value})
	}
	return out
}

// NewPut allocates a proposal ID and registers it for g.
func (c *Groups) NewPut(g *Group) core.RequestID {
	id := c.NewID()
	c.Puts[id] = g
	return id
}
