package mirror

import (
	"context"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

// A consumer that commits rarely leaves its offsets unchanged for a whole quiet period. Only its membership shows that
// it still runs at the source.

// readMembers returns the mirror's groups that have members at the source. It precedes the reading of offsets, which
// are final for a group without members.
func (r *round) readMembers(ctx context.Context) source.Membership {
	if r.mirror.Groups == "" {
		return nil
	}
	members, err := r.remote.Members(ctx, r.groups.matches)
	if err != nil {
		r.problems.add("groups", "cannot read their members at the source: "+err.Error())
	}
	return members
}

// readersAtSource returns, for each of the topics, the sorted groups whose members read it at the source. If a
// subscription is unknown, the group's offsets stand in for it.
func readersAtSource(topics []*state.Topic, members source.Membership, offsets map[string]*source.Group) map[string][]string {
	wanted := map[string]bool{}
	for _, t := range topics {
		wanted[t.Name] = true
	}
	readers := map[string][]string{}
	for _, group := range slices.Sorted(maps.Keys(members)) {
		read := slices.Clone(members[group].Topics)
		if g := offsets[group]; g != nil && members[group].MayReadOthers {
			for tp := range g.Offsets {
				read = append(read, tp.Topic)
			}
		}
		slices.Sort(read)
		for _, topic := range slices.Compact(read) {
			if wanted[topic] {
				readers[topic] = append(readers[topic], group)
			}
		}
	}
	return readers
}
