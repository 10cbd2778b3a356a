package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
)

// drawPlacement returns the replicas of a topic's partitions, each with its leader first. The leaders take
// turns. Two partitions in three have all replicas in log directories of the same number, so that a
// fault of the other directories must leave them alone.
func drawPlacement(random *rand.Rand, c config, t topic) (partitions [][]replica) {
	leaders := random.Perm(c.Nodes)
	for number := range int(t.partitions) {
		leader := leaders[number%c.Nodes]
		followers := slices.DeleteFunc(random.Perm(c.Nodes), func(node int) bool { return node == leader })
		var replicas []replica
		for _, node := range append([]int{leader}, followers...)[:t.Replicas] {
			dir := (number + number/3) % 3
			if dir >= min(c.Dirs, 2) {
				dir = random.IntN(c.Dirs)
			}
			replicas = append(replicas, replica{node: node + 1, dir: dir + 1})
		}
		partitions = append(partitions, replicas)
	}
	return partitions
}

// place moves the replicas that the oracle knows to where the seed puts them. A cluster derives its
// own placement from random topic IDs.
func (r *run) place() {
	random := rand.New(rand.NewPCG(r.Seed, 2))
	wanted := map[partitionID][]replica{}
	var moves kadm.AlterPartitionAssignmentsReq
	for _, t := range r.topics {
		for number, replicas := range drawPlacement(random, r.Config, t) {
			wanted[partitionID{t.name, int32(number)}] = replicas
			moves.Assign(t.name, int32(number), nodesOf(replicas))
		}
	}
	r.reassign(moves)
	r.insist("the placement on nodes", func(ctx context.Context) error {
		r.elect(event{})
		topics, misplaced := r.admin.ListTopics(ctx)
		for id, replicas := range wanted {
			if p := topics[id.topic].Partitions[id.number]; !slices.Equal(p.Replicas, nodesOf(replicas)) || int(p.Leader) != replicas[0].node {
				misplaced = fmt.Errorf("%v has the replicas %v and the leader %d", id, p.Replicas, p.Leader)
			}
		}
		return misplaced
	})
	r.insist("the placement in log directories", func(ctx context.Context) (misplaced error) {
		for id, replicas := range wanted {
			for _, to := range replicas {
				if dir, _ := r.replicaDir(to.node, id.topic, id.number); dir != to.dir {
					results, err := r.admin.AlterBrokerReplicaLogDirs(ctx, int32(to.node), kadm.AlterReplicaLogDirsReq{
						r.dirs[to.node][to.dir-1]: {id.topic: {id.number: {}}},
					})
					misplaced = fmt.Errorf("%v is in log directory %d of node %d: %v, %v", id, dir, to.node, results, err)
				}
			}
		}
		return misplaced
	})
}

func nodesOf(replicas []replica) (nodes []int32) {
	for _, r := range replicas {
		nodes = append(nodes, int32(r.node))
	}
	return nodes
}
