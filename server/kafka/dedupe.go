package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A request of a few megabytes can repeat one item 100,000 times, each costing a read, a proposal
// or a large response entry. Only the first occurrence is therefore handled and answered, as in
// Kafka, which converts requests to maps and sets. Some mutating APIs reject duplicates instead
// (appearsTwice).

// deduplicated returns a with a hook, drop, that removes duplicates from each decoded request.
func deduplicated[R kmsg.Request](a api, drop func(R)) api {
	a.dedupe = func(req kmsg.Request) { drop(req.(R)) }
	return a
}

// distinct keeps the first item with each key, in place and in order.
func distinct[E any, K comparable](items []E, key func(*E) K) []E {
	if len(items) < 2 {
		return items // null stays null
	}
	seen := make(map[K]struct{}, min(len(items), 1024))
	kept := items[:0]
	for i := range items {
		k := key(&items[i])
		if _, again := seen[k]; !again {
			seen[k] = struct{}{}
			kept = append(kept, items[i])
		}
	}
	clear(items[len(kept):])
	return kept
}

func itself(s *string) string { return *s }

// topicKey is a topic as newer requests name it: by its name or by its id.
type topicKey struct {
	name string
	byID bool
	id   id.TopicID
}

func keyOf(name *string, id id.TopicID) topicKey {
	if name == nil {
		return topicKey{byID: true, id: id}
	}
	return topicKey{name: *name, id: id}
}

// resourceKey is a resource that has configurations.
type resourceKey struct {
	typ  kmsg.ConfigResourceType
	name string
}

// distinctPartitions removes duplicate partitions in place. A topic may recur with different
// partitions, as with librdkafka, so a repeated topic entry is dropped only if it becomes empty. of
// returns a topic's key and partitions, and number a partition's index.
func distinctPartitions[T, P any, K comparable](topics []T, of func(*T) (K, *[]P), number func(*P) int32) []T {
	if len(topics) == 1 {
		_, parts := of(&topics[0])
		*parts = distinct(*parts, number)
		return topics
	}
	seen := make(map[K]map[int32]struct{}, min(len(topics), 1024))
	kept := topics[:0]
	for i := range topics {
		name, parts := of(&topics[i])
		known, again := seen[name]
		if !again {
			known = make(map[int32]struct{}, min(len(*parts), 1024))
			seen[name] = known
		}
		left := (*parts)[:0]
		for j := range *parts {
			n := number(&(*parts)[j])
			if _, again := known[n]; !again {
				known[n] = struct{}{}
				left = append(left, (*parts)[j])
			}
		}
		*parts = left
		if len(left) > 0 || !again {
			kept = append(kept, topics[i])
		}
	}
	clear(topics[len(kept):])
	return kept
}

// appearsTwice maps each key to whether it occurs more than once.
func appearsTwice[E any, K comparable](items []E, key func(*E) K) map[K]bool {
	twice := make(map[K]bool, min(len(items), 1024))
	for i := range items {
		k := key(&items[i])
		_, again := twice[k]
		twice[k] = again
	}
	return twice
}
