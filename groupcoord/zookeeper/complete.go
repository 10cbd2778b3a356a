package zookeeper

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// beginGeneration resets claim tracking for a newly published generation.
func (c *Groups) beginGeneration(g *group, row *state.Legacy) {
	g.overlaps = g.row == nil || !g.row.Complete
	completedEarly := g.mayBeOutdated && (len(g.missing) > 0 || len(g.claims) > 0)
	g.mayBeOutdated = row.Generation() > 1 && (g.overlaps || completedEarly)
	g.disputed, g.lostClaims = false, nil
	g.row, g.number = row, row.Generation()
	g.missing, g.mayStayUnclaimed, g.began, g.claimedAt, g.claimedBy, g.granted = nil, false, c.Now, c.Now, "", 0
	maps.DeleteFunc(g.failed, func(_ id.SessionID, f *failedMember) bool { return !f.unregistered })
	g.handoverEnds = 0
	c.readPublished(g, row)
	g.digest, g.read = c.shownDigest(g), nil
	if g.number == 0 || row.Withdrawn || row.Coordinated {
		return
	}
	var shown []state.Registration
	for _, m := range row.Members {
		if p := g.published[m.ID]; p.ok && !m.Placeholder {
			shown = append(shown, p.reg)
		}
	}
	g.read = readBy(shown, row.Topics)
	g.mayStayUnclaimed = slices.ContainsFunc(shown, func(reg state.Registration) bool {
		return reg.Pattern != "static" && (c.cfg.Sees != nil || !patternSupported(reg))
	})
	// JVM consumers do not rebalance when a topic is deleted.
	g.mayStayUnclaimed = g.mayStayUnclaimed || row.IDs.Pzxid != row.Zxid && slices.ContainsFunc(row.Topics, func(t state.ShownTopic) bool { return t.Partitions == 0 })
	g.missing = predict.Set{}
	c.countMissing(g)
}

// countMissing recomputes the generation's unclaimed partitions.
func (c *Groups) countMissing(g *group) {
	if g.missing == nil {
		return
	}
	clear(g.missing)
	for _, t := range g.row.Topics {
		if !g.read[t.Name] || g.want.isHidden(t.Name) {
			continue
		}
		for p := range t.Partitions {
			if !c.isClaimed(g, id.TopicPartition{Topic: t.Name, Partition: p}) {
				g.missing.Add(t.Name, p)
			}
		}
	}
}

// isClaimed reports whether a partition has its owner for this generation. Most libraries release
// everything and claim again, so the znode must be newer than the generation. pykafka keeps
// partitions that do not move, so its expected owner is computed instead.
func (c *Groups) isClaimed(g *group, tp id.TopicPartition) bool {
	if c.others.FallsToPlaceholder(g.name, tp.Topic, tp.Partition) {
		return true
	}
	z := c.View.Holding(g.name, tp.Topic, tp.Partition).Owner
	if z == nil {
		return false
	}
	if z.Dialect == state.DialectPykafka {
		return string(z.Data) == c.pykafkaOwner(g, tp)
	}
	return z.Stat.Czxid > g.row.Zxid
}

// pykafkaOwner is who owns a partition by pykafka's rule: range over the members' ids, with the partitions in the order of the text
// "<topic>-<leader>-<partition>".
func (c *Groups) pykafkaOwner(g *group, tp id.TopicPartition) string {
	var ids, parts []string
	for _, m := range g.row.Members {
		if string(m.Node.Data) == tp.Topic {
			ids = append(ids, m.ID)
		}
	}
	t, _ := g.row.Topic(tp.Topic)
	mine := ""
	c.View.Partitions(tp.Topic, func(n int32, p *state.Partition) bool {
		if n >= t.Partitions {
			return false
		}
		text := fmt.Sprintf("%s-%d-%d", tp.Topic, p.Leader, n)
		if parts = append(parts, text); n == tp.Partition {
			mine = text
		}
		return true
	})
	if len(ids) == 0 {
		return ""
	}
	slices.Sort(ids)
	slices.Sort(parts)
	at := slices.Index(parts, mine)
	q, r := len(parts)/len(ids), len(parts)%len(ids)
	for i, memberID := range ids {
		if at < q*(i+1)+min(i+1, r) {
			return memberID
		}
	}
	return ""
}

// ownerChanged updates claim tracking after a change to an owner znode.
func (c *Groups) ownerChanged(g *group, p state.Path, kind state.ChangeKind) {
	number := p.Name[strings.LastIndexByte(p.Name, '-')+1:]
	n, ok := state.ParsePartition(number)
	if !ok {
		return
	}
	tp := id.TopicPartition{Topic: state.OwnersTopic(p.Topic), Partition: n}
	g.markPartitionDue(tp.Topic, n)
	if g.row.HasViews() {
		c.viewOwnerChanged(g, tp, kind)
	}
	row, ok := c.View.Legacy(g.name)
	if !ok || g.row == nil || row.Number != g.number || g.missing == nil {
		return
	}
	if t, ok := row.Topic(tp.Topic); !ok || n >= t.Partitions {
		return
	}
	g.row = row
	switch {
	case !c.isClaimed(g, tp):
		if g.read[tp.Topic] && !g.want.isHidden(tp.Topic) {
			g.missing.Add(tp.Topic, n)
		}
	default:
		g.missing.Remove(tp.Topic, n)
		if z, ok := c.View.Owner(g.name, p.Topic, p.Name); ok && kind == state.ZnodeCreated {
			g.claimedBy, g.claimedAt = state.Clip(z.Data), c.Now
			g.granted++
		}
	}
}

func (c *Groups) turnCompletion(g *group) {
	if g.row == nil || g.row.Number == 0 || g.row.Complete || g.row.Withdrawn || g.row.Coordinated || !c.mayPut(g) {
		return
	}
	waited, why := c.Now-g.began, g.claimedBy
	switch {
	case len(g.missing) == 0:
	case g.mayStayUnclaimed && c.Now >= g.claimedAt+completeDeaths:
		why = "a member that failed, left, re-registered or has an unsupported pattern"
	case waited >= CompleteWithin:
		why = c.firstMissing(g)
	default:
		g.wake(g.began + CompleteWithin)
		if evidenceAt := g.claimedAt + waitedClaim; evidenceAt > c.Now && g.row.Placeholders() {
			g.wake(evidenceAt)
		}
		if g.mayStayUnclaimed {
			g.wake(g.claimedAt + completeDeaths)
		}
		return
	}
	c.put(g, &statepb.Command{Body: &statepb.Command_CompleteGeneration{CompleteGeneration: &statepb.CompleteGeneration{
		Group: g.name, Generation: g.row.Number,
		Rebalance: &statepb.Rebalance{WaitedMs: waited.Milliseconds(), WaitedFor: why, Holds: g.gatesUsed()}}}})
}

// firstMissing describes the partitions still unclaimed after CompleteWithin.
func (c *Groups) firstMissing(g *group) string {
	if c.cfg.Sees != nil && g.row.AllTopics { // do not reveal topic names to those who describe the group
		return "some partitions were not claimed; members may not be authorized for their topics"
	}
	topic, partition, of := g.missing.First()
	return fmt.Sprintf("%s-%d and %d more partitions were not claimed", topic, partition, of-1)
}

// gatesUsed summarizes and resets the generation's hold statistics.
func (g *group) gatesUsed() []string {
	var out []string
	for gate, u := range g.used {
		out = append(out, fmt.Sprintf("%s %dx, %d ms", gate, u.n, u.total.Milliseconds()))
	}
	slices.Sort(out)
	clear(g.used)
	return out
}
