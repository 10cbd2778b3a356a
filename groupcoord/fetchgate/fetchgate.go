// Package fetchgate decides when a broker delays a fetch response to spare a ZooKeeper-based group
// duplicates. The package is deterministic: it does no I/O and reads no clock.
//
// A gate is a rule for such a delay. A member claims a partition by creating its owner znode, and a
// generation is a member list that the group coordinator has published.
//
// A fetch names no group member, so both gates guess, and any guess may be wrong. They therefore only
// delay a response and never change it. A delay lasts at most MaxDelay, and is followed by at least as
// long without one.
//
//   - The fence gate covers a member that wakes after its session expired. Until its ZooKeeper client
//     reconnects, it fetches records that the new owner has already processed.
//   - The pause gate covers a member that is about to commit and release its partitions. It might
//     process further records after that commit.
//
// All state belongs to one Conn, which is not safe for concurrent use.
//
// The broker calls Observe when a fetch has its response ready, and sends records only once Delayed returns
// nil. In the code, the pause gate is state.GatePause, and a state.ZooKeeperGroup is a group's published
// generation. A "plant:" comment defines a deliberate bug for the tests, and has no effect on a normal
// build (docs/dev/TESTING.md).
package fetchgate

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	// MaxDelay is the duration of a fence. ZooKeeper's Java client reconnects within 1 s, or within 2 s
	// if it knows only one server.
	MaxDelay = 1900 * time.Millisecond
	// maxPause limits the wait for an owner to release its partitions.
	maxPause = time.Second
)

// Position is a partition of a fetch and the requested offset.
type Position struct {
	id.TopicPartition
	Offset id.Offset
	// HighWatermark is that of the response, or 0 if it is unknown.
	HighWatermark id.Offset
}

// advancedSince reports whether p is past every record that an earlier response could contain.
func (p Position) advancedSince(earlier Position) bool {
	return earlier.HighWatermark > 0 && p.Offset > earlier.HighWatermark
}

// Fetch is a request whose response is ready.
type Fetch struct {
	ClientID, Host string
	Arrived        time.Duration // monotonic
	Positions      []Position
}

// Delay describes why responses are delayed.
type Delay struct {
	Gate       state.Gate
	Group      string
	Partitions []id.TopicPartition

	host  string
	until time.Duration
}

// claim is a fetched partition that a session at the connection's host owns.
type claim struct {
	Position
	group string
	owner *state.Session
}

// Conn is the gate state of one client connection. The zero value is ready for use.
type Conn struct {
	// As of the previous fetch:
	answered   time.Duration
	claims     []claim
	generation int32 // see publications

	delay  *Delay // the latest, which may be over
	owners ownerCache
}

// Observe records a fetch, and starts a delay if a gate applies to it.
func (c *Conn) Observe(v *state.View, f Fetch, now time.Duration) {
	group, _ := v.ZooKeeperGroup(f.ClientID)
	// No gate is considered during a delay, or for MaxDelay after it.
	if c.delay == nil || now >= c.delay.until+MaxDelay {
		c.delay = c.fence(v, group, f, now)
		if c.delay == nil {
			c.delay = c.pause(v, group, f, now)
		}
	}
	c.answered, c.generation, c.claims = now, publications(group), c.claims[:0]
	// The next call's fence needs to know which of these partitions a group member at this host owns now.
	c.claims = c.owners.appendClaims(c.claims, v, f)
}

// NeedsAllPositions reports whether a gate may apply to the next fetch, which must then list its idle partitions too.
func (c *Conn) NeedsAllPositions() bool { return len(c.claims) > 0 || c.generation != 0 }

// Delayed returns the reason why a response with records must wait, or nil if it may be sent.
// The result is never modified.
func (c *Conn) Delayed(v *state.View, now time.Duration) *Delay {
	d := c.delay
	//plant:withheld-forever condition d == nil
	if d == nil || now >= d.until || !v.GateOn(d.Group, d.Gate) {
		return nil
	}
	// A pause ends early once the owner has released all the partitions that caused it.
	if d.Gate == state.GatePause && !slices.ContainsFunc(d.Partitions, func(p id.TopicPartition) bool {
		return v.GivesUp(d.Group, d.host, p.Topic, p.Partition)
	}) {
		return nil
	}
	return d
}

