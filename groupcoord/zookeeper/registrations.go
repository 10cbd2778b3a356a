package zookeeper

import (
	"fmt"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A registration is parsed once per znode version, and cached in group.regs (current members),
// group.fresh (parsed since the last refresh) and group.published (the published generation).

// parsed is one version of a registration znode.
type parsed struct {
	mzxid id.ZXID
	owner int64
	reg   state.Registration
	key   string // equal for registrations that mean the same
	line  string // its contribution to wanted.digest
	ok    bool   // the data is a valid registration

	jvmFormat bool // the data matches jvmRegistration
}

// Work counts operations for scalability tests.
type Work struct {
	Parsed int // registrations parsed
	Looked int // checks of parked requests
}

func (c *Groups) parse(memberID string, data []byte) parsed {
	if c.lastData != string(data) { // the placeholders of a generation are alike
		c.Cost.Parsed++
		c.lastData, c.lastParsed = string(data), parsed{}
		if reg, ok := state.ParseRegistration(data); ok {
			c.lastParsed = parsed{reg: reg, ok: true, key: digestOf(reg.Key()), jvmFormat: jvmRegistration.Match(data)}
		}
	}
	p := c.lastParsed
	if p.ok {
		p.line = fmt.Sprintf("%q %x\n", memberID, p.key)
	}
	return p
}

// registration parses a member's znode, using the caches.
func (c *Groups) registration(g *group, memberID string, z *state.Znode) parsed {
	for _, known := range []map[string]parsed{g.regs, g.fresh} {
		if p, ok := known[memberID]; ok && p.mzxid == z.Stat.Mzxid {
			return p
		}
	}
	p := c.parse(memberID, z.Data)
	p.mzxid, p.owner = z.Stat.Mzxid, z.Stat.EphemeralOwner
	g.fresh[memberID] = p
	return p
}

// Registration parses a member's live znode; ok is false if it is invalid.
func (c *Groups) Registration(group, memberID string, z *state.Znode) (reg state.Registration, ok bool) {
	p := parsed{}
	if g := c.groups[group]; g != nil {
		p = c.registration(g, memberID, z)
	} else {
		p = c.parse(memberID, z.Data)
	}
	return p.reg, p.ok
}

// Shown parses a member's published registration; ok is false if it is invalid.
func (c *Groups) Shown(group string, m *state.Shown) (reg state.Registration, ok bool) {
	if g := c.groups[group]; g != nil {
		if p, known := g.published[m.ID]; known && p.mzxid == m.Node.Stat.Mzxid {
			return p.reg, p.ok
		}
	}
	p := c.parse(m.ID, m.Node.Data)
	return p.reg, p.ok
}

// readPublished rebuilds g.published, reusing cached registrations.
func (c *Groups) readPublished(g *group, row *state.Legacy) {
	before := g.published
	g.published = map[string]parsed{}
	if row == nil {
		return
	}
	for _, m := range row.Members {
		p, ok := before[m.ID]
		if !ok || p.mzxid != m.Node.Stat.Mzxid {
			p = c.registration(g, m.ID, &m.Node)
		}
		if m.Placeholder {
			delete(g.fresh, m.ID)
			var topics []string
			for _, t := range p.reg.Topics {
				topics = append(topics, t.Topic)
			}
			p.line = placeholderLine(m.ID, topics)
		}
		g.published[m.ID] = p
	}
}

// placeholderLine returns a placeholder's contribution to the digest. topics must be sorted.
func placeholderLine(memberID string, topics []string) string {
	return fmt.Sprintf("%q stands for others %x\n", memberID, digestOf(strings.Join(topics, "\x00")))
}

func modeLine(coordinated bool) string {
	if coordinated {
		return "member views\n"
	}
	return ""
}

func topicLine(t state.ShownTopic) string {
	return fmt.Sprintf("%s %x %d\n", t.Name, t.ID, t.Partitions)
}

// shownKey returns the key of a member's published registration, or "" if there is none.
func (g *group) shownKey(memberID string) string {
	if g.row.Shows(memberID) == nil {
		return ""
	}
	return g.published[memberID].key
}

// shownDigest is wantedDigest of what is published.
func (c *Groups) shownDigest(g *group) string {
	if g.row == nil || g.row.Number == 0 || g.row.Withdrawn {
		return ""
	}
	var b, standing strings.Builder
	for _, m := range g.row.Members {
		if m.Placeholder {
			standing.WriteString(g.published[m.ID].line)
		} else {
			b.WriteString(g.published[m.ID].line)
		}
	}
	b.WriteString(standing.String())
	for _, t := range g.row.Topics {
		if !g.want.isHidden(t.Name) {
			b.WriteString(topicLine(t))
		}
	}
	return digestOf(b.String() + modeLine(g.row.Coordinated))
}
