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
// Groups is the entry point, and is not safe for concurrent use. Each event ends in a turn, which
// re-evaluates one group. Each kind of hold is a gate (state.Gate) that can be disabled per group.
package zookeeper

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscribers"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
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
	cfg    *core.Config
	others Others
	// Readers counts a group's Kafka-protocol members by subscribed topic. By default there are none.
	Readers func(group string) map[string]int
	// ReadersDigest returns a non-empty text that changes when the result of Readers does.
	ReadersDigest func(group string) string

	groups    map[string]*group
	proposing map[core.RequestID]*parked // requests whose command is being proposed
	taken     map[takenKey]int           // number of claims being proposed per partition
	waiting   map[id.SessionID]*parked   // the parked request of each session; at most one
	puts      map[core.RequestID]*group  // the coordinator's own proposals in flight
	order     int
	level     uint32 // the feature level at which the groups' modes were chosen
	filters   filters
	Cost      Work

	// unsettled includes every group that has a timer, a parked request, a rebalance in progress or
	// Kafka-protocol members. Only a change of its own metadata or topics concerns any other group.
	unsettled map[string]*group
	byTopic   *subscribers.Index // as of group.want

	lastData   string // the registration that was parsed last
	lastParsed parsed

	lastChanged *state.View // the view of the previous call of Changed

	toReconsider []string // the groups that Reconsider has yet to visit
}

// New returns empty Groups for a new term. Call Load next.
func New(t *core.Turn, cfg *core.Config, others Others) *Groups {
	return &Groups{Turn: t, cfg: cfg, others: others, groups: map[string]*group{}, proposing: map[core.RequestID]*parked{}, taken: map[takenKey]int{}, waiting: map[id.SessionID]*parked{},
		unsettled: map[string]*group{}, byTopic: subscribers.New(), ReadersDigest: func(string) string { return "none" },
		puts: map[core.RequestID]*group{}, Readers: func(string) map[string]int { return nil }, filters: filters{reserved: map[string]bool{}}}
}

// group is the in-memory state of one group.
type group struct {
	atRest bool // its last turn left no timer, parked request or rebalance

	name string
	row  *state.Legacy // published generation; nil if none

	all       bool           // the next turn rechecks all parked requests, due or not
	next      time.Duration  // when the next turn is due
	putting   core.RequestID // proposal in flight; 0: none
	retryAt   time.Duration  // end of the back-off after a failed proposal
	publishAt time.Duration  // last publication in this term, or core.Never
	loneJoins int            // consecutive generations whose batching window caught only one join

	changes
	generation
	requests
	mode
	views
	failed   map[id.SessionID]*failedMember
	backoffs map[id.SessionID]*backoff // of registered members that were refused a claim

	staleClaims []staleClaim
	committers  map[string]bool // by member ID; see rememberCommitters
}

// changes tracks what has changed since the last publication.
type changes struct {
	stale    bool // want must be recomputed
	want     wanted
	regs     map[string]parsed // registrations by member ID when want was computed
	fresh    map[string]parsed // registrations parsed since then
	families map[string]int    // count of valid registrations per client library family
	since    time.Duration     // time of the first change, or core.Never
	last     time.Duration     // time of the latest change other than a session expiry
	why      []reason
	reported int           // how many of why the last proposed generation covers
	deaths   bool          // the changes include a session expiry
	died     time.Duration // time of the latest expiry
	expired  string        // the member that last lost its registration while it may still be fetching
	grown    []string      // topics that changed since the last turn
	urgent   bool          // publish without batching

	reconnecting []id.SessionID // former sessions of kafka-node members; see mayBeReconnecting
}

