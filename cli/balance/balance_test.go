package balance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func brokers(n int, racks int) (all []Broker) {
	for i := range n {
		b := Broker{ID: int32(i + 1)}
		if racks > 0 {
			b.Rack = fmt.Sprint("r", i%racks)
		}
		all = append(all, b)
	}
	return all
}

// applyMoves returns the assignment that results from the moves.
func applyMoves(parts []Partition, moves []Move) []Partition {
	out := slices.Clone(parts)
	for _, m := range moves {
		for i := range out {
			if out[i].Topic == m.Topic && out[i].Number == m.Number {
				out[i].Replicas = m.To
			}
		}
	}
	return out
}

func TestBalancedClusterIsUnchanged(t *testing.T) {
	var parts []Partition
	for i := range int32(30) {
		parts = append(parts, Partition{Topic: "t", Number: i, Bytes: 100, Replicas: []int32{i%3 + 1, (i+1)%3 + 1, (i+2)%3 + 1}})
	}
	if moves, short := Plan(parts, brokers(3, 0)); len(moves)+len(short) > 0 {
		t.Errorf("%v, %v", moves, short)
	}
}

func TestANewBrokerGetsItsShare(t *testing.T) {
	var parts []Partition
	for i := range int32(60) {
		parts = append(parts, Partition{Topic: "t", Number: i, Bytes: 1000, Replicas: []int32{i%3 + 1, (i+1)%3 + 1, (i+2)%3 + 1}})
	}
	moves, _ := Plan(parts, brokers(4, 0))
	copied := 0
	for _, m := range moves {
		copied += len(m.Copied())
	}
	for _, l := range Loads(applyMoves(parts, moves), brokers(4, 0)) {
		if l.Replicas < 43 || l.Replicas > 47 || l.Leaders < 14 || l.Leaders > 16 {
			t.Errorf("%+v", l)
		}
	}
	if copied > 47 { // its share is 45
		t.Errorf("the plan copies %d replicas, want at most 47", copied)
	}
}

func TestOfflineBrokerKeepsItsReplicas(t *testing.T) {
	var parts []Partition
	for i := range int32(12) {
		parts = append(parts, Partition{Topic: "t", Number: i, Bytes: 100, Replicas: []int32{i%3 + 1, (i+1)%3 + 1}})
	}
	if moves, short := Plan(parts, brokers(2, 0)); len(short) > 0 || slices.ContainsFunc(moves, func(m Move) bool { return len(m.Copied()) > 0 }) {
		t.Errorf("replicas of offline broker 3 were reassigned: %v, %v", moves, short)
	}
}

// Removing a broker moves only its own replicas, even if the rest of the cluster is unbalanced.
func TestRemovalMovesOnlyThatBrokersReplicas(t *testing.T) {
	all := brokers(4, 2)
	all[3].Leave = true
	parts := append(uniformPartitions(20, 1, 3), Partition{Topic: "u", Bytes: 1000, Replicas: []int32{1, 4}})
	moves, _ := Plan(parts, all)
	if len(moves) != 1 || moves[0].Topic != "u" || !slices.Equal(moves[0].To, []int32{1, 2}) {
		t.Errorf("%d moves: %v", len(moves), moves)
	}
	if moves, _ := Plan(uniformPartitions(20, 1, 3), all); len(moves) > 0 {
		t.Errorf("removing empty broker 4 moves %d partitions", len(moves))
	}
}

