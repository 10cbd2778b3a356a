package predict

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// Placeholders are the members that are to stand for readers by Kafka's protocols in the list that some consumers are shown. readers tells how many
// of them read each topic. An error says why they get no partition of the consumers' topics.
func (p Assignors) Placeholders(group string, consumers []Member, partitions map[string][]int32, readers map[string]int) ([]Member, error) {
	sizes, err := p.placeholderSizes(group, consumers, partitions, readers)
	return placeholders(group, sizes), err
}

// placeholderInfix stands between a group's name and a placeholder's number. It sorts after the ids that old clients make.
const placeholderInfix = "_~barnabas-"

// maxPlaceholders bounds those of a group.
const maxPlaceholders = 999

// placeholderID is the consumer id of a placeholder, from 0.
func placeholderID(group string, n int) string {
	return fmt.Sprintf("%s%s%03d", group, placeholderInfix, n)
}

// IsPlaceholder reports whether a consumer or thread id is a placeholder's.
func IsPlaceholder(group, consumer string) bool {
	rest, ok := strings.CutPrefix(consumer, group+placeholderInfix)
	return ok && len(rest) >= 3 && rest[0] >= '0' && rest[0] <= '9'
}

// placeholders makes as many as each topic is to have. Each counts as one thread of a topic.
func placeholders(group string, sizes map[string]int) []Member {
	var out []Member
	for topic, size := range sizes {
		for len(out) < size {
			out = append(out, Member{ID: placeholderID(group, len(out)), Streams: map[string]int{}})
		}
		for i := range size {
			out[i].Streams[topic] = 1
		}
	}
	return out
}

// sizesFor is how many placeholders each topic gets. A reader by Kafka's protocols counts as much as a consumer: as many threads as those have
// on average. A topic that is read by members of one kind only needs none.
//
// With range each topic is shared out by itself. Round-robin deals all topics in one circle, and up to 0.10.1 only when all of them have the same
// threads: there the placeholders have all topics of the consumers, so each of these topics needs a reader.
func sizesFor(s Assignor, consumers []Member, partitions map[string][]int32, readers map[string]int) (map[string]int, error) {
	sizes := map[string]int{}
	if s == Range {
		for topic, threads := range threadsByTopic(consumers) {
			if readers[topic] > 0 {
				sizes[topic] = sizeFor(readers[topic], len(threads), subscribers(consumers, topic), len(partitions[topic]))
			}
		}
		return sizes, nil
	}
	topics := threadsByTopic(consumers)
	most, all, threads := 0, 0, 0
	for topic := range topics {
		most, all = max(most, readers[topic]), all+len(partitions[topic])
	}
	if most == 0 {
		return sizes, nil
	}
	for i := range consumers {
		n := 0
		for topic := range consumers[i].Streams {
			n = max(n, len(consumers[i].threads(topic)))
		}
		threads += n
	}
	size := sizeFor(most, threads, len(consumers), all)
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		switch {
		case readers[topic] > 0:
			sizes[topic] = size
		case s == RoundRobin011 && Even(consumers):
			return nil, fmt.Errorf("%s requires identical subscriptions, but no Kafka-protocol member subscribes to %s", s, topic)
		}
	}
	return sizes, nil
}

// placeholderSizes is sizesFor when several assignors are possible. Then the placeholders have all topics, in equal numbers, so that no assignor
// fails. And there are so many of them that the next claims tell which assignor it is, or that it makes no difference. Placeholders of a topic that
// no reader has do no harm: they are there for a moment.
func (p Assignors) placeholderSizes(group string, consumers []Member, partitions map[string][]int32, readers map[string]int) (map[string]int, error) {
	if all := p.List(); len(all) == 1 {
		return sizesFor(all[0], consumers, partitions, readers)
	}
	sizes, err := sizesFor(RoundRobin011, consumers, partitions, readers)
	if err != nil && p&Range.Only() == 0 || err == nil && len(sizes) == 0 {
		return sizes, err
	}
	size := 1
	for _, n := range sizes {
		size = n
	}
	if err != nil {
		sizes = map[string]int{}
		for topic := range threadsByTopic(consumers) {
			sizes[topic] = 0
		}
	}
	for most := min(size+maxSizeAttempts, maxPlaceholders); size <= most; size++ {
		for topic := range sizes {
			sizes[topic] = size
		}
		if p.distinguishable(group, consumers, placeholders(group, sizes), partitions, readers) {
			return sizes, nil
		}
	}
	return nil, nil
}

// tellingSizes is how many numbers of placeholders are tried. When no number has the claims tell, there are next to no partitions: the consumers
// keep them.
const maxSizeAttempts = 16

// toldBy reports whether the claims that consumers make beside these placeholders tell what is left.
func (p Assignors) distinguishable(group string, consumers, standing []Member, partitions map[string][]int32, readers map[string]int) bool {
	type outcome struct {
		ranges bool
		claims map[id.TopicPartition]string
		unread bool // placeholders have partitions that nobody is to read
	}
	var all []outcome
	for _, s := range p.List() {
		shares, err := s.Share(append(slices.Clone(consumers), standing...), partitions)
		if err != nil {
			continue // nobody can compute by it
		}
		o := outcome{ranges: s == Range, claims: map[id.TopicPartition]string{}}
		for topic, owners := range shares {
			for n, thread := range owners {
				if !IsPlaceholder(group, thread) {
					o.claims[id.TopicPartition{Topic: topic, Partition: n}] = thread
				} else if readers[topic] == 0 {
					o.unread = true
				}
			}
		}
		all = append(all, o)
	}
	for _, a := range all {
		for _, b := range all {
			within := true // whoever claims by a may as well be about to claim by b
			for tp, thread := range a.claims {
				within = within && b.claims[tp] == thread
			}
			if within && (len(a.claims) < len(b.claims) || a.unread && a.ranges != b.ranges) {
				return false
			}
		}
	}
	return true
}

// sizeFor is readers*threads/consumers, rounded. More placeholders than partitions would get nothing.
func sizeFor(readers, threads, consumers, partitions int) int {
	return max(1, min((2*readers*threads+consumers)/(2*consumers), partitions, maxPlaceholders))
}

func subscribers(members []Member, topic string) (n int) {
	for i := range members {
		if members[i].Streams[topic] > 0 {
			n++
		}
	}
	return n
}
