package state

import (
	"cmp"
	"slices"
	"sort"
	"strings"

	sharing "github.com/barnabas-mq/barnabas/internal/cluster/usage"
)

// Deleting a topic is never rejected, so the deleted topics are bounded by ending delete delays early.
// Teams are separated by prefix ACLs. The loss therefore falls on the name prefix that holds the most,
// whatever the rest of the names is and whichever delay they chose. Apply never runs this code, so
// releases may differ.

// smallShare is the fraction of all deleted topics below which a prefix is not singled out. It is less
// than one over the number of characters in topic names, so that some first character always is.
const smallShare = 100

// weighedTopic is a deleted topic with its share of the bound that is exceeded.
type weighedTopic struct {
	*DeletedTopic
	weight int
}

// ExcessDeletedTopics returns up to most topics whose deletion must become final, so that maxDeleted
// remain and they take half of max.metadata.bytes. limit is its static value, or 0 for none. The
// positions of groups do not count here, since they were admitted under the limit.
func (v *View) ExcessDeletedTopics(limit, most int) (excess []*DeletedTopic) {
	bound, weigh := maxDeleted, func(*DeletedTopic) int { return 1 }
	if v.restorable.size() <= maxDeleted {
		bound, weigh = v.SharedLimit(sharing.MetadataKey, limit)/2, v.bytesFreedBy
		if limit == 0 || v.deletedTopicBytes() <= bound {
			return nil
		}
	}
	var all []weighedTopic
	for _, d := range v.DeletedTopics() {
		if !v.undeleting(d) {
			all = append(all, weighedTopic{d, weigh(d)})
		}
	}
	over := weightOf(all) - bound
	slices.SortStableFunc(all, func(a, b weighedTopic) int { return strings.Compare(a.Topic.Name, b.Topic.Name) })
	for over > 0 && len(excess) < most {
		heaviest := slices.Clone(heaviestPrefix(all, 0, weightOf(all)/smallShare))
		slices.SortStableFunc(heaviest, func(a, b weighedTopic) int { return cmp.Compare(a.DeletedMs, b.DeletedMs) })
		chosen := map[*DeletedTopic]bool{}
		for _, t := range heaviest[:(len(heaviest)+1)/2] { // then another prefix may be the heaviest
			if over > 0 && len(excess) < most {
				excess, chosen[t.DeletedTopic] = append(excess, t.DeletedTopic), true
				over -= t.weight
			}
		}
		all = slices.DeleteFunc(all, func(t weighedTopic) bool { return chosen[t.DeletedTopic] })
	}
	return excess
}

func (v *View) bytesFreedBy(d *DeletedTopic) int {
	markers, _ := v.keptMarkers.collect(string(d.Topic.ID[:]))
	return d.ownSize() + keptMarkerSize*len(markers)
}

// heaviestPrefix narrows topics, which are sorted by name and share depth bytes of it, to the heaviest
// next byte, for as long as that weighs more than least.
func heaviestPrefix(topics []weighedTopic, depth, least int) []weighedTopic {
	if topics[0].Topic.Name == topics[len(topics)-1].Topic.Name {
		return topics
	}
	prefix := func(t weighedTopic) string { return t.Topic.Name[:min(depth+1, len(t.Topic.Name))] }
	var heaviest []weighedTopic
	weight := 0
	for rest := topics; len(rest) > 0; {
		first := prefix(rest[0])
		n := sort.Search(len(rest), func(i int) bool { return prefix(rest[i]) != first })
		if n == len(topics) {
			return heaviestPrefix(topics, depth+1, least)
		}
		if w := weightOf(rest[:n]); w > weight {
			heaviest, weight = rest[:n], w
		}
		rest = rest[n:]
	}
	if weight <= least {
		return topics
	}
	return heaviestPrefix(heaviest, depth+1, least)
}

func weightOf(topics []weighedTopic) (n int) {
	for _, t := range topics {
		n += t.weight
	}
	return n
}
