// Package zookeeper coordinates groups of ZooKeeper-based consumers: those of Kafka 0.8.1 to 1.1,
// kafka-node, pykafka and wvanbergen/kafka. The package is deterministic: it does no I/O and reads
// no clock.
//
// Such consumers register below /consumers/<group>/ids, read the member list, compute their partitions
// and claim them by creating owner znodes. If they read different lists, their claims conflict. Members
// therefore read a published generation (state.Legacy) instead of the live tree. A generation is:
//
//	pending    the live tree differs from the published generation (changes.go)
//	published  each member gets one watch event (publish.go)
//	complete   every partition is claimed, or nobody will claim the rest (complete.go)
//
// Some requests are held (parked.go): a registration until its generation is published (joins.go), a
// claim until the partition is free (claims.go), and an offset read until the previous owner has
// committed (offsets.go). When a hold reaches its limit (limits.go), the client gets ZooKeeper's
// response. Requests of unknown client libraries are not held.
//
// A dialect is a client library, recognized by its registration's format. A mixed group also has
// Kafka-protocol members (Others). Its generations include placeholders: fake consumers whose
// partitions go to those members. "Shown" means published, "parked" means held, and a put is the
// coordinator's own proposal to the metadata log.
//
// A group of JVM consumers can instead be assigned by the coordinator (mode.go). Each member then reads
// its own view, which has only itself and its partitions (views.go, targets.go). Generations are
// published at once, and only the members whose partitions change get an event.
//
// All state here lasts for one Raft term. Nodes repeat their requests at a new coordinator.
//
// Groups is the entry point, and is not safe for concurrent use. It routes each event to a group and ends
// it with a turn, which re-evaluates that group. Each kind of hold is a gate (state.Gate) that can be
// disabled per group.
//
// A group's state belongs to owners. Only an owner's methods write its fields, each points only to
// owners above it in this list, and none refers back to Groups (owners_test.go):
//
//	schedule       the next turn, and the proposal in flight       schedule.go
//	membership     the live registrations and their topics         membership.go
//	generation     the published generation and its claims         complete.go
//	mode           who assigns, and with which assignor            mode.go
//	failures       the members that may have given up              failed.go
//	requests       the held requests                               parked.go
//	batch          the changes that await publication              changes.go
//	views          the members' progress toward their targets      views.go
//	newPartitions  the partitions that need a start offset         newpartitions.go
package zookeeper

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/sticky"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscribers"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Others represents the Kafka-protocol members of mixed groups. ZooKeeper-based consumers see
// placeholder members in their stead, and leave the placeholders' partitions unclaimed.
type Others interface {
	// Share reports whether a group has members of both kinds that share its partitions.
	Share(group string) bool
	// Placeholders returns the placeholder members for the next generation.
	Placeholders(group string) []*statepb.Placeholder
	// Assignors returns the consumers' possible assignors, for the next Legacy.Strategy.
	Assignors(group string) int32
	// GaveUp reports whether the Kafka-protocol members have revoked the partitions that the next
	// generation takes from them. until limits the wait for members that a group leader assigns.
	GaveUp(group string, until time.Duration) bool
	// FallsToPlaceholder reports whether the published generation assigns a partition to a
	// placeholder.
	FallsToPlaceholder(group, topic string, partition int32) bool
	// Refuse returns why a consumer is incompatible with the Kafka-protocol members, or "".
	Refuse(group, memberID string, reg state.Registration) string
}

// Groups tracks all groups with ZooKeeper-based consumers for one Raft term.
type Groups struct {
	*core.Turn
	// Readers counts a group's Kafka-protocol members by subscribed topic.
	//
	// Deprecated: the assignor sees each member, and needs no count.
	Readers func(group string) map[string]int
	// ReadersDigest returns a non-empty text that changes with the number of each topic's Kafka-protocol readers.
	ReadersDigest func(group string) string
	// Covering returns placeholders that get every partition that an interim generation omits, or nil.
	Covering func(group string) []*statepb.Placeholder
	Cost     Work

	term   *term
	groups map[string]*group
	// unsettled includes every group that has a timer, a parked request, a rebalance in progress or
	// Kafka-protocol members. Only a change of its own metadata or topics concerns any other group.
	unsettled map[string]*group

	level        uint32      // the feature level at which the groups' modes were chosen
	lastChanged  *state.View // the view of the previous call of Changed
	toReconsider []string    // the groups that Reconsider has yet to visit
}

