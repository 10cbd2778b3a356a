package predict

import "slices"

// Layout describes the partitions that ZooKeeper-based consumers leave to Kafka-protocol members,
// given one member list.
type Layout struct {
	all   bool            // the consumers may subscribe to any topic
	reads map[string]bool // the consumers' topics
	left  Set             // partitions of those topics assigned to placeholders
}

// Leaves reports whether Kafka-protocol members may own a partition.
func (l *Layout) Leaves(topic string, partition int32) bool {
	return !l.all && (!l.reads[topic] || l.left.Has(topic, partition))
}

// FallsToPlaceholder reports whether a partition is assigned to a placeholder.
func (l *Layout) FallsToPlaceholder(topic string, partition int32) bool {
	return l.left.Has(topic, partition)
}

// AllTheirs returns the layout for unpredictable consumers. They may claim any partition of their
// topics or, with a pattern, of any topic.
func AllTheirs(all []Consumer) Layout {
	l := Layout{reads: map[string]bool{}}
	for _, r := range all {
		l.all = l.all || r.Registration.Pattern != "static"
		for _, t := range r.Registration.Topics {
			l.reads[t.Topic] = true
		}
	}
	return l
}

// LayoutOf computes the layout for members, which include the placeholders. A partition is left
// only if every assignor in p leaves it.
func LayoutOf(p Assignors, group string, members []Member, counts map[string][]int32) Layout {
	l := Layout{reads: map[string]bool{}}
	for _, same := range alike(members) {
		hasConsumer := slices.ContainsFunc(same, func(m *Member) bool { return !IsPlaceholder(group, m.ID) })
		for topic := range same[0].Streams {
			l.reads[topic] = l.reads[topic] || hasConsumer
		}
	}
	for i, s := range p.List() {
		all, err := s.Share(members, counts)
		if err != nil {
			l.left = nil
			return l // the consumers keep everything
		}
		left := Set{}
		for topic := range l.reads {
			for _, n := range all.of(topic, func(thread string) bool { return IsPlaceholder(group, thread) }) {
				if i == 0 || l.left.Has(topic, n) {
					left.Add(topic, n)
				}
			}
		}
		l.left = left
	}
	return l
}
