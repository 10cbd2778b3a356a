package zookeeper

import (
	"fmt"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A registration is parsed once per znode version, and cached in membership.regs (current members),
// membership.fresh (parsed since the last refresh) and generation.published (the published generation).
//
// A generation's digest hashes one line for each member, placeholder and topic, and one for the mode. The
// functions named ...Line below produce them for both publishedDigest and membership.wantedDigest, so that the
// two digests are equal if nothing needs publishing.

// parsed is one version of a registration znode.
type parsed struct {
	mzxid           id.ZXID
	session         int64 // 0 for a persistent znode
	reg             state.Registration
	subscriptionKey string // equal for registrations that mean the same
	digestLine      string // its contribution to wanted.digest
	ok              bool   // the data is a valid registration

	jvmFormat        bool // see state.HasJVMFormat
	wvanbergenFormat bool // the data matches wvanbergenRegistration
}

// Work counts operations for scalability tests.
type Work struct {
	Parsed int // registrations parsed
	Looked int // checks of parked requests
}

// parser parses registrations, and remembers the last one.
type parser struct {
	cost       *Work
	lastData   string
	lastParsed parsed // of lastData, without the fields that depend on the member
}

func (ps *parser) parse(memberID string, data []byte) parsed {
	if ps.lastData != string(data) { // the placeholders of a generation are alike
		ps.cost.Parsed++
		ps.lastData = string(data)
		ps.lastParsed = parsed{}
		if reg, ok := state.ParseRegistration(data); ok {
			ps.lastParsed = parsed{
				reg: reg, ok: true, subscriptionKey: digestOf(reg.Key()),
				jvmFormat: state.HasJVMFormat(data), wvanbergenFormat: wvanbergenRegistration.Match(data),
			}
		}
	}
	p := ps.lastParsed
	if p.ok {
		p.digestLine = fmt.Sprintf("%q %x\n", memberID, p.subscriptionKey)
	}
	return p
}

// registration parses a member's znode, using the caches.
func (ms *membership) registration(memberID string, z *state.Znode) parsed {
	for _, known := range []map[string]parsed{ms.regs, ms.fresh} {
		if p, ok := known[memberID]; ok && p.mzxid == z.Stat.Mzxid {
			return p
		}
	}
	p := ms.parser.parse(memberID, z.Data)
	p.mzxid = z.Stat.Mzxid
	p.session = z.Stat.EphemeralOwner
	ms.fresh[memberID] = p
	return p
}

// Registration parses a member's live znode; ok is false if it is invalid.
func (c *Groups) Registration(group, memberID string, z *state.Znode) (reg state.Registration, ok bool) {
	p := parsed{}
	if g := c.groups[group]; g != nil {
		p = g.live.registration(memberID, z)
	} else {
		p = c.term.parser.parse(memberID, z.Data)
	}
	return p.reg, p.ok
}

// PublishedRegistration parses a member's published registration; ok is false if it is invalid.
func (c *Groups) PublishedRegistration(group string, m *state.Shown) (reg state.Registration, ok bool) {
	if g := c.groups[group]; g != nil {
		if p, known := g.gen.published[m.ID]; known && p.mzxid == m.Node.Stat.Mzxid {
			return p.reg, p.ok
		}
	}
	p := c.term.parser.parse(m.ID, m.Node.Data)
	return p.reg, p.ok
}

// readPublished rebuilds published, reusing cached registrations.
func (gn *generation) readPublished(row *state.ZooKeeperGroup) {
	before := gn.published
	gn.published = map[string]parsed{}
	if row == nil {
		return
	}
	for _, m := range row.Members {
		p, ok := before[m.ID]
		if !ok || p.mzxid != m.Node.Stat.Mzxid {
			p = gn.live.registration(m.ID, &m.Node)
		}
		if m.Placeholder {
			gn.live.forget(m.ID)
			p.digestLine = placeholderLine(m.ID, topicsOf(p.reg))
		}
		gn.published[m.ID] = p
	}
}

func topicsOf(reg state.Registration) (topics []string) {
	for _, t := range reg.Topics {
		topics = append(topics, t.Topic)
	}
	return topics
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

// publishedKey returns the key of a member's published registration, or "" if there is none.
func (gn *generation) publishedKey(memberID string) string {
	if gn.row.Shows(memberID) == nil {
		return ""
	}
	return gn.published[memberID].subscriptionKey
}

// publishedDigest is wantedDigest of what is published.
func (gn *generation) publishedDigest() string {
	if !isInForce(gn.row) {
		return ""
	}
	var b, placeholders strings.Builder
	for _, m := range gn.row.Members {
		if m.Placeholder {
			placeholders.WriteString(gn.published[m.ID].digestLine)
		} else {
			b.WriteString(gn.published[m.ID].digestLine)
		}
	}
	b.WriteString(placeholders.String())
	if len(gn.row.Omitted) > 0 { // no wanted generation equals an interim one
		b.WriteString("interim\n")
	}
	for _, t := range gn.row.Topics {
		if !gn.live.want.isHidden(t.Name) {
			b.WriteString(topicLine(t))
		}
	}
	return digestOf(b.String() + modeLine(gn.row.Coordinated))
}
