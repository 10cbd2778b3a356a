package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/fetchgate"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// ZooKeeper-based consumers do not see the live members and partitions, but a generation: the snapshot of
// them that the coordinator last published (state.ZooKeeperGroup). A change reaches them only with the next
// generation.

// Withheld maps a group and gate to the partitions that the gate keeps from the group's consumers.
type Withheld map[groupGate][]id.TopicPartition

type groupGate struct {
	group string
	gate  state.Gate
}

// Withheld returns this broker's delayed fetches and, on the coordinator, the partitions that wait
// for a new generation.
func (hm *Monitor) Withheld() Withheld {
	w := Withheld{}
	if kafka := hm.Ports.Kafka(); kafka != nil {
		delays, _ := kafka.FetchDelays()
		w.addDelays(delays)
	}
	if hm.Peers.IsController() {
		w.addUnpublished(hm.Raft.View())
	}
	return w
}

func (w Withheld) addDelays(delays []fetchgate.Delay) {
	for _, d := range delays {
		key := groupGate{d.Group, d.Gate}
		w[key] = append(w[key], d.Partitions...)
	}
}

// addUnpublished adds the unowned partitions that members cannot know about: new ones, and those of a
// member that left but is still in the published generation.
func (w Withheld) addUnpublished(v *state.View) {
	v.ZooKeeperGroups(func(g *state.ZooKeeperGroup) bool {
		if !v.HasConsumers(g.Group) {
			return true
		}
		// A placeholder stands in for the group's Kafka-protocol members, and has no registration.
		departed := slices.ContainsFunc(g.Members, func(m *state.Shown) bool {
			_, registered := v.Znode(state.GroupDir(g.Group) + "/ids/" + m.ID)
			return !registered && !m.Placeholder
		})
		key := groupGate{g.Group, state.GateBarrier}
		for _, shown := range g.Topics {
			first := shown.Partitions
			if departed {
				first = 0
			}
			t, exists := v.Topic(shown.Name)
			for p := first; exists && p < t.Partitions; p++ {
				if h := v.Holding(g.Group, t.Name, p); h.Owner == nil && !h.ByMember() {
					w[key] = append(w[key], id.TopicPartition{Topic: t.Name, Partition: p})
				}
			}
		}
		return true
	})
}

func (w Withheld) Count() (n int) {
	for _, partitions := range w {
		n += len(partitions)
	}
	return n
}

// Findings returns a sentence for `cluster doctor` per group and gate.
func (w Withheld) Findings() (all []string) {
	const maxNamed = 5
	for key, partitions := range w {
		var names []string
		for _, p := range partitions[:min(len(partitions), maxNamed)] {
			names = append(names, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
		}
		if more := len(partitions) - maxNamed; more > 0 {
			names = append(names, fmt.Sprintf("and %d more", more))
		}
		all = append(all,
			fmt.Sprintf("The %s gate of group %q is withholding %s. "+
				"If this lasts longer than 2 s, run `barnabas group explain` on the group, or add the gate to its %s.",
				key.gate, key.group, strings.Join(names, ", "), state.GatesOff))
	}
	slices.Sort(all)
	return all
}
