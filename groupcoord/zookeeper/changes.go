package zookeeper

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// wanted is the content of the next generation, if it were published now.
type wanted struct {
	members      []string // IDs of members with valid registrations, sorted
	topics       []string // subscribed topics, including nonexistent ones, sorted
	all          bool     // a member has a pattern
	placeholders []*statepb.Placeholder
	digest       string // hash of all inputs to the members' assignors
	// hides reports whether no member names a topic, and none with a filter may describe it. It is nil
	// if that cannot happen. Generations cover such topics, in case an ACL reveals them, but the group
	// must not react to them.
	hides func(topic string) bool
}

func (w *wanted) isHidden(topic string) bool { return w.hides != nil && w.hides(topic) }

// refresh loads the published generation and, if g is stale, compares it with the live tree.
func (c *Groups) refresh(g *group) {
	row, _ := c.View.Legacy(g.name)
	if row.Generation() != g.number {
		c.beginGeneration(g, row)
		c.generationPublished(g)
	}
	g.row = row
	if awaitsViews := g.streams != nil && !row.HasViews(); awaitsViews && c.claimsSettled(g) != g.settled {
		g.stale = true
	}
	if !g.stale {
		return
	}
	g.stale = false
	before := g.want.digest
	hid := g.want.hides != nil
	if c.computeWanted(g); hid || g.want.hides != nil {
		g.digest = c.shownDigest(g)
	}
	switch {
	case g.want.digest == g.digest:
		g.since, g.why, g.deaths, g.urgent = core.Never, nil, false, false
		g.reconnecting = nil
		return
	case g.since == core.Never:
		g.since, g.last = c.Now, c.Now
	case g.want.digest != before && !(g.deaths && g.died == c.Now):
		g.last = c.Now
	}
	leavesViews := g.row.HasViews() && len(g.want.members) > 0
	g.urgent = g.urgent || g.coordinated || leavesViews || c.delaySkipsRecords(g)
}

// delaySkipsRecords reports whether the next generation assigns a partition that has neither an owner nor
// a committed offset. Its consumer starts at the log end by default, and skips what arrives until then.
func (c *Groups) delaySkipsRecords(g *group) bool {
	for _, name := range g.want.topics {
		t, ok := c.View.Topic(name)
		if !ok || g.want.isHidden(name) {
			continue
		}
		first := int32(0)
		if shown, _ := g.row.Topic(name); shown.ID == t.ID && !g.row.Complete && !g.mayStayUnclaimed {
			first = shown.Partitions // the current members are claiming these
		}
		for p := first; p < t.Partitions; p++ {
			if o, ok := c.View.Offset(g.name, name, p); ok && o.Offset >= 0 {
				continue
			}
			if has := c.View.Holding(g.name, name, p); has.Owner == nil && !has.ByMember() {
				return true
			}
		}
	}
	return false
}

// computeWanted rebuilds g.want from the live tree.
func (c *Groups) computeWanted(g *group) {
	w := wanted{}
	seen := make(map[string]parsed, len(g.regs)+1)
	g.families = map[string]int{}
	topics, added := map[string]bool{}, map[string]bool{}
	patterns := map[string]state.Registration{} // deduplicated: members usually share a pattern
	writers := map[state.Writer]bool{}          // of the patterns
	c.View.Members(g.name, func(memberID string, z *state.Znode) bool {
		old, ok := g.regs[memberID]
		p := c.registration(g, memberID, z)
		if p.ok && old.mzxid != p.mzxid && p.key != g.shownKey(memberID) && (!ok || p.key != old.key) {
			c.memberRegistered(g, memberID, p)
		}
		seen[memberID] = p
		if !p.ok {
			return true // hide it, or every member's rebalance would fail
		}
		w.members = append(w.members, memberID)
		g.families[p.reg.Dialect.Family()]++
		if p.reg.Pattern != "static" {
			patterns[p.key], writers[writerOf(z)] = p.reg, true
			return true
		}
		if !added[p.key] {
			for _, t := range p.reg.Topics {
				topics[t.Topic] = true
			}
		}
		added[p.key] = true
		return true
	})
	g.regs = seen
	clear(g.fresh)
	if w.all = len(patterns) > 0; w.all && c.cfg.Sees != nil {
		w.hides = c.hiddenFrom(writers, maps.Clone(topics))
	}
	for _, r := range patterns {
		means := selects(r)
		c.View.Topics(func(t *state.Topic) bool {
			if !topics[t.Name] && (!state.InternalTopic(t.Name) || c.View.HasZnodes(t.Name) && isLiteralFilter(r, t.Name)) && means(t.Name) {
				topics[t.Name] = true
			}
			return true
		})
	}
	w.topics = slices.Sorted(maps.Keys(topics))
	g.want = w
	c.byTopic.Set(g.name, w.topics, w.all)
	c.chooseMode(g)
	g.want.placeholders = c.others.Placeholders(g.name)
	g.want.digest = c.wantedDigest(g)
}

