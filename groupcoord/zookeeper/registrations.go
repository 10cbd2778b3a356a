package zookeeper

import (
	"fmt"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Registrations are read once for each version of their node, and kept: of the members that are there (regs), of those that came since they
// were looked at last (fresh), and of those that the generation shows (published).

// parsed is a registration as it was read at a version of its node.
type parsed struct {
	mzxid id.ZXID
	owner int64
	reg   state.Registration
	key   string // equal for registrations that mean the same
	line  string // of the digest of what members compute with
	ok    bool   // it can be read
}

// Work counts what groups cost, for the tests of scale.
type Work struct {
	Parsed int // registrations read
	Looked int // looks at requests that wait
}

// parse reads a registration.
func (c *Groups) parse(memberID string, data []byte) parsed {
	c.Cost.Parsed++
	p := parsed{}
	if p.reg, p.ok = state.ParseRegistration(data); p.ok {
		p.key = p.reg.Key()
		p.line = fmt.Sprintf("%q %s\n", memberID, p.key)
	}
	return p
}

// registration is a member's as its node has it now.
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

// Registration is a member's in a group; ok is false when nobody can read it.
func (c *Groups) Registration(group, memberID string, z *state.Znode) (reg state.Registration, ok bool) {
	p := parsed{}
	if g := c.groups[group]; g != nil {
		p = c.registration(g, memberID, z)
	} else {
		p = c.parse(memberID, z.Data)
	}
	return p.reg, p.ok
}

// Shown is a registration as the group's generation shows it; ok is false when nobody can read it.
func (c *Groups) Shown(group string, m *state.Shown) (reg state.Registration, ok bool) {
	if g := c.groups[group]; g != nil {
		if p, known := g.published[m.ID]; known && p.mzxid == m.Node.Stat.Mzxid {
			return p.reg, p.ok
		}
	}
	p := c.parse(m.ID, m.Node.Data)
	return p.reg, p.ok
}

// readPublished reads what a generation shows, as far as it is not known from the members themselves or from the generation before.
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

// placeholderLine and topicLine are the other lines of the digest of what members compute with; topics in order.
func placeholderLine(memberID string, topics []string) string {
	return fmt.Sprintf("%q stands for others %q\n", memberID, topics)
}

func topicLine(t state.ShownTopic) string {
	return fmt.Sprintf("%s %x %d\n", t.Name, t.ID, t.Partitions)
}

// shownKey is what the published registration of a member means, "" when there is none.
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
		b.WriteString(topicLine(t))
	}
	return digestOf(b.String())
}
