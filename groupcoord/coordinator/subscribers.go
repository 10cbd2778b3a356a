package coordinator

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/topology"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// c.subscribers indexes the groups with server-side assignment by topic, so that the creation, deletion or growth
// of a topic need not visit every group.

// noteGroupChange marks a group's entry in c.subscribers as outdated. Entries are rebuilt on demand,
// because groups change far more often than topics.
func (c *Coordinator) noteGroupChange(name string) {
	if row, ok := c.View.Group(name); ok && len(row.Members) > 0 && (row.Consumer || row.Share || row.Streams != nil) {
		c.unindexed[name] = row
		return
	}
	delete(c.unindexed, name)
	c.subscribers.Remove(name)
}

// possibleReaders returns the sorted names of the groups with server-side assignment that name one of
// topics or have a regex, and of those with a put in flight, which may add such a subscription.
func (c *Coordinator) possibleReaders(topics ...string) []string {
	for name, row := range c.unindexed {
		named, regex := subscribedTopics(row)
		c.subscribers.Set(name, named, regex)
	}
	c.unindexed = map[string]*state.Group{}
	found := c.subscribers.Of(topics...)
	for _, g := range c.Puts {
		found[g.Name] = true
	}
	maps.DeleteFunc(found, func(name string, _ bool) bool { return c.All[name] == nil })
	return slices.Sorted(maps.Keys(found))
}

// anyACL is the entry in c.subscribers of the groups whose assignment depends on ACLs. No topic has
// this name.
const anyACL = "/acls"

func subscribedTopics(row *state.Group) (topics []string, regex bool) {
	if row.Streams != nil {
		return topology.Topics(row.Streams.Topology), false
	}
	named, previous := map[string]bool{}, []string(nil)
	for _, m := range row.Members {
		var own []string
		switch {
		case m.Share != nil:
			own = m.Share.Topics
		case m.Consumer != nil:
			own, regex = m.Consumer.Topics, regex || m.Consumer.Regex != ""
		}
		if m.Principal != "" {
			named[anyACL] = true
		}
		if !slices.Equal(own, previous) {
			for _, topic := range own {
				named[topic] = true
			}
		}
		previous = own
	}
	return slices.AppendSeq(make([]string, 0, len(named)), maps.Keys(named)), regex
}