// generation tracks the claims of the published generation.
type generation struct {
	number           int32
	began            time.Duration       // when it was published, or seen first in this term
	published        map[string]parsed   // its registrations by member ID
	digest           string              // comparable with wanted.digest
	read             map[string]bool     // topics that non-placeholder members subscribe to
	missing          predict.Set         // unclaimed partitions
	claimedBy        string              // who claimed last
	claimedAt        time.Duration       // time of the last claim; initially began
	overlaps         bool                // the previous generation was incomplete, so some claims may still follow that one
	disputed         bool                // two members claimed the same partition from it
	mayBeOutdated    bool                // a member was still rebalancing when it was published
	lostClaims       map[strayClaim]bool // see noteDispute
	granted          int                 // number of claims granted in this term
	mayStayUnclaimed bool                // a member expired, left, re-registered or has an unsupported pattern
}

// requests holds a group's parked requests, each list in arrival order.
type requests struct {
	joins              []*parked
	claims             []*parked
	reads              []*parked
	incompatible       []*parked     // registrations that have a rejectionReason
	pendingJoins       []pendingJoin // admitted in a multi, which the client's node proposes
	filterPendingUntil time.Duration // a wildcard registration may be in flight until then
	used               map[state.Gate]gateUse
	handoverEnds       time.Duration // see limitHandover; 0: no request has waited in this generation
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
			c.findUnregistered(g)
			c.turn(g)
		}
		return true
	})
}

func (c *Groups) group(name string) *group {
	g := c.groups[name]
	if g == nil {
		g = &group{name: name, next: core.Never, publishAt: core.Never,
			changes:  changes{stale: true, since: core.Never, regs: map[string]parsed{}, fresh: map[string]parsed{}},
			requests: requests{used: map[state.Gate]gateUse{}},
			backoffs: map[id.SessionID]*backoff{},
			failed:   map[id.SessionID]*failedMember{}}
		c.groups[name] = g
		row, _ := c.View.Legacy(name)
		g.views = views{assignors: predict.AssignorsOf(row), progress: map[string]*progress{}}
		if row != nil {
			g.coordinated, g.nonconforming, g.nonconformity = row.Coordinated, row.Nonconforming, nonconformityOf(row)
		}
		c.beginGeneration(g, row)
	}
	c.unsettled[name], g.atRest = g, false // until its next turn
	return g
}

// Request handles a registration, a claim, an offset read or a request for the shared view. It returns
// false for other requests.
func (c *Groups) Request(r core.Request) bool {
	h := &parked{req: r, proposal: r.Command, session: id.SessionID(r.Command.GetOrigin().GetSession()), since: c.Now - r.Waited}
	c.order++
	h.order = c.order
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
		c.claim(c.group(h.group), h)
		return true
	case *statepb.Command_AwaitOffsets:
		h.gate, h.group = state.GateOffset, b.AwaitOffsets.Group
		c.awaitOffsets(c.group(h.group), h)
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
	h.group, h.memberID, h.until = p.Group, p.Name, c.deadline(h, JoinBound)
	data := r.Command.GetCreateZnode().GetData()
	if set := r.Command.GetSetZnode(); set != nil {
		data = set.Data
	}
	h.reg = c.parse(p.Name, data)
	c.join(c.group(p.Group), h)
	return true
}

// tooLargePause is the back-off after a command that was too large for the log. It cannot succeed
// until an operator raises the feature level.
const tooLargePause = 10 * time.Second

