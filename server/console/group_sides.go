package console

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// separateSide labels the members and offsets of a group's separate ZooKeeper side.
const separateSide = "ZooKeeper side"

// zooKeeperSideState returns the state, in Kafka's terms, of a separate ZooKeeper side that has members or
// offsets. Otherwise it returns "".
func zooKeeperSideState(v *state.View, group string) (word string) {
	v.SeparatePositions(group, func(state.Position) { word = "Empty" })
	v.SeparateMembers(group, func(string, *state.Znode) bool { word = "Stable"; return false })
	return word
}

// addSeparateMembers adds the consumers of a separate ZooKeeper side, which the coordinator does not know.
func (b *groupBody) addSeparateMembers(v *state.View) {
	claimed := v.Claimed(b.Name)
	v.SeparateMembers(b.Name, func(memberID string, z *state.Znode) bool {
		r := memberRow{ID: memberID, Client: memberID, Kind: display.ZooKeeper, separate: true}
		if session, ok := v.Session(z.Stat.Session()); ok {
			r.Host = session.Host
		}
		for _, topic := range slices.Sorted(maps.Keys(claimed[memberID])) {
			r.add(topic, claimed[memberID][topic])
		}
		b.members = append(b.members, r)
		return true
	})
}

// groupKind is the type of a group with the given kinds of members.
func groupKind(v *state.View, g *state.Group, members []string) string {
	kind := display.GroupKind(members, g.ProtocolType, g.Consumer)
	if kind == display.Mixed && zooKeeperSideState(v, g.Name) == "Stable" {
		return "separate sides"
	}
	return kind
}