// isLiteralFilter reports whether a filter is exactly the topic's name, which is how the console
// consumer subscribes.
func isLiteralFilter(r state.Registration, topic string) bool {
	return len(r.Topics) == 1 && r.Topics[0].Topic == topic
}

// topicListNotifies reports whether the change to the topic list is enough to make every wildcard
// member rebalance. They ignore the event unless their set of matching topics changed.
func (c *Groups) topicListNotifies(g *group) bool {
	var moved []string
	for _, name := range g.want.topics {
		if _, ok := g.row.Topic(name); !ok {
			moved = append(moved, name)
		}
	}
	if g.row != nil {
		for _, t := range g.row.Topics {
			if _, ok := slices.BinarySearch(g.want.topics, t.Name); !ok {
				moved = append(moved, t.Name)
			}
		}
	}
	for memberID, p := range g.regs {
		if !p.ok || p.reg.Pattern == "static" {
			continue
		}
		matches, sees := selects(p.reg), func(string) bool { return c.cfg.Sees == nil }
		if z, ok := c.View.Znode(state.GroupDir(g.name) + "/ids/" + memberID); ok && z.Writer != nil {
			sees = c.cfg.Sees.OfWriter(c.View, *z.Writer)
		}
		if !slices.ContainsFunc(moved, func(topic string) bool { return matches(topic) && sees(topic) }) || !patternSupported(p.reg) {
			return false
		}
	}
	return true
}

func (c *Groups) wantedDigest(g *group) string {
	var b strings.Builder
	for _, m := range g.want.members {
		b.WriteString(g.regs[m].line)
	}
	for _, p := range g.want.placeholders {
		b.WriteString(placeholderLine(p.Id, slices.Sorted(slices.Values(p.Topics))))
	}
	for _, name := range g.want.topics {
		if g.want.isHidden(name) {
			continue
		}
		st := state.ShownTopic{Name: name}
		if t, ok := c.View.Topic(name); ok {
			st.ID, st.Partitions = t.ID, t.Partitions
		}
		b.WriteString(topicLine(st))
	}
	return digestOf(b.String() + modeLine(g.coordinated))
}

// digestOf hashes lines to bound the memory per group. Empty input has an empty digest.
func digestOf(lines string) string {
	if lines == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(lines))
	return string(sum[:])
}

// reason explains one change: cause is a metrics label, and text is for operators.
type reason struct{ cause, text string }

// maxReasons limits the reasons recorded per generation.
const maxReasons = 20

func (g *group) addReason(cause, text string) {
	if len(g.why) < maxReasons {
		g.why = append(g.why, reason{cause, text})
	}
}

// memberRegistered records a new or changed registration as a reason for the next generation.
func (c *Groups) memberRegistered(g *group, memberID string, p parsed) {
	if memberID == g.expired { // it keeps fetching its former partitions until its registration returns
		g.expired, g.urgent = "", g.urgent || g.row != nil && g.row.Complete
	}
	cause := "join"
	if g.row.Shows(memberID) != nil {
		cause = "registration"
		g.mayStayUnclaimed = !g.row.Complete // others may await its partitions while it awaits the next generation
	}
	g.addReason(cause, c.describeMember(memberID, p.reg, p.owner)+map[string]string{"join": " joined", "registration": " registered again"}[cause])
}

func (c *Groups) memberLeft(g *group, memberID string, session id.SessionID, expired bool) {
	if _, alive := c.View.Session(session); alive {
		g.addReason("leave", state.Clip(memberID)+" left")
		c.noteUnregistered(g, session, memberID)
		if g.regs[memberID].reg.Dialect == state.DialectKafkaNode && c.showsGenerations(g) {
			g.reconnecting, g.expired = append(g.reconnecting, session), memberID
		}
	} else if expired {
		g.addReason("expired", fmt.Sprintf("the session of %s expired", state.Clip(memberID)))
		g.deaths, g.died, g.expired = true, c.Now, memberID
	} else {
		g.addReason("leave", fmt.Sprintf("the session of %s ended", state.Clip(memberID)))
	}
	if row, ok := c.View.Legacy(g.name); ok && !row.Complete && row.Shows(memberID) != nil {
		g.mayStayUnclaimed = true
	}
}

// Rebalance requests a new generation, and records cause and text in its history entry.
func (c *Groups) Rebalance(group, cause, text string) {
	g := c.group(group)
	g.stale = true
	g.addReason(cause, text)
	c.turn(g)
}
