package core

// This file indexes groups by topic, so that a topic's change reaches only the groups that
// it may concern.

// anyTopic is the entry of groups that subscribe by pattern. No topic has this name.
const anyTopic = ""

// Subscribers maps topic names, which need not exist, to groups.
type Subscribers struct {
	groups map[string]map[string]bool // by topic
	topics map[string][]string        // by group
}

// NewSubscribers returns an empty index.
func NewSubscribers() *Subscribers {
	return &Subscribers{groups: map[string]map[string]bool{}, topics: map[string][]string{}}
}

// Set replaces a group's subscription, and retains topics. A group with a pattern counts as a
// subscriber of every topic.
func (x *Subscribers) Set(group string, topics []string, pattern bool) {
	x.Remove(group)
	if pattern {
		topics = []string{anyTopic}
	}
	if len(topics) > 0 {
		x.topics[group] = topics
	}
	for _, t := range topics {
		if x.groups[t] == nil {
			x.groups[t] = map[string]bool{}
		}
		x.groups[t][group] = true
	}
}

// Remove drops a group's subscription.
func (x *Subscribers) Remove(group string) {
	for _, t := range x.topics[group] {
		if delete(x.groups[t], group); len(x.groups[t]) == 0 {
			delete(x.groups, t)
		}
	}
	delete(x.topics, group)
}

// Of returns a new set of the groups that have a pattern or name one of topics.
func (x *Subscribers) Of(topics ...string) map[string]bool {
	found := map[string]bool{}
	for _, t := range append([]string{anyTopic}, topics...) {
		for group := range x.groups[t] {
			found[group] = true
		}
	}
	return found
}
