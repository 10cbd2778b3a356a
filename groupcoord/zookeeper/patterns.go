package zookeeper

import (
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file evaluates the topic filters of registrations. Consumers match a filter with Java's regular
// expressions, and the coordinator with RE2's syntax and a limited budget (package topicfilter). A filter is
// supported if it compiles here and stays within that budget. A topic for which the result is not known counts
// as a match.

// hasFilter reports whether a registration has a whitelist or blacklist instead of topic names.
func hasFilter(r state.Registration) bool { return r.Pattern != "static" }

// filterOf compiles a registration's filter as kafka.consumer.TopicFilter does. It returns nil if
// the expression is unsupported, or if there are several: clients disagree on which applies. A filter
// can take megabytes, so groups rely on topicfilter's bounded cache instead of keeping it.
func filterOf(r state.Registration) *topicfilter.Filter {
	if len(r.Topics) != 1 {
		return nil
	}
	f, _ := topicfilter.Compile(topicfilter.Old(r.Topics[0].Topic))
	return f
}

// selects returns a predicate for the topics that a registration's filter matches. When in doubt,
// it reports a match.
func selects(r state.Registration) func(topic string) bool {
	f := filterOf(r)
	isWhitelist := r.Pattern != "black_list"
	return func(topic string) bool {
		switch {
		case len(r.Topics) == 0:
			return false // there is no expression
		case f == nil:
			return true // it is unsupported
		}
		return f.Match(topic) == isWhitelist || f.GaveUp(topic)
	}
}

// filterSupported reports whether the topics that a filter matches are known exactly. The result
// depends on all topics, including those that the member is not authorized for.
func filterSupported(r state.Registration) bool {
	return supportedFor(r, topicfilter.All)
}

// supportedFor is filterSupported for the topics that a member may see.
func supportedFor(r state.Registration, sees func(topic string) bool) bool {
	if len(r.Topics) == 0 {
		return true // it matches nothing
	}
	f := filterOf(r)
	return f != nil && f.Err(sees) == nil
}

// writerOf returns the client that last wrote a registration, whose ACLs limit the topics that the member sees. A
// writer that was not recorded sees all topics.
func writerOf(z *state.Znode) state.Writer {
	if z.Writer == nil {
		return state.Writer{}
	}
	return *z.Writer
}

// hiddenFrom returns a predicate for the topics that are not named, and that no writer may describe.
func (tm *term) hiddenFrom(writers map[state.Writer]bool, named map[string]bool) func(topic string) bool {
	var sights []func(string) bool
	for w := range writers {
		sights = append(sights, tm.cfg.Sees.OfWriter(tm.View, w))
	}
	return func(topic string) bool {
		return !named[topic] && !slices.ContainsFunc(sights, func(sees func(string) bool) bool { return sees(topic) })
	}
}

// readBy returns the topics that members may consume. Filters are matched against shown.
func readBy(members []state.Registration, shown []state.ShownTopic) map[string]bool {
	read := map[string]bool{}
	for _, r := range members {
		if !hasFilter(r) {
			for _, t := range r.Topics {
				read[t.Topic] = read[t.Topic] || t.Threads > 0
			}
			continue
		}
		matches := selects(r)
		for _, t := range shown {
			read[t.Name] = read[t.Name] || matches(t.Name)
		}
	}
	return read
}
