package zookeeper

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// activeFetch is how long ago the last fetch may seem to be of a connection that goes on: reports refresh it every five seconds.
const activeFetch = 6 * time.Second

// How long the brokers' reports are waited for: they come every 200 ms, and to a new coordinator all of them anew.
const (
	reservationBeat = 200 * time.Millisecond
	ReportsSettle   = 500 * time.Millisecond
	ReportsBegin    = 2 * time.Second
)

// reservedFetch is what is known of the connections that fetched a reserved partition.
type reservedFetch struct {
	session id.SessionID
	host    string // of the session
	member  string
	seen    time.Duration  // in this term, first
	fetch   []core.Fetcher // the connections, as they were when it ended
	reader  *core.Fetcher  // the member's, whatever its client id; nil: it cannot be told
	seems   *core.Fetcher  // to be the reader
	seemsAt time.Duration  // since when
	asked   time.Duration  // for a fence, last
}

// seemsOf reports whether a connection is one of the group by all that it shows: old JVM consumers that set no client id give the group's name.
func (f *reservedFetch) seemsOf(group string, x core.Fetcher) bool {
	return x.ClientID == state.ClientKey(group) || f.reader != nil && f.reader.Is(x)
}

// isOf reports whether a connection may be cut off as one of the group's. Anybody may call a group like others' client id, and commit what others
// read: so it has to come from where the member's session came from.
func (f *reservedFetch) isOf(group string, x core.Fetcher) bool {
	return x.Host == f.host && f.seemsOf(group, x)
}

// ownedSince is a claim that was seen in this term.
type ownedSince struct {
	claimed id.ZXID
	at      time.Duration
}

// turnReservations ends reservations: when the connections that fetched the partition are gone, or one session timeout after the
// session's end.
func (c *Groups) turnReservations(g *group) {
	if g.row == nil || len(g.row.Reserved) == 0 {
		return
	}
	over := map[id.SessionID]*statepb.ReleaseOwners{}
	for _, r := range g.row.Reserved {
		if g.releases[r.Session] != 0 {
			continue
		}
		if left := c.reservedFor(g, r); left > 0 {
			g.wake(c.Now + left)
			continue
		}
		if over[r.Session] == nil {
			over[r.Session] = &statepb.ReleaseOwners{Group: g.name, Session: int64(r.Session)}
		}
		over[r.Session].Owned = append(over[r.Session].Owned, &statepb.OwnedPartition{Topic: r.Topic, Partition: r.Partition})
	}
	if len(over) > 0 && g.retryAt != core.Never && g.retryAt > c.Now {
		g.wake(g.retryAt)
		return
	}
	for _, s := range slices.Sorted(maps.Keys(over)) {
		g.releases[s] = c.Propose(&statepb.Command{Body: &statepb.Command_ReleaseOwners{ReleaseOwners: over[s]}})
		c.puts[g.releases[s]] = g
	}
}

// reservedFor is how long it is until a reservation is over, or to be looked at again; 0 when it is over.
func (c *Groups) reservedFor(g *group, r *state.Reservation) time.Duration {
	if !c.View.GateOn(g.name, state.GateReservation) {
		return 0
	}
	tp := id.TopicPartition{Topic: state.OwnersTopic(r.Topic), Partition: r.Partition}
	f := g.fetchers[tp]
	if f == nil || f.session != r.Session {
		f = &reservedFetch{session: r.Session, host: r.Host, member: r.Member, seen: c.Now}
		g.fetchers[tp] = f
	}
	age := max(c.Now-f.seen, time.Duration(c.View.ClockMs()-r.SinceMs)*time.Millisecond) // the cluster's clock is coarse
	left := max(time.Duration(r.TimeoutMs)*time.Millisecond-age, 0)
	if c.cfg.Fetching == nil {
		return left
	}
	fetchers := c.cfg.Fetching(tp)
	c.findReader(g, f, r, tp, fetchers)
	switch settled := max(f.seen+ReportsSettle, ReportsBegin); {
	case !c.stopped(g, f, r, tp, fetchers):
		return min(left, reservationBeat)
	case c.Now < settled:
		return min(left, reservationBeat, settled-c.Now)
	}
	return 0
}

