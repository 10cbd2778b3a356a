package stall

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// clients knows the Kafka-protocol members of all groups by what their fetches reveal.
type clients struct {
	view   *state.View
	groups map[client]map[string]bool
}

type client struct{ id, host string }

func clientsOf(v *state.View) clients {
	c := clients{v, map[client]map[string]bool{}}
	for g := range v.Groups {
		for _, m := range g.Members {
			key := client{m.Client, m.Host}
			if c.groups[key] == nil {
				c.groups[key] = map[string]bool{}
			}
			c.groups[key][g.Name] = true
		}
	}
	return c
}

// reader describes who should read one partition for one group.
type reader struct {
	clients
	group     string
	owner     string // the member's ID, if it is known
	ownerHost string // of a ZooKeeper-based owner
	unowned   bool
	stopped   bool // the owner has not finished its rebalance
}

func (c clients) readerOf(g *state.Group, tp id.TopicPartition) reader {
	holding := c.view.Holding(g.Name, tp.Topic, tp.Partition)
	row, _ := c.view.Legacy(g.Name)
	r := reader{clients: c, group: g.Name, owner: holding.Consumer, unowned: holding.Owner == nil && !holding.ByMember(), stopped: row.ViewOf(holding.Consumer).Unfinished()}
	if holding.Member != nil {
		r.owner = holding.Member.ID
	} else if session, ok := c.view.Session(holding.Session()); ok {
		r.ownerHost = session.Host
	}
	return r
}

// mayHaveSent reports whether a fetch can be the group's. A ZooKeeper-based consumer registers no client
// ID, so any fetch from its address can be, unless it belongs to another group.
func (r reader) mayHaveSent(f Fetch) bool {
	memberOf := r.groups[client{f.ClientID, f.Host}]
	// A JVM consumer's client ID is its group by default. Before 0.8.2, the thread's name follows.
	named, _, _ := strings.Cut(f.ClientID, "-ConsumerFetcherThread")
	if memberOf[r.group] || named == r.group {
		return true
	}
	return f.Host == r.ownerHost && len(memberOf) == 0 && !r.view.HasConsumers(named)
}
