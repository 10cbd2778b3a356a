package state

import (
	"bytes"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A mirror copies topics from another cluster, its source, until a promotion makes the copies writable. Nothing
// fences the source's producers then, so the mirror keeps watching the originals for late writes. What it has seen is
// stored, because the source may be gone when somebody asks. For each partition, Ends has the highest log end seen,
// and Accounted the end at the promotion, or when an operator last dismissed the late writes.

// WatchCommand returns the command that updates the watched topics of a mirror.
func WatchCommand(c *statepb.UpdateWatchedTopics) *statepb.Command {
	return &statepb.Command{Level: CutoverLevel, Body: &statepb.Command_UpdateWatchedTopics{UpdateWatchedTopics: c}}
}

// updateWatchedTopics never lowers an offset, so observations and dismissals may apply in any order. Only the
// offsets of a recreated topic begin again.
func (s *mirrorsOwner) updateWatchedTopics(c *statepb.UpdateWatchedTopics) *statepb.Result {
	old, r := s.mirror(c.Mirror)
	if r != nil {
		return r
	}
	known := old.Watched.GetTopics()
	removed := slices.Clone(c.Remove)
	var updated []*statepb.WatchedTopic
	for _, t := range c.Topics {
		i, found := slices.BinarySearchFunc(known, t.Name, func(w *statepb.WatchedTopic, name string) int {
			return strings.Compare(w.Name, name)
		})
		if !found {
			continue
		}
		if was := known[i]; bytes.Equal(was.SourceTopicId, t.SourceTopicId) {
			t = &statepb.WatchedTopic{Name: t.Name, SourceTopicId: t.SourceTopicId,
				Accounted: higherOffsets(was.Accounted, t.Accounted), Ends: higherOffsets(was.Ends, t.Ends)}
		}
		removed, updated = append(removed, t.Name), append(updated, t)
	}
	m := *old
	m.Watched = replaceWatched(old.Watched, removed, updated)
	s.mirrors.put(m.Name, &m)
	return &statepb.Result{}
}

// higherOffsets returns the higher offset of each partition.
func higherOffsets(a, b []int64) []int64 {
	higher := make([]int64, max(len(a), len(b)))
	copy(higher, a)
	for n, offset := range b {
		higher[n] = max(higher[n], offset)
	}
	return higher
}

// replaceWatched returns a new list, or nil if that would be empty.
func replaceWatched(old *statepb.WatchedTopics, remove []string, add []*statepb.WatchedTopic) *statepb.WatchedTopics {
	remove = slices.Sorted(slices.Values(remove))
	topics := slices.Clone(add)
	for _, t := range old.GetTopics() {
		if _, removed := slices.BinarySearch(remove, t.Name); !removed {
			topics = append(topics, t)
		}
	}
	if len(topics) == 0 {
		return nil
	}
	slices.SortStableFunc(topics, func(a, b *statepb.WatchedTopic) int { return strings.Compare(a.Name, b.Name) })
	return &statepb.WatchedTopics{Topics: topics}
}