// Settled handles the result of a proposal. It returns false if r is not known here.
func (c *Groups) Settled(r core.RequestID, res *statepb.Result) bool {
	if g, ok := c.puts[r]; ok {
		delete(c.puts, r)
		if g.putting == r {
			g.putting = 0
		}
		switch res.Code {
		case statepb.Code_STALE_TERM: // outcome unknown: decide again from the metadata
			g.retryAt = c.Now + core.RetryAfter
		case statepb.Code_STALE:
			if g.coordinated {
				g.retryAt = c.Now + staleViewPause
			}
		case statepb.Code_TOO_LARGE:
			g.retryAt = c.Now + tooLargePause
			c.Do(core.Action{Note: core.NewNote("update of ZooKeeper-based group rejected; will retry", "group", g.name, "reason", res.Text)})
		}
		c.turn(g)
		return true
	}
	h, ok := c.proposing[r]
	if !ok {
		return false
	}
	c.endProposal(h)
	g := c.group(h.group)
	if h.gate == state.GateClaim {
		c.claimSettled(g, h, res)
	} else {
		c.joinSettled(g, h, res)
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
				g.stale = true
				g.markMemberDue(p.Name, ch.Session)
				for _, other := range c.groupsSharingSession(ch.Path) {
					other.stale, touched[other.name] = true, true
				}
				if ch.Kind == state.ZnodeDeleted {
					delete(g.backoffs, ch.Session)
					c.memberLeft(g, p.Name, ch.Session, expired[ch.Session])
				}
				touched[p.Group] = true
			case state.PathOwner:
				c.ownerChanged(c.group(p.Group), p, ch.Kind)
				touched[p.Group] = true
			}
		case state.OffsetDecided:
			if g := c.groups[ch.Group]; g != nil {
				g.markPartitionDue(ch.Topic, ch.Partition)
				touched[ch.Group] = true
			}
		case state.GroupChanged, state.GenerationShown:
			if g := c.groups[ch.Group]; g != nil || ch.Kind == state.GenerationShown {
				touched[ch.Group] = true
				c.group(ch.Group).all = true
			}
		case state.TopicCreated, state.TopicDeleted, state.TopicGrown:
			for name, g := range c.concernedBy(ch.Topic) {
				g.stale, g.all, g.grown = true, true, append(g.grown, ch.Topic)
				if ch.Kind == state.TopicDeleted {
					g.rememberCommitters(before)
				}
				touched[name] = true
			}
		case state.ConfigCreated, state.ConfigData, state.ConfigDeleted:
			reconsider = reconsider || ch.Type == "brokers" && ch.Name == state.AllBrokers
			if ch.Type == state.GroupConfigs {
				touched[ch.Name] = true
				g := c.group(ch.Name)
				g.stale, g.all = true, true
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
		if !g.atRest {
			concerned[name] = g
		}
	}
	for name := range c.byTopic.Of(topic) {
		if g := c.groups[name]; g != nil && g.mayRead(topic) {
			concerned[name] = g
		}
	}
	return concerned
}

// mayRead reports whether a member names a topic, or has a filter that does not exclude it.
func (g *group) mayRead(topic string) bool {
	if _, wanted := slices.BinarySearch(g.want.topics, topic); wanted {
		return true
	}
	for _, p := range g.regs {
		if p.ok && p.reg.Pattern != "static" && selects(p.reg)(topic) {
			return true
		}
	}
	return false
}

// ConcernedBy returns the names of the groups that a change of a topic may affect, in no order.
func (c *Groups) ConcernedBy(topic string) []string {
	return slices.Collect(maps.Keys(c.concernedBy(topic)))
}

