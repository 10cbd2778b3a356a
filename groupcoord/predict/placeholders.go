package predict

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// This file decides how many placeholders a mixed group needs. A placeholder is a fake consumer with one stream,
// for which the real consumers' assignors leave partitions unclaimed. readers is the number of Kafka-protocol
// members that subscribe to each topic, and a topic's size is its number of placeholders. The receiver p is the
// set of assignors that the consumers may be using.

// Placeholders returns the members to publish on behalf of Kafka-protocol members, whom readers
// counts per topic. An error explains why they can get no partition of the consumers' topics.
func (p Assignors) Placeholders(
	group string,
	consumers []Member,
	partitions map[string][]int32,
	readers map[string]int,
) ([]Member, error) {
	sizes, err := p.placeholderSizes(group, consumers, partitions, readers)
	return placeholders(group, sizes), err
}

// Pad returns a result of Placeholders with one more placeholder for each of its topics, or nil if it is
// empty or at the limit.
func Pad(group string, standing []Member) []Member {
	if len(standing) == 0 || len(standing) == maxPlaceholders {
		return nil
	}
	padded := slices.Concat(standing[:1], standing)
	for i := range padded {
		padded[i].ID = placeholderID(group, i)
	}
	return padded
}

// placeholderInfix stands between a group's name and a placeholder's number. It sorts after the ids that old clients make.
const placeholderInfix = "_~barnabas-"

// maxPlaceholders is the limit per group.
const maxPlaceholders = 999

// placeholderID is the consumer id of a placeholder, from 0.
func placeholderID(group string, n int) string {
	return fmt.Sprintf("%s%s%03d", group, placeholderInfix, n)
}

// IsPlaceholder reports whether a consumer or thread id is a placeholder's.
func IsPlaceholder(group, consumer string) bool {
	rest, inGroup := strings.CutPrefix(consumer, group)
	rest, ok := strings.CutPrefix(rest, placeholderInfix)
	return inGroup && ok && len(rest) >= 3 && rest[0] >= '0' && rest[0] <= '9'
}

// placeholders builds sizes[topic] single-threaded subscribers for each topic. Each has a subset of the
// previous one's topics.
func placeholders(group string, sizes map[string]int) []Member {
	var out []Member
	for _, size := range slices.Compact(slices.Sorted(maps.Values(sizes))) {
		streams := map[string]int{}
		for topic := range sizes {
			if sizes[topic] >= size {
				streams[topic] = 1
			}
		}
		for len(out) < size {
			out = append(out, Member{ID: placeholderID(group, len(out)), Streams: streams})
		}
	}
	return out
}

// sizesFor returns the number of placeholders per topic. A Kafka-protocol member (reader) counts as
// the consumers' average number of threads. A topic with only one kind of subscriber needs none.
//
// Range assigns each topic separately. Round-robin assigns all topics together, and up to 0.10.1
// requires identical subscriptions. Placeholders must then subscribe to all of the consumers'
// topics, so each topic needs a reader.
func sizesFor(s Assignor, consumers []Member, partitions map[string][]int32, readers map[string]int) (map[string]int, error) {
	sizes, groups := map[string]int{}, alike(consumers)
	if s == Range {
		for topic, threads := range threadsByTopic(consumers) {
			if readers[topic] > 0 {
				sizes[topic] = sizeFor(readers[topic], len(threads), subscribers(groups, topic), len(partitions[topic]))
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
	for _, group := range groups {
		n := 0
		for topic := range group[0].Streams {
			n = max(n, len(group[0].threads(topic)))
		}
		threads += n * len(group)
	}
	size := sizeFor(most, threads, len(consumers), all)
	mustBeEven := s == RoundRobin011 && Even(consumers)
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		switch {
		case readers[topic] > 0:
			sizes[topic] = size
		case mustBeEven:
			return nil, fmt.Errorf("%s requires identical subscriptions, but no Kafka-protocol member subscribes to %s", s, topic)
		}
	}
	return sizes, nil
}

// placeholderSizes is sizesFor for a set of candidate assignors. With several, all topics get
// equally many placeholders, so that no assignor fails. The number is chosen so that the next
// claims identify the assignor, or show that it does not matter. Placeholders for a topic without
// readers are harmless, because they are short-lived.
func (p Assignors) placeholderSizes(
	group string,
	consumers []Member,
	partitions map[string][]int32,
	readers map[string]int,
) (map[string]int, error) {
	if all := p.List(); len(all) == 1 {
		return sizesFor(all[0], consumers, partitions, readers)
	}
	// Start from the count for the strictest assignor. There is nothing to search for if no topic has
	// readers, or if that assignor cannot work and range is no candidate either.
	sizes, err := sizesFor(RoundRobin011, consumers, partitions, readers)
	if err != nil && !p.Has(Range) || err == nil && len(sizes) == 0 {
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

// maxSizeAttempts limits the placeholder counts tried. If none works, there are very few
// partitions, and the consumers keep them.
const maxSizeAttempts = 16

// distinguishable reports whether, with the placeholders in standing, the consumers' claims will
// reveal which partitions they leave.
func (p Assignors) distinguishable(
	group string,
	consumers, standing []Member,
	partitions map[string][]int32,
	readers map[string]int,
) bool {
	type outcome struct {
		ranges bool
		claims map[id.TopicPartition]string
		unread bool // placeholders got partitions of a topic without readers
	}
	var all []outcome
	for _, s := range p.List() {
		shares, err := s.Share(append(slices.Clone(consumers), standing...), partitions)
		if err != nil {
			continue // unpredictable under this assignor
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
			within := true // a's claims could be an unfinished set of b's
			for tp, thread := range a.claims {
				within = within && b.claims[tp] == thread
			}
			// The claims cannot tell a from b. That matters if b's consumers would go on to claim more, or if
			// a leaves partitions unread and the other kind of assignor remains possible.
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

func subscribers(groups [][]*Member, topic string) (n int) {
	for _, group := range groups {
		if group[0].Streams[topic] > 0 {
			n += len(group)
		}
	}
	return n
}