// New returns empty Groups for a new term. Call Load next.
func New(t *core.Turn, cfg *core.Config, others Others) *Groups {
	c := &Groups{Turn: t, groups: map[string]*group{}, unsettled: map[string]*group{},
		Readers: func(string) map[string]int { return nil }, ReadersDigest: func(string) string { return "none" },
		Covering: func(string) []*statepb.Placeholder { return nil }}
	c.term = &term{Turn: t, cfg: cfg, others: others, assignor: sticky.AssignorOf(others), cost: &c.Cost,
		readersDigest: func(group string) string { return c.ReadersDigest(group) },
		covering:      func(group string) []*statepb.Placeholder { return c.Covering(group) },
		parser:        parser{cost: &c.Cost}, inFlight: newInFlight(), filters: filters{reserved: map[string]bool{}}, byTopic: subscribers.New()}
	return c
}

// Load finds the groups at the start of the term.
func (c *Groups) Load() {
	c.level, c.lastChanged = c.View.Level(), c.View
	c.View.Fences(func(f *state.Fence) bool {
		if c.groups[f.Group] == nil {
			c.turn(c.group(f.Group))
		}
		return true
	})
	c.View.Groups(func(row *state.Group) bool {
		if _, ok := c.View.Legacy(row.Name); ok || c.View.HasConsumers(row.Name) {
			g := c.group(row.Name)
			g.failures.findUnregistered()
			g.refresh()
			g.starts.findUnpublished()
			c.turn(g)
		}
		return true
	})
}

func (c *Groups) group(name string) *group {
	g := c.groups[name]
	if g == nil {
		g = newGroup(c.term, name)
		c.groups[name] = g
		g.load()
	}
	c.unsettled[name] = g // until its next turn
	g.sched.setAtRest(false)
	return g
}

// Request handles a registration, a claim, an offset read or a request for the shared view. It returns
// false for other requests.
func (c *Groups) Request(r core.Request) bool {
	h := &parked{req: r, proposal: r.Command, session: id.SessionID(r.Command.GetOrigin().GetSession()), since: c.Now - r.Waited}
	h.order = c.term.inFlight.nextOrder()
	if parts := r.Command.GetMulti().GetParts(); len(parts) == 1 {
		// An operation of a multi is held like a standalone one, but the client's node proposes the
		// multi itself: a retry here could not determine whether it had been applied.
		h.proposal = &statepb.Command{Origin: r.Command.Origin, Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}}
		r.Command, h.req.Command = parts[0], parts[0]
	}
	path := ""
	switch b := r.Command.GetBody().(type) {
	case *statepb.Command_CreateZnode:
		path = b.CreateZnode.Path
	case *statepb.Command_SetZnode:
		path = b.SetZnode.Path
	case *statepb.Command_ClaimOwner:
		h.gate, h.group, h.topic = state.GateClaim, b.ClaimOwner.Group, b.ClaimOwner.Topic
		h.partition = b.ClaimOwner.Partition
		c.handle(h, (*requests).claim)
		return true
	case *statepb.Command_AwaitOffsets:
		h.gate, h.group = state.GateOffset, b.AwaitOffsets.Group
		c.handle(h, (*requests).awaitOffsets)
		return true
	case *statepb.Command_ExplainSharedView:
		c.viewFailed(r, b.ExplainSharedView)
		return true
	default:
		return false
	}
	p := state.ParsePath(path)
	if p.Kind != state.PathMember {
		c.Do(core.Action{Request: r.ID, Reply: &statepb.Result{Code: statepb.Code_INVALID, Text: path + " is not a group member registration", Index: uint64(c.View.Index())}})
		return true
	}
	h.group, h.memberID, h.until = p.Group, p.Name, c.term.deadline(h, JoinBound)
	data := r.Command.GetCreateZnode().GetData()
	if set := r.Command.GetSetZnode(); set != nil {
		data = set.Data
	}
	h.reg = c.term.parser.parse(p.Name, data)
	c.handle(h, (*requests).join)
	return true
}

// handle passes a request to its group, and runs a turn if it was parked.
func (c *Groups) handle(h *parked, receive func(*requests, *parked) (isParked bool)) {
	g := c.group(h.group)
	g.refresh()
	isParked := receive(g.requests, h)
	if isParked {
		c.turn(g)
	}
}

