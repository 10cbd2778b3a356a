package zookeeper

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// failedMember is a member that was refused a claim in this generation, or one whose registration is gone while its session
// keeps partitions (unregistered).
type failedMember struct {
	memberID     string
	at           time.Duration
	unregistered bool
	backoff      *backoff // nil if unregistered
}

// GaveUpAfter is the shortest silence after which a refused JVM consumer counts as having given up.
const GaveUpAfter = 4 * time.Second

// claimFailed tracks only JVM consumers. Other libraries report the failure to the application, and may
// share their session with other consumers.
func (c *Groups) claimFailed(g *group, h *parked) {
	if g.row.HasViews() { // the next attempt reads a view whose partitions are free
		return
	}
	c.noteDispute(g, h)
	if member, ok := c.View.MemberOf(h.session, g.name); ok && h.reg.reg.Dialect == state.DialectJVM {
		b := g.backoffs[h.session]
		if b == nil {
			b = &backoff{refused: map[takenKey]time.Duration{}}
			g.backoffs[h.session] = b
		}
		// Without a second attempt, giving up cannot be told from a long back-off.
		if b.noteRefusal(takenKey{h.group, h.topic, h.partition}, c.Now); b.known {
			g.failed[h.session] = &failedMember{memberID: member, at: c.Now, backoff: b}
		}
	}
}

// turnFailed expires the sessions of members that have given up: they were refused a claim, own
// nothing, and have not retried for two back-offs although the generation is complete. A JVM consumer
// then re-registers and starts its attempts again.
func (c *Groups) turnFailed(g *group) {
	switch {
	case len(g.failed) == 0:
		return
	case g.row.Generation() == 0: // unclaimed partitions are tracked only for generations
		clear(g.failed)
		return
	case !g.row.Complete && !g.row.Coordinated:
		return
	}
	for _, s := range slices.Sorted(maps.Keys(g.failed)) {
		f := g.failed[s]
		ses, alive := c.View.Session(s)
		_, registered := c.View.MemberOf(s, g.name)
		why := "a member gave up rebalancing and owns no partitions"
		if f.unregistered {
			why = "a member whose registration was deleted keeps its partitions"
		}
		switch {
		case f.unregistered && (registered || !alive || !c.View.GateOn(g.name, state.GateGaveUp) || !c.ownsAny(s, g.name)):
			delete(g.failed, s)
		case f.unregistered && f.at+GaveUpAfter <= c.Now:
			c.expireFailed(g, s, f, ses, why)
		case f.unregistered:
			g.wake(f.at + GaveUpAfter)
		case !alive || len(g.missing) == 0 || !c.View.GateOn(g.name, state.GateGaveUp), c.ownsAny(s, g.name):
			delete(g.failed, s)
		case c.waiting[s] != nil, c.hasSilentMember(g): // another member's expiry will make it try again
			f.at = c.Now
			g.wake(c.Now + GaveUpAfter)
		case f.at+f.backoff.gaveUpAfter() > c.Now:
			g.wake(f.at + f.backoff.gaveUpAfter())
		default:
			c.expireFailed(g, s, f, ses, why)
		}
	}
}

func (c *Groups) expireFailed(g *group, s id.SessionID, f *failedMember, ses *state.Session, why string) {
	delete(g.failed, s)
	c.Do(core.Action{Note: core.NewNote("group: "+why+": expiring its session so that it rejoins",
		"group", g.name, "member", f.memberID, "session", fmt.Sprintf("0x%x", uint64(s)))})
	c.Do(core.Action{Count: &core.Count{Gate: string(state.GateGaveUp)}})
	c.Propose(&statepb.Command{Body: &statepb.Command_ExpireSessions{ExpireSessions: &statepb.ExpireSessions{
		Sessions: []*statepb.CloseSession{{Session: int64(s), AttachEpoch: ses.AttachEpoch}}}}})
}

// noteUnregistered remembers a session that has partitions of a group and no registration in it: an operator may have deleted that. Old consumers
// never register again in the same session, and fail each rebalance from then on.
func (c *Groups) noteUnregistered(g *group, s id.SessionID, memberID string) {
	if _, registered := c.View.MemberOf(s, g.name); !registered && s != 0 && c.ownsAny(s, g.name) {
		g.failed[s] = &failedMember{memberID: state.Clip(memberID), at: c.Now, unregistered: true}
	}
}

// findUnregistered finds owners without a registration at the start of a term.
func (c *Groups) findUnregistered(g *group) {
	c.View.GroupOwners(g.name, func(_, _ string, z *state.Znode) {
		c.noteUnregistered(g, id.SessionID(z.Stat.EphemeralOwner), string(z.Data))
	})
}

// ownsAny reports whether a session has claimed a partition of a group as a JVM consumer.
func (c *Groups) ownsAny(s id.SessionID, group string) bool {
	return slices.ContainsFunc(c.View.Ephemerals(s), func(path string) bool {
		p := state.ParsePath(path)
		z, ok := c.View.Znode(path)
		return p.Kind == state.PathOwner && p.Group == group && ok && z.Dialect == state.DialectJVM
	})
}
