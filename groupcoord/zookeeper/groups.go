// Package zookeeper coordinates groups of ZooKeeper-based consumers: those of Kafka 0.8.1 to 1.1,
// kafka-node, pykafka and wvanbergen/kafka. PURE.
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
// All state here lasts for one Raft term. Nodes repeat their requests at a new coordinator.
package zookeeper

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Others is what a group's members by Kafka's protocols mean for its consumers by ZooKeeper. These are shown placeholders that stand for the
// others, and leave what falls to them.
type Others interface {
	// Share reports whether a group has members of both kinds that share its partitions.
	Share(group string) bool
	// Placeholders are the members that stand for the others in the next generation.
	Placeholders(group string) []*statepb.Placeholder
	// Assignors are those that the consumers may use: Legacy.Strategy of the next generation.
	Assignors(group string) int32
	// GaveUp reports whether the others have given up what the next generation gives to consumers. Those whose leader assigns are waited for until a
	// moment.
	GaveUp(group string, until time.Duration) bool
	// FallsToPlaceholder reports whether a partition falls to a placeholder in the published generation.
	FallsToPlaceholder(group, topic string, partition int32) bool
	// Refuse tells why a consumer cannot be in a group beside its other members; "": it can.
	Refuse(group, memberID string, reg state.Registration) string
}

// Groups are all groups with consumers by ZooKeeper in this term.
type Groups struct {
	*core.Turn
	cfg    *core.Config
	others Others

	groups    map[string]*group
	proposing map[core.RequestID]*parked // requests whose command is being proposed
	taken     map[takenKey]int           // partitions with a claim among asked
	waiting   map[id.SessionID]*parked   // what a session waits for: it has one request in flight
	puts      map[core.RequestID]*group  // proposals of our own
	order     int
	filters   filters
	Cost      Work
}

// New is for a term that begins.
func New(t *core.Turn, cfg *core.Config, others Others) *Groups {
	return &Groups{Turn: t, cfg: cfg, others: others, groups: map[string]*group{}, proposing: map[core.RequestID]*parked{}, taken: map[takenKey]int{}, waiting: map[id.SessionID]*parked{},
		puts: map[core.RequestID]*group{}, filters: filters{reserved: map[string]bool{}}}
}

// group is the memory of one group.
type group struct {
	name string
	row  *state.Legacy // what is published; nil: nothing ever was

	all       bool           // look at all that waits in the next turn, not only at what is due
	next      time.Duration  // when the next turn is due
	putting   core.RequestID // proposal in flight; 0: none
	retryAt   time.Duration  // after one whose outcome is unknown
	publishAt time.Duration  // of the last generation of this term; never: none

	changes
	generation
	requests
	failed map[id.SessionID]*failedMember
}

// changes are those since the last publish.
type changes struct {
	stale    bool // want is to be made again
	want     wanted
	regs     map[string]parsed // registrations by id, as they were when want was made
	fresh    map[string]parsed // and those that were read since
	families map[string]int    // readable registrations by family
	since    time.Duration     // of the first change; never: none
	last     time.Duration     // of the newest that is no session's end by silence
	why      []reason
	reported int           // how many of why the last proposed generation covers
	deaths   bool          // ends of sessions by silence are among them
	died     time.Duration // the last one
	expired  string        // the member whose session expired last
	grown    []string      // topics that changed since the last turn
	urgent   bool          // publish without batching
}

// generation is how far the published one has been claimed.
type generation struct {
	number           int32
	began            time.Duration     // when it was published, or seen first in this term
	published        map[string]parsed // registrations that it shows, by id
	digest           string            // of what it shows, as wanted.digest
	read             map[string]bool   // topics that its members read, but the placeholders
	missing          predict.Set       // not claimed in it
	claimedBy        string            // who claimed last
	claimedAt        time.Duration     // when; began before the first
	overlaps         bool              // the previous generation was incomplete, so some claims may still follow that one
	granted          int               // claims, seen in this term
	mayStayUnclaimed bool              // a member died in it, left or registered anew, or has a pattern that is not understood: some of it nobody may claim
}

// requests are those that are parked, each list in the order of their arrival.
type requests struct {
	joins              []*parked
	claims             []*parked
	reads              []*parked
	incompatible       []*parked     // registrations that do not agree with the members that are there
	pendingJoins       []pendingJoin // those of transactions that were let in: their nodes write them
	filterPendingUntil time.Duration // until then a registration with a topic filter may be on its way into the log
	used               map[state.Gate]gateUse
	handoverEnds       time.Duration // see limitHandover; 0: no request has waited in this generation
}

// Load finds the groups at the start of the term.
func (c *Groups) Load() {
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
			failed:   map[id.SessionID]*failedMember{}}
		c.groups[name] = g
		row, _ := c.View.Legacy(name)
		c.beginGeneration(g, row)
	}
	return g
}

