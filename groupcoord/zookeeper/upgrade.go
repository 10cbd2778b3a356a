package zookeeper

import (
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// removeLeftovers removes reservations, which Apply created below state.PlainClaimsLevel, and the fetch blocks
// that a coordinator of version 0.2.0 stored. A reservation keeps other consumers from claiming an
// expired member's partition. A fetch block barred one connection from fetching a partition.
func (gn *generation) removeLeftovers() {
	mayPropose := gn.sched.mayPropose()
	if !mayPropose {
		return
	}
	if gn.row != nil && len(gn.row.Reserved) > 0 {
		release := &statepb.ReleaseOwners{Group: gn.name, Session: int64(gn.row.Reserved[0].Session)}
		for _, r := range gn.row.Reserved {
			if int64(r.Session) == release.Session {
				release.Owned = append(release.Owned, &statepb.OwnedPartition{Topic: r.Topic, Partition: r.Partition})
			}
		}
		gn.sched.propose(&statepb.Command{Body: &statepb.Command_ReleaseOwners{ReleaseOwners: release}})
		return
	}
	var blocked []*statepb.FencedFetch
	gn.View.FetchBlocks(func(f *state.FetchBlock) bool {
		if f.Group == gn.name {
			blocked = append(blocked, &statepb.FencedFetch{
				Broker:    int32(f.Broker),
				Epoch:     uint64(f.Epoch),
				Conn:      f.Conn,
				Topic:     f.Topic,
				Partition: f.Partition,
			})
		}
		return true
	})
	if len(blocked) > 0 {
		lift := &statepb.FenceFetches{Group: gn.name, Lift: true, Fetches: blocked}
		gn.sched.propose(&statepb.Command{Body: &statepb.Command_FenceFetches{FenceFetches: lift}})
	}
}