// fence applies if the connection was silent while a session at its host ended, and now fetches a
// partition that has passed from that session to another member. If the client ID names a group, only
// that group's sessions count. A delay affects the whole response, so there is none if the fetch has another
// partition of that session, which nobody has taken over.
func (c *Conn) fence(v *state.View, named *state.ZooKeeperGroup, f Fetch, now time.Duration) *Delay {
	lost := map[id.TopicPartition]claim{}
	for _, cl := range c.claims {
		// A connection that was silent for less than half the session timeout is not taken to have been
		// suspended.
		if f.Arrived-c.answered < time.Duration(cl.owner.TimeoutMs)*time.Millisecond/2 {
			continue
		}
		if _, alive := v.Session(cl.owner.ID); !alive && (named == nil || named.Group == cl.group) {
			lost[cl.TopicPartition] = cl
		}
	}
	if len(lost) == 0 {
		return nil
	}
	var d *Delay
	for _, p := range f.Positions {
		cl, ok := lost[p.TopicPartition]
		if !ok || p.advancedSince(cl.Position) { // a woken member continues where it stopped
			continue
		}
		holding := v.Holding(cl.group, p.Topic, p.Partition)
		if holding.Owner == nil && !holding.ByMember() {
			return nil
		}
		// The fetch may come from a legitimate owner that shares the connection, and must not be delayed.
		if resumesGroup(v, cl.group, holding.Owner, p) || named == nil && resumesOtherGroup(v, f.Host, cl.group, p) {
			continue
		}
		if d == nil {
			d = &Delay{Gate: state.GateFence, Group: cl.group, until: now + MaxDelay}
		}
		d.Partitions = append(d.Partitions, p.TopicPartition)
	}
	return d
}

// resumesGroup reports whether a fetch starts at the committed offset, as does a new owner that reuses its
// predecessor's connection. owner is nil for a Kafka-protocol member.
func resumesGroup(v *state.View, group string, owner *state.Znode, p Position) bool {
	committed, ok := v.Offset(group, p.Topic, p.Partition)
	// A commit after the claim may be the woken member's own stale position.
	return ok && committed.Offset == p.Offset && (owner == nil || committed.Mzxid < owner.Stat.Czxid)
}

// resumesOtherGroup reports whether a fetch starts where an owner at its host would, in another group.
func resumesOtherGroup(v *state.View, host, except string, p Position) (resumes bool) {
	v.ClaimsFrom(host, p.Topic, p.Partition, func(group string, _ *state.Session) {
		committed, ok := v.Offset(group, p.Topic, p.Partition)
		resumes = resumes || group != except && ok && committed.Offset == p.Offset
	})
	return resumes
}

// publications counts how often the coordinator has changed what the consumers of a group see: by a new generation
// (Number), or by new partitions for single members within one (Revision).
func publications(g *state.ZooKeeperGroup) int32 {
	if g == nil {
		return 0
	}
	return g.Number + g.Revision
}

// pause applies if the client ID names a group, which is the JVM consumer's default, and that group's
// member list has changed since the previous fetch. Not every change of topics causes a rebalance.
func (c *Conn) pause(v *state.View, g *state.ZooKeeperGroup, f Fetch, now time.Duration) *Delay {
	// c.generation is 0 if the previous fetch saw no generation to compare with. IDs.Pzxid equals Zxid if
	// consumers see the generation as a change of the member list, and not only of the topics.
	if g == nil || c.generation == 0 || publications(g) == c.generation || g.IDs.Pzxid != g.Zxid {
		return nil
	}
	d := &Delay{Gate: state.GatePause, Group: g.Group, host: f.Host, until: now + maxPause}
	for _, p := range f.Positions {
		if v.GivesUp(g.Group, f.Host, p.Topic, p.Partition) {
			d.Partitions = append(d.Partitions, p.TopicPartition)
		}
	}
	if len(d.Partitions) == 0 {
		return nil
	}
	return d
}
