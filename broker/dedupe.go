package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// A request of a few megabytes may name one thing a hundred thousand times, and each time would be a read, a proposal or a long part
// of the answer. So each thing is asked for once, where it is named first, and answered once, as Kafka does, whose requests are maps
// and sets by the time that they are handled. Requests that change something refuse what is named twice instead (appearsTwice).

// once declares that a request names things, and how all but the first mention of each are taken out.
func deduplicated[R kmsg.Request](a api, drop func(R)) api {
	a.dedupe = func(req kmsg.Request) { drop(req.(R)) }
	return a
}

// distinct keeps the first of the items with each key, in order, in the same memory.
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

// distinctPartitions does it for partitions below topics. One topic may be named several times with other partitions, as librdkafka does;
// it goes only when nothing of it is left. of returns what names a topic and its partitions, number that of one.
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
		if *parts = left; len(left) > 0 || !again {
			kept = append(kept, topics[i])
		}
	}
	clear(topics[len(kept):])
	return kept
}

// appearsTwice returns the keys that several items have.
func appearsTwice[E any, K comparable](items []E, key func(*E) K) map[K]bool {
	twice := make(map[K]bool, min(len(items), 1024))
	for i := range items {
		k := key(&items[i])
		_, again := twice[k]
		twice[k] = again
	}
	return twice
}