// Cancel drops a request whose client is gone, without undoing its writes. It returns false if r is
// not known here.
func (c *Groups) Cancel(r core.RequestID) bool {
	if h, ok := c.proposing[r]; ok {
		c.endProposal(h)
		if g := c.groups[h.group]; g != nil && h.gate == state.GateClaim {
			g.markPartitionDue(state.OwnersTopic(h.topic), h.partition)
			c.turn(g)
		}
		return true
	}
	for _, g := range c.unsettled {
		for _, list := range []*[]*parked{&g.joins, &g.claims, &g.reads, &g.incompatible} {
			i := slices.IndexFunc(*list, func(h *parked) bool { return h.req.ID == r })
			if i < 0 {
				continue
			}
			h := (*list)[i]
			*list = slices.Delete(*list, i, i+1)
			c.stopWaiting(h)
			c.recordHold(g, h)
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
		if g.next <= c.Now {
			c.turn(g)
		} else {
			c.At(g.next)
		}
	}
}

// turn advances a group as far as possible and schedules its next turn. It drops the in-memory
// state of an idle, empty group.
func (c *Groups) turn(g *group) {
	g.next = core.Never
	c.refresh(g)
	c.turnLeftovers(g)
	c.turnNewPartitions(g)
	if !g.coordinated {
		c.turnCompletion(g)
		c.turnPublish(g)
		c.turnSharedReason(g)
	}
	if g.coordinated { // turnPublish may have chosen the mode again
		c.turnViews(g)
	}
	g.all = g.all || c.waitsForOthers(g) // not for turnViews, which would reconcile all members at each claim
	c.turnJoins(g)
	c.turnClaims(g)
	c.turnReads(g)
	c.turnPendingJoins(g)
	c.turnIncompatible(g)
	c.turnFailed(g)
	c.turnFilterSpace(g)
	if g.all = false; g.stale { // a refused claim may change the mode
		g.wake(c.Now)
	}
	if g.next <= c.Now { // blocked on a proposal or on Kafka-protocol members
		g.next = c.Now + core.RetryAfter
	}
	if g.next != core.Never {
		c.At(g.next)
	}
	idle := len(g.joins)+len(g.claims)+len(g.reads)+len(g.incompatible)+len(g.pendingJoins)+len(g.failed) == 0 && g.putting == 0 && g.retryAt <= c.Now && g.since == core.Never
	if idle && len(g.want.members) == 0 && (g.row == nil || len(g.row.Members)+len(g.row.Reserved) == 0) && !c.isProposing(g.name) && !c.filters.reserved[g.name] {
		delete(c.groups, g.name)
		c.byTopic.Remove(g.name)
	}
	claiming := g.row.Generation() > 0 && !g.row.Complete && !g.row.Withdrawn
	g.atRest = idle && g.next == core.Never && !claiming
	settled := g.atRest && !c.waitsForOthers(g)
	if current := c.groups[g.name]; current == nil || current == g && settled {
		delete(c.unsettled, g.name)
	} else {
		c.unsettled[g.name] = current
	}
}

// waitsForOthers reports whether requests may wait for Kafka-protocol members, whose progress
// changes none of the group's znodes.
func (c *Groups) waitsForOthers(g *group) bool {
	head, ok := c.View.Group(g.name)
	return ok && len(head.Members) > 0 || c.others.Share(g.name)
}

// wake schedules the group's next turn no later than at.
func (g *group) wake(at time.Duration) { g.next = min(g.next, at) }

// mayPut reports whether the group has no proposal in flight and is not backing off after a failed one.
func (c *Groups) mayPut(g *group) bool {
	if g.retryAt > c.Now {
		g.wake(g.retryAt)
	}
	return g.putting == 0 && g.retryAt <= c.Now
}

// put proposes a command that changes a group: one at a time.
func (c *Groups) put(g *group, cmd *statepb.Command) {
	g.putting = c.Propose(cmd)
	c.puts[g.putting] = g
}

// describeMember formats a member's ID, client library and host.
func (c *Groups) describeMember(memberID string, reg state.Registration, session int64) string {
	s, ok := c.View.Session(id.SessionID(session))
	if !ok || s.Host == "" {
		return fmt.Sprintf("%s (%s)", state.Clip(memberID), reg.Dialect)
	}
	return fmt.Sprintf("%s (%s at %s)", state.Clip(memberID), reg.Dialect, s.Host)
}

// State returns the group's state as DescribeGroups names it.
func (c *Groups) State(name string) string {
	g := c.groups[name]
	switch {
	case g == nil, !c.showsGenerations(g): // rebalances are not observable without generations
	case g.coordinated && !g.converged:
		return "CompletingRebalance"
	case g.since != core.Never && (g.row == nil || g.row.Complete):
		return "PreparingRebalance" // a generation is about to be published
	case g.row != nil && g.row.Number > 0 && !g.row.Complete && !g.row.Withdrawn:
		return "CompletingRebalance" // it is being claimed
	}
	return "Stable"
}