// stopped reports whether none of the connections goes on that fetched a partition when the session ended: from its host, or, as a
// machine may have several addresses, under the group's name. One that is there and asks for nothing, as that of a frozen process,
// counts as stopped when it can be cut off before the partition has another owner.
func (c *Groups) stopped(g *group, f *reservedFetch, r *state.Reservation, tp id.TopicPartition, fetchers []core.Fetcher) bool {
	now := open(fetchers)
	if c.Now-f.seen <= ReportsSettle || c.Now <= ReportsBegin {
		since := c.sinceClaim(g, r, tp) // what fetched before is of an owner before, who may be the next
		for _, x := range now {
			if (x.Host == r.Host || f.seemsOf(g.name, x)) && x.Idle <= since && !slices.ContainsFunc(f.fetch, x.Is) {
				f.fetch = append(f.fetch, x)
			}
		}
	}
	return !slices.ContainsFunc(now, func(x core.Fetcher) bool {
		frozen := x.Idle > activeFetch && f.isOf(g.name, x) && c.View.GateOn(g.name, state.GateFence)
		return !frozen && slices.ContainsFunc(f.fetch, x.Is)
	})
}

// fetching lists the open connections that fetch a partition.
func (c *Groups) fetching(tp id.TopicPartition) []core.Fetcher {
	if c.cfg.Fetching == nil {
		return nil
	}
	return open(c.cfg.Fetching(tp))
}

// open are those of the connections that have not closed.
func open(fetchers []core.Fetcher) []core.Fetcher {
	return slices.DeleteFunc(slices.Clone(fetchers), func(x core.Fetcher) bool { return x.Closed })
}

// sinceClaim is how long ago a partition that is reserved was claimed, as far as is known in this term.
func (c *Groups) sinceClaim(g *group, r *state.Reservation, tp id.TopicPartition) time.Duration {
	if own := g.owned[tp]; own.claimed == r.Claimed {
		return max(c.Now-own.at, activeFetch)
	}
	return math.MaxInt64
}

// findReader settles on the connection of an expired member when the reports have named the same one for a while: one report may be from
// before the partition has moved.
func (c *Groups) findReader(g *group, f *reservedFetch, r *state.Reservation, tp id.TopicPartition, fetchers []core.Fetcher) {
	if f.reader != nil {
		return
	}
	x := c.readerOf(g, r, tp, fetchers)
	if x == nil || f.seems == nil || !f.seems.Is(*x) {
		f.seems, f.seemsAt = x, c.Now
	}
	if x != nil && c.Now >= max(f.seemsAt+ReportsSettle, ReportsBegin) {
		f.reader = x
	}
}

// readerOf finds the connection of an expired member that has a client id of its own, or one that its library gives to all (kafka-node,
// pykafka): others on its machine may read the same partition under it, simple consumers or another group. The member committed the
// partition since it had claimed it, so it read it, up to the record below its offset: over which connections that was possible the leader
// knows. When of all that fetched since the claim, under its address and client id if they are known from the commit, there is but one, that
// is the member's. nil: it cannot be told, and the reservation's bound is what there is. It is wrong only if the commit is the late one of an
// owner before with the same client id and address, the member never fetched, and somebody else did under these too.
func (c *Groups) readerOf(g *group, r *state.Reservation, tp id.TopicPartition, fetchers []core.Fetcher) *core.Fetcher {
	o, ok := c.View.Offset(g.name, tp.Topic, tp.Partition)
	p, there := c.View.Partition(tp.Topic, tp.Partition)
	if !ok || !there || r.Claimed == 0 || o.Mzxid <= r.Claimed {
		return nil
	}
	client, byKafka := strings.CutSuffix(o.By, "@"+r.Host) // as the broker names who commits without a member
	client = state.ClientKey(client)
	if !byKafka && o.By != r.Member && o.By != state.ClientKey(r.Member) {
		return nil
	}
	since := c.sinceClaim(g, r, tp)
	var all []core.Fetcher
	told := false
	for _, x := range fetchers {
		others := x.Closed && x.Host == ""
		switch {
		case x.Broker != p.Leader:
		case x.Closed && o.Offset > x.End: // it did not get that record
			told = told || others
		case others:
			return nil
		case (!byKafka || x.Host == r.Host && x.ClientID == client) && (x.Closed || x.Idle <= since):
			all = append(all, x)
		}
	}
	if !told || len(all) != 1 {
		return nil
	}
	return &all[0]
}
