package zookeeper

import (
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// filterOf reads the pattern of a registration as kafka.consumer.TopicFilter does; nil: it cannot be read here. Of several patterns each client reads
// another one. A filter may take megabytes, so no group keeps it: package topicfilter remembers as many as it has room for.
func filterOf(r state.Registration) *topicfilter.Filter {
	if len(r.Topics) != 1 {
		return nil
	}
	f, _ := topicfilter.Compile(topicfilter.Old(r.Topics[0].Topic))
	return f
}

// selects tells whether a registration with a pattern means a topic, or may mean it.
func selects(r state.Registration) func(topic string) bool {
	f := filterOf(r)
	return func(topic string) bool {
		return len(r.Topics) > 0 && (f == nil || f.Match(topic) == (r.Pattern != "black_list") || f.GaveUp(topic))
	}
}

// understands reports whether it is known which topics a registration with a pattern means. The answer depends on all topics, hidden or not.
func patternSupported(r state.Registration) bool {
	f := filterOf(r)
	return len(r.Topics) == 0 || f != nil && f.Err(topicfilter.All) == nil
}

// readBy are the topics that members read, or may read, of those that a generation shows.
func readBy(members []state.Registration, shown []state.ShownTopic) map[string]bool {
	read := map[string]bool{}
	for _, r := range members {
		if r.Pattern == "static" {
			for _, t := range r.Topics {
				read[t.Topic] = read[t.Topic] || t.Threads > 0
			}
			continue
		}
		means := selects(r)
		for _, t := range shown {
			read[t.Name] = read[t.Name] || means(t.Name)
		}
	}
	return read
}