// On random clusters, a plan is deterministic, keeps replicas on distinct brokers and racks, empties
// a leaving broker, needs no second pass, and raises the highest disk usage by at most 10%.
func TestPlanInvariants(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		all := brokers(2+r.IntN(9), r.IntN(4))
		var parts []Partition
		for i := range int32(r.IntN(200)) {
			p := Partition{Topic: "t", Number: i, Bytes: r.Int64N(1 << r.IntN(30))}
			for _, b := range r.Perm(len(all))[:1+r.IntN(min(3, len(all)))] {
				p.Replicas = append(p.Replicas, all[b].ID)
			}
			parts = append(parts, p)
		}
		racksOf := func(replicas []int32) int {
			seen := map[string]bool{}
			for _, b := range replicas {
				seen[all[b-1].Rack] = true
			}
			return len(seen)
		}
		leaves := r.IntN(2) == 0
		all[0].Leave = leaves
		moves, short := Plan(parts, all)
		again, _ := Plan(parts, all)
		if fmt.Sprint(moves) != fmt.Sprint(again) {
			t.Fatalf("seed %d: the plan is not deterministic", seed)
		}
		for _, m := range moves {
			sorted := slices.Sorted(slices.Values(m.To))
			if len(m.To) != len(m.Replicas) || len(slices.Compact(sorted)) != len(m.To) {
				t.Fatalf("seed %d: %+v", seed, m)
			}
			if !leaves && racksOf(m.To) < racksOf(m.Replicas) {
				t.Fatalf("seed %d: fewer racks: %+v", seed, m)
			}
		}
		for _, p := range applyMoves(parts, moves) {
			isShort := slices.ContainsFunc(short, func(s Partition) bool { return s.Number == p.Number })
			if leaves && slices.Contains(p.Replicas, 1) != isShort {
				t.Fatalf("seed %d: wrong replicas %v after removing broker 1 (too few brokers: %v)", seed, p, isShort)
			}
		}
		spread := func(parts []Partition) int64 {
			loads := Loads(parts, all)
			return slices.MaxFunc(loads, func(a, b Load) int { return int(a.Bytes - b.Bytes) }).Bytes
		}
		if more, _ := Plan(applyMoves(parts, moves), all); len(more) > 0 {
			t.Fatalf("seed %d: a second pass still moves partitions: %v", seed, more)
		}
		if all[0].Rack != all[1].Rack { // a move to another rack may fill a broker, so the bound is for partitions that need none
			most := map[string]bool{}
			for _, b := range all {
				most[b.Rack] = true
			}
			parts = slices.DeleteFunc(parts, func(p Partition) bool { return racksOf(p.Replicas) < min(len(p.Replicas), len(most)) })
			moves, _ = Plan(parts, all)
		}
		if !leaves && spread(applyMoves(parts, moves)) > spread(parts)*11/10+1 {
			t.Fatalf("seed %d: the fullest broker had %d bytes and has %d", seed, spread(parts), spread(applyMoves(parts, moves)))
		}
	}
}

// uniformPartitions returns n partitions of equal size on the same brokers.
func uniformPartitions(n int32, replicas ...int32) (parts []Partition) {
	for i := range n {
		parts = append(parts, Partition{Topic: "t", Number: i, Bytes: 1000, Replicas: replicas})
	}
	return parts
}

func TestReplicaDistribution(t *testing.T) {
	for name, c := range map[string]struct {
		parts   []Partition
		brokers []Broker
		want    []int // replicas
	}{
		"a larger disk gets more":             {uniformPartitions(40, 1), []Broker{{ID: 1, Disk: 1e6}, {ID: 2, Disk: 3e6}}, []int{10, 30}},
		"one disk of unknown size":            {uniformPartitions(40, 1), []Broker{{ID: 1, Disk: 1e6}, {ID: 2}}, []int{20, 20}},
		"a new rack gets a replica of each":   {uniformPartitions(40, 1, 3), brokers(3, 2), []int{20, 40, 20}},
		"the fullest broker can give nothing": {uniformPartitions(40, 1, 2), brokers(3, 2), []int{20, 40, 20}},
	} {
		moves, _ := Plan(c.parts, c.brokers)
		for i, l := range Loads(applyMoves(c.parts, moves), c.brokers) {
			if max(l.Replicas-c.want[i], c.want[i]-l.Replicas) > 1 {
				t.Errorf("%s: %+v, want %d replicas", name, l, c.want[i])
			}
		}
	}
}