// Request takes a request of a consumer; false: it is none.
func (c *Groups) Request(r core.Request) bool {
	h := &parked{req: r, proposal: r.Command, session: id.SessionID(r.Command.GetOrigin().GetSession()), since: c.Now - r.Waited}
	c.order++
	h.order = c.order
	if parts := r.Command.GetMulti().GetParts(); len(parts) == 1 {
		// A part of a transaction waits as if it came alone. But its node proposes the whole: a repeat here could not tell whether that was done.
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

// tooLargePause is how long it takes until a change is proposed again that did not fit into the log. Somebody has to raise the feature level first.
const tooLargePause = 10 * time.Second

// Settled takes the result of a command; false: it is none of these groups.
func (c *Groups) Settled(r core.RequestID, res *statepb.Result) bool {
	if g, ok := c.puts[r]; ok {
		delete(c.puts, r)
		if g.putting == r {
			g.putting = 0
		}
		switch res.Code {
		case statepb.Code_STALE_TERM: // unknown: what the state then shows decides
			g.retryAt = c.Now + core.RetryAfter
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

// Changed follows the state.
func (c *Groups) Changed(changes []state.Change) {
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
				if ch.Kind == state.ZnodeDeleted {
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
			for name, g := range c.groups {
				g.stale, g.all, g.grown = true, true, append(g.grown, ch.Topic)
				touched[name] = true
			}
		case state.ConfigCreated, state.ConfigData, state.ConfigDeleted:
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
}

// Cancel forgets a request whose client is gone; false: it is none of these groups. What it did to the tree stands.
func (c *Groups) Cancel(r core.RequestID) bool {
	if h, ok := c.proposing[r]; ok {
		c.endProposal(h)
		if g := c.groups[h.group]; g != nil && h.gate == state.GateClaim {
			g.markPartitionDue(state.OwnersTopic(h.topic), h.partition)
			c.turn(g)
		}
		return true
	}
	for _, g := range c.groups {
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

// Expire does what is due.
func (c *Groups) Expire() {
	for _, name := range slices.Sorted(maps.Keys(c.groups)) {
		g := c.groups[name]
		if g.next <= c.Now {
			c.turn(g)
		} else {
			c.At(g.next)
		}
	}
}

// turn decides everything that can be decided of a group now.
func (c *Groups) turn(g *group) {
	g.next = core.Never
	c.refresh(g)
	g.all = g.all || c.waitsForOthers(g)
	c.turnLeftovers(g)
	c.turnNewPartitions(g)
	c.turnCompletion(g)
	c.turnPublish(g)
	c.turnJoins(g)
	c.turnClaims(g)
	c.turnReads(g)
	c.turnPendingJoins(g)
	c.turnIncompatible(g)
	c.turnFailed(g)
	c.turnFilterSpace(g)
	g.all = false
	if g.next <= c.Now { // what is due waits for a proposal that is under way, or for others
		g.next = c.Now + core.RetryAfter
	}
	if g.next != core.Never {
		c.At(g.next)
	}
	idle := len(g.joins)+len(g.claims)+len(g.reads)+len(g.incompatible)+len(g.pendingJoins)+len(g.failed) == 0 && g.putting == 0 && g.retryAt <= c.Now && g.since == core.Never
	if idle && len(g.want.members) == 0 && (g.row == nil || len(g.row.Members)+len(g.row.Reserved) == 0) && !c.isProposing(g.name) && !c.filters.reserved[g.name] {
		delete(c.groups, g.name)
	}
}

// waitsForOthers reports whether requests may wait for Kafka-protocol members, whose progress
// changes none of the group's znodes.
func (c *Groups) waitsForOthers(g *group) bool {
	head, ok := c.View.Group(g.name)
	return ok && len(head.Members) > 0 || c.others.Share(g.name)
}

// wake has a group looked at again at a moment.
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

// who names a member with what is known of its client.
func (c *Groups) describeMember(memberID string, reg state.Registration, session int64) string {
	s, ok := c.View.Session(id.SessionID(session))
	if !ok || s.Host == "" {
		return fmt.Sprintf("%s (%s)", state.Clip(memberID), reg.Dialect)
	}
	return fmt.Sprintf("%s (%s at %s)", state.Clip(memberID), reg.Dialect, s.Host)
}

// State is a group's state in Kafka's words.
func (c *Groups) State(name string) string {
	g := c.groups[name]
	switch {
	case g == nil, !c.showsGenerations(g): // nobody is shown generations: it cannot be told when the members claim
	case g.since != core.Never && (g.row == nil || g.row.Complete):
		return "PreparingRebalance" // a generation is about to be published
	case g.row != nil && g.row.Number > 0 && !g.row.Complete && !g.row.Withdrawn:
		return "CompletingRebalance" // it is being claimed
	}
	return "Stable"
}
