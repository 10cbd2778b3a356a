package balance

import (
	"cmp"
	"slices"
)

// Grow adds replicas to the selected partitions until each has factor of them, and moves none. It
// prefers the racks that a partition uses least, then the brokers with the fewest replicas among
// all partitions. There must be at least factor brokers.
func Grow(selected, all []Partition, brokers []Broker, factor int) (moves []Move) {
	rackOf, replicas := map[int32]string{}, map[int32]int{}
	for i, load := range Loads(all, brokers) {
		rackOf[load.Broker], replicas[load.Broker] = brokers[i].Rack, load.Replicas
	}
	for _, p := range selected {
		to := slices.Clone(p.Replicas)
		for len(to) < factor {
			inRack := map[string]int{}
			for _, b := range to {
				inRack[rackOf[b]]++
			}
			candidates := slices.DeleteFunc(slices.Clone(brokers), func(b Broker) bool { return slices.Contains(to, b.ID) })
			best := slices.MinFunc(candidates, func(a, b Broker) int {
				return cmp.Or(inRack[a.Rack]-inRack[b.Rack], replicas[a.ID]-replicas[b.ID], cmp.Compare(a.ID, b.ID))
			})
			to = append(to, best.ID)
			replicas[best.ID]++
		}
		if len(to) > len(p.Replicas) {
			moves = append(moves, Move{p, to})
		}
	}
	return moves
}