// Settled handles the result of a proposal. It returns false if r is not known here.
func (c *Groups) Settled(r core.RequestID, res *statepb.Result) bool {
	if name, ok := c.term.inFlight.endPut(r); ok {
		g := c.groups[name] // a group is kept while it has a proposal in flight
		g.sched.putSettled(r, res, g.mode.coordinated)
		c.turn(g)
		return true
	}
	h, ok := c.term.inFlight.proposing[r]
	if !ok {
		return false
	}
	c.term.inFlight.endProposal(h)
	g := c.group(h.group)
	if h.gate == state.GateClaim {
		g.requests.claimSettled(h, res, g.views.checkConformance)
	} else {
		g.requests.joinSettled(h, res)
	}
	c.turn(g)
	return true
}

// Changed handles applied metadata changes.
func (c *Groups) Changed(changes []state.Change) {
	reconsider := c.level != c.View.Level()
	c.level = c.View.Level()
	before := c.lastChanged
	c.lastChanged = c.View
	touched, expired := map[string]bool{}, map[id.SessionID]bool{}
	for i := range changes {
		if changes[i].Expired {
			expired[changes[i].Session] = true
		}
	}
	for i := range changes {
		ch := &changes[i]
		switch ch.Kind {
		case state.ZnodeCreated, state.ZnodeDeleted, state.ZnodeData:
			if !strings.HasPrefix(ch.Path, "/consumers/") {
				continue
			}
			p := state.ParsePath(ch.Path)
			switch p.Kind {
			case state.PathMember:
				g := c.group(p.Group)
				g.live.invalidate()
				g.requests.markMemberDue(p.Name, ch.Session)
				for _, other := range c.groupsSharingSession(ch.Path) {
					other.live.invalidate()
					touched[other.name] = true
				}
				if ch.Kind == state.ZnodeDeleted {
					g.memberLeft(p.Name, ch.Session, expired[ch.Session])
				}
				touched[p.Group] = true
			case state.PathOwner:
				c.group(p.Group).ownerChanged(p, ch.Kind)
				touched[p.Group] = true
			}
		case state.OffsetDecided:
			if g := c.groups[ch.Group]; g != nil {
				g.requests.markPartitionDue(ch.Topic, ch.Partition)
				touched[ch.Group] = true
			}
		case state.GroupChanged, state.GenerationShown:
			if g := c.groups[ch.Group]; g != nil || ch.Kind == state.GenerationShown {
				touched[ch.Group] = true
				c.group(ch.Group).sched.recheckAll()
			}
		case state.TopicCreated, state.TopicDeleted, state.TopicGrown:
			for name, g := range c.concernedBy(ch.Topic) {
				g.live.invalidate()
				g.sched.recheckAll()
				g.starts.topicChanged(ch.Topic)
				if ch.Kind == state.TopicDeleted {
					g.starts.rememberCommitters(before)
				}
				touched[name] = true
			}
		case state.ConfigCreated, state.ConfigData, state.ConfigDeleted:
			reconsider = reconsider || ch.Type == "brokers" && ch.Name == state.AllBrokers
			if ch.Type == state.GroupConfigs {
				touched[ch.Name] = true
				g := c.group(ch.Name)
				g.live.invalidate()
				g.sched.recheckAll()
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(touched)) {
		c.turn(c.group(name))
	}
	if reconsider {
		c.Reconsider()
	}
}

// concernedBy returns the groups that a topic's creation, growth or deletion may affect.
func (c *Groups) concernedBy(topic string) map[string]*group {
	concerned := map[string]*group{}
	for name, g := range c.unsettled {
		if !g.sched.atRest {
			concerned[name] = g
		}
	}
	for name := range c.term.byTopic.Of(topic) {
		if g := c.groups[name]; g != nil && g.live.mayRead(topic) {
			concerned[name] = g
		}
	}
	return concerned
}

// ConcernedBy returns the names of the groups that a change of a topic may affect, in no order.
func (c *Groups) ConcernedBy(topic string) []string {
	return slices.Collect(maps.Keys(c.concernedBy(topic)))
}

// Cancel drops a request whose client is gone, without undoing its writes. It returns false if r is
// not known here.
func (c *Groups) Cancel(r core.RequestID) bool {
	if h, ok := c.term.inFlight.proposing[r]; ok {
		c.term.inFlight.endProposal(h)
		if g := c.groups[h.group]; g != nil && h.gate == state.GateClaim {
			g.requests.markPartitionDue(state.OwnersTopic(h.topic), h.partition)
			c.turn(g)
		}
		return true
	}
	for _, g := range c.unsettled {
		if g.requests.cancel(r) {
			c.turn(g)
			return true
		}
	}
	return false
}

// Expire runs a turn for each group whose deadline has passed.
func (c *Groups) Expire() {
	c.reconsiderSome()
	for _, name := range slices.Sorted(maps.Keys(c.unsettled)) {
		g := c.groups[name]
		if g.sched.next <= c.Now {
			c.turn(g)
		} else {
			c.At(g.sched.next)
		}
	}
}

// turn advances a group as far as possible and schedules its next turn. It drops the in-memory
// state of an idle, empty group.
func (c *Groups) turn(g *group) {
	g.advance()
	idle := g.isIdle()
	isVacant := g.gen.row == nil || len(g.gen.row.Members)+len(g.gen.row.Reserved) == 0 && !g.gen.holdsAssignor()
	if idle && len(g.live.want.members) == 0 && isVacant && !c.term.inFlight.isProposing(g.name) && !c.term.filters.reserved[g.name] {
		delete(c.groups, g.name)
		c.term.byTopic.Remove(g.name)
	}
	claiming := g.gen.row.Generation() > 0 && !g.gen.row.Complete && !g.gen.row.Withdrawn
	g.sched.setAtRest(idle && g.sched.next == core.Never && !claiming)
	settled := g.sched.atRest && !g.waitsForOthers()
	if current := c.groups[g.name]; current == nil || current == g && settled {
		delete(c.unsettled, g.name)
	} else {
		c.unsettled[g.name] = current
	}
}

// State returns the group's state as DescribeGroups names it.
func (c *Groups) State(name string) string {
	g := c.groups[name]
	switch {
	case g == nil, !g.showsGenerations(): // rebalances are not observable without generations
	case g.mode.coordinated && !g.views.converged:
		return "CompletingRebalance"
	case g.batch.since != core.Never && (g.gen.row == nil || g.gen.row.Complete):
		return "PreparingRebalance" // a generation is about to be published
	case g.gen.row != nil && g.gen.row.Number > 0 && !g.gen.row.Complete && !g.gen.row.Withdrawn:
		return "CompletingRebalance" // it is being claimed
	}
	return "Stable"
}

// Rebalance requests a new generation, and records cause and text in its history entry.
func (c *Groups) Rebalance(group, cause, text string) {
	g := c.group(group)
	g.live.invalidate()
	g.batch.addReason(cause, text)
	c.turn(g)
}

// Coordinates reports whether a group's consumers have member views and keep them, or are about to
// get them.
func (c *Groups) Coordinates(group string) bool {
	if g := c.groups[group]; g != nil {
		return g.mode.coordinated
	}
	row, _ := c.View.Legacy(group)
	return row.HasViews()
}

// FollowsKafka reports whether a group's assignor is that of its Kafka-protocol members.
func (c *Groups) FollowsKafka(group string) bool {
	return c.groups[group] != nil && c.groups[group].mode.followsKafka
}

// viewFailed handles a node's report that a member fails in its own view, or in the shared view as well.
func (c *Groups) viewFailed(r core.Request, report *statepb.ExplainSharedView) {
	c.Do(core.Action{Request: r.ID, Reply: &statepb.Result{Index: uint64(c.View.Index())}})
	g := c.groups[report.Group]
	switch {
	case g == nil:
		return
	case report.WithdrawnBy != "":
		g.mode.withdrawFallback(report.WithdrawnBy)
	case g.mode.coordinated, g.gen.isInterim():
		g.mode.fallBack(report.Nonconforming)
	}
	c.turn(g)
}

// groupsSharingSession returns the groups with views in which a new registration's session has a member.
func (c *Groups) groupsSharingSession(path string) (groups []*group) {
	if z, ok := c.View.Znode(path); ok {
		c.View.GroupsOf(z.Stat.Session(), func(name string) bool {
			if g := c.groups[name]; g != nil && g.mode.coordinated {
				groups = append(groups, g)
			}
			return true
		})
	}
	return groups
}

// Reconsider chooses every group's mode and targets again, after a change of cluster settings or ACLs.
func (c *Groups) Reconsider() {
	c.toReconsider = slices.Sorted(maps.Keys(c.groups))
	c.reconsiderSome()
}

// maxReconsidered limits the groups of one step, so that requests are served between the steps.
const maxReconsidered = 100

func (c *Groups) reconsiderSome() {
	step := c.toReconsider[:min(len(c.toReconsider), maxReconsidered)]
	if c.toReconsider = c.toReconsider[len(step):]; len(c.toReconsider) > 0 {
		c.At(c.Now)
	}
	for _, name := range step {
		g := c.groups[name]
		if g == nil {
			continue
		}
		if setting, _ := c.View.LegacyAssignment(name); g.mode.coordinated || g.live.want.hides != nil || setting != state.AssignByClient {
			g.live.invalidate()
			c.turn(g)
		}
	}
}
