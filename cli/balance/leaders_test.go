package balance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// roundRobin returns a topic on the first n brokers, placed as at its creation.
func roundRobin(name string, partitions, factor, n, first int, bytes int64) (parts []Partition) {
	for i := range partitions {
		p := Partition{Topic: name, Number: int32(i), Bytes: bytes}
		for r := range factor {
			p.Replicas = append(p.Replicas, int32((first+i+r)%n+1))
		}
		parts = append(parts, p)
	}
	return parts
}

// leaders counts each broker's preferred leaderships in a topic, or in all topics for "".
func leaders(parts []Partition, all []Broker, topic string) []int {
	counts := make([]int, len(all))
	for _, p := range parts {
		if topic == "" || p.Topic == topic {
			counts[p.Replicas[0]-1]++
		}
	}
	return counts
}

func gap(counts []int) int { return slices.Max(counts) - slices.Min(counts) }

func TestIdlePartitionsDoNotPileUpABusyTopicsLeaders(t *testing.T) {
	for first := range 3 {
		parts := append(roundRobin("offsets", 50, 3, 3, 0, 0), roundRobin("orders", 12, 3, 3, first, 1e6)...)
		moves, _ := Plan(parts, brokers(4, 0))
		for _, topic := range []string{"orders", "offsets", ""} {
			if got := leaders(applyMoves(parts, moves), brokers(4, 0), topic); gap(got) > 1 {
				t.Errorf("leaders of %q: %v", topic, got)
			}
		}
	}
}

// The new broker gets replicas of only some topics, so it must lead more than its share of those.
func TestNewBrokerLeadsItsShareOfUnequalTopics(t *testing.T) {
	var parts []Partition
	for i := 1; i <= 20; i++ {
		parts = append(parts, roundRobin(fmt.Sprint("t", i), 12, 3, 3, i, int64(2000*i*i))...)
	}
	moves, _ := Plan(parts, brokers(4, 0))
	if got := leaders(applyMoves(parts, moves), brokers(4, 0), ""); gap(got) > 4 {
		t.Errorf("leaders: %v", got)
	}
}

func TestTopicsAreEvenedOutAlthoughTheTotalsAreEven(t *testing.T) {
	parts := []Partition{{"a", 0, []int32{1, 2}, 1}, {"a", 1, []int32{1, 2}, 1}, {"b", 0, []int32{2, 1}, 1}, {"b", 1, []int32{2, 1}, 1}}
	moves, _ := Plan(parts, brokers(2, 0))
	for _, topic := range []string{"a", "b"} {
		if got := leaders(applyMoves(parts, moves), brokers(2, 0), topic); gap(got) > 0 {
			t.Errorf("leaders of %s: %v", topic, got)
		}
	}
}

// randomTopics returns topics with mixed replication factors on the first n brokers. Half have one partition.
func randomTopics(r *rand.Rand, n int, factor func() int) (parts []Partition) {
	for i := range 1 + r.IntN(40) {
		partitions := 1
		if r.IntN(2) == 0 {
			partitions += r.IntN(24)
		}
		topic := roundRobin(fmt.Sprint("t", i), partitions, factor(), n, r.IntN(n), r.Int64N(1<<r.IntN(30)))
		if r.IntN(3) == 0 { // the lowest broker leads wherever it can
			for _, p := range topic {
				slices.Sort(p.Replicas)
			}
		}
		parts = append(parts, topic...)
	}
	return parts
}

// After a broker has joined a cluster with or without racks, no follower leads fewer partitions of a
// topic than its leader by two or more unless it leads more in total, and the reverse. No move only
// reorders followers, and a second plan is empty.
func TestLeaderInvariants(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		all := brokers(4+r.IntN(6), r.IntN(4))
		parts := randomTopics(r, len(all)-1, func() int { return 1 + r.IntN(3) })
		moves, _ := Plan(parts, all)
		for _, m := range moves {
			if len(m.Copied()) == 0 && m.To[0] == m.Replicas[0] {
				t.Fatalf("seed %d: a move without effect: %+v", seed, m)
			}
		}
		after := applyMoves(parts, moves)
		total := leaders(after, all, "")
		for _, p := range after {
			ofTopic := leaders(after, all, p.Topic)
			for _, follower := range p.Replicas[1:] {
				topicGap := ofTopic[p.Replicas[0]-1] - ofTopic[follower-1]
				totalGap := total[p.Replicas[0]-1] - total[follower-1]
				if topicGap >= 2 && totalGap >= 0 || totalGap >= 2 && topicGap >= 1 {
					t.Fatalf("seed %d: broker %d should lead %+v: topic %v, total %v", seed, follower, p, ofTopic, total)
				}
			}
		}
		if more, _ := Plan(after, all); len(more) > 0 {
			t.Fatalf("seed %d: a second plan moves %v", seed, more)
		}
	}
}

// Where every broker has every partition, nothing limits the choice of leaders. A topic stays
// uneven by two where evening it out would do as much harm to the totals.
func TestLeadersAreEvenWithReplicasEverywhere(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 2))
		all := brokers(2+r.IntN(4), r.IntN(3))
		parts := randomTopics(r, len(all), func() int { return len(all) })
		moves, _ := Plan(parts, all)
		after := applyMoves(parts, moves)
		if got := leaders(after, all, ""); gap(got) > 1 {
			t.Fatalf("seed %d: totals %v", seed, got)
		}
		for _, p := range after {
			if got := leaders(after, all, p.Topic); gap(got) > 2 {
				t.Fatalf("seed %d: leaders of %s: %v", seed, p.Topic, got)
			}
		}
	}
}
