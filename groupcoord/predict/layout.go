package predict

// Layout is what is left to others when consumers by ZooKeeper are shown one list of members.
type Layout struct {
	all   bool            // nobody can tell which topics they read: it may be any
	reads map[string]bool // their topics
	left  Set             // of those: what falls to placeholders
}

// Leaves reports whether a partition is left to others.
func (l *Layout) Leaves(topic string, partition int32) bool {
	return !l.all && (!l.reads[topic] || l.left.Has(topic, partition))
}

// FallsToPlaceholder reports whether a partition of a topic that they read falls to a placeholder.
func (l *Layout) FallsToPlaceholder(topic string, partition int32) bool {
	return l.left.Has(topic, partition)
}

// AllTheirs is the layout for consumers of whom nobody can tell what they compute. They may take any partition of the topics that they name, and
// with a pattern any at all.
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

// LayoutOf computes it for members that include the placeholders. What only some of the assignors would leave is not left.
func LayoutOf(p Assignors, group string, members []Member, counts map[string][]int32) Layout {
	l := Layout{reads: map[string]bool{}}
	for _, m := range members {
		for topic := range m.Streams {
			l.reads[topic] = l.reads[topic] || !IsPlaceholder(group, m.ID)
		}
	}
	for i, s := range p.List() {
		all, err := s.Share(members, counts)
		if err != nil {
			l.left = nil
			return l // everything is theirs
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
