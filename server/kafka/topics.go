package kafka

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// topicSpec is a requested topic, before validation.
type topicSpec struct {
	name        string
	partitions  int32             // -1: the broker's default
	replication int16             // -1: the broker's default
	assignments map[int32][]int32 // by partition; empty for automatic placement
	configs     map[string]string
}

// topicPlan is a validated topic with its ID and replica assignments.
type topicPlan struct {
	name        string
	id          id.TopicID
	assignments []*statepb.Assignment
	configs     map[string]string
}

func (p *topicPlan) command() *statepb.Command {
	c := &statepb.CreateTopic{Name: p.name, TopicId: p.id[:], Assignments: p.assignments, Configs: protoEntries(p.configs)}
	return &statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: c}}
}

// replication is the largest number of replicas that a partition gets.
func (p *topicPlan) replication() int16 {
	n := 0
	for _, a := range p.assignments {
		n = max(n, len(a.Replicas))
	}
	return int16(n)
}

// planTopic validates a topicSpec and places its replicas. The error codes are those of
// kafka.server.AdminManager.
func (b *broker) planTopic(v *state.View, w *topicSpec) (*topicPlan, *fault) {
	if why := state.ValidTopicName(w.name); why != "" {
		return nil, faultOf(kerr.InvalidTopicException, why)
	}
	if _, ok := v.Topic(w.name); ok {
		return nil, faultOf(kerr.TopicAlreadyExists, fmt.Sprintf("Topic '%s' already exists.", w.name))
	}
	if w.name == metadataTopic {
		return nil, faultOf(kerr.InvalidRequest, "the topic name "+metadataTopic+" is reserved for the metadata log")
	}
	if f := configKinds[kmsg.ConfigResourceTypeTopic].accept(w.configs, w.configs); f != nil {
		return nil, f
	}
	if f := b.checkTiering(v, w.name, nil, configEntries(w.configs)); f != nil {
		return nil, f
	}
	p := &topicPlan{name: w.name, configs: w.configs}
	_, _ = rand.Read(p.id[:]) // never fails (crypto/rand)
	if len(w.assignments) > 0 {
		if w.partitions != -1 || w.replication != -1 {
			return nil, faultOf(kerr.InvalidRequest,
				"specify either replica assignments or a partition count and replication factor, not both")
		}
		var f *fault
		p.assignments, f = validateAssignments(v, w.assignments, 0, len(w.assignments[0]))
		return p, f
	}
	n := w.partitions
	if n == -1 {
		n = b.cfg.NumPartitions
	}
	if n < 1 || n > state.MaxPartitions {
		return nil, faultOf(kerr.InvalidPartitions, fmt.Sprintf("the partition count must be between 1 and %d, not %d",
			state.MaxPartitions, n))
	}
	rf := int(w.replication)
	if rf == -1 {
		rf = b.defaultReplication(v)
	}
	brokers, f := placementBrokers(v, rf)
	if f != nil {
		return nil, f
	}
	start, shift := seeds(p.id)
	p.assignments = place(brokers, 0, n, rf, start, shift)
	return p, nil
}

// placementBrokers returns the live brokers, sorted by ID. If there are fewer than rf, it fills up
// to rf with the offline brokers that hold the most replicas, so that a topic created during a
// restart gets its full replication factor.
func placementBrokers(v *state.View, rf int) ([]*state.Broker, *fault) {
	if rf < 1 {
		return nil, faultOf(kerr.InvalidReplicationFactor, fmt.Sprintf("the replication factor must be at least 1, not %d", rf))
	}
	brokers, all := state.WithBrokerRole(v.LiveBrokers()), state.WithBrokerRole(v.RegisteredBrokers())
	if rf <= len(brokers) {
		return brokers, nil
	}
	if rf > len(all) {
		return nil, faultOf(kerr.InvalidReplicationFactor, fmt.Sprintf(
			"replication factor %d exceeds the number of registered brokers (%d)",
			rf, len(all)))
	}
	if rf == len(all) {
		return all, nil
	}
	replicas := map[id.BrokerID]int{}
	v.Topics(func(t *state.Topic) bool {
		v.Partitions(t.Name, func(_ int32, p *state.Partition) bool {
			for _, b := range p.Replicas {
				replicas[b]++
			}
			return true
		})
		return true
	})
	away := slices.DeleteFunc(all, func(b *state.Broker) bool { return b.Liveness == state.Live })
	slices.SortFunc(away, func(a, b *state.Broker) int {
		return cmp.Or(replicas[b.ID]-replicas[a.ID], cmp.Compare(b.Epoch, a.Epoch))
	})
	brokers = append(brokers, away[:rf-len(brokers)]...)
	slices.SortFunc(brokers, func(a, b *state.Broker) int { return cmp.Compare(a.ID, b.ID) })
	return brokers, nil
}

// defaultReplication returns the replication factor for topics that specify none.
func (b *broker) defaultReplication(v *state.View) int {
	if b.cfg.ReplicationFactor > 0 {
		return int(b.cfg.ReplicationFactor)
	}
	rf, live := min(3, len(state.WithBrokerRole(v.RegisteredBrokers()))), len(state.WithBrokerRole(v.LiveBrokers()))
	if live < (rf+1)/2 { // the topic could not reach its default min ISR
		rf = live
	}
	return max(1, rf)
}

// validateAssignments checks a client's manual assignments, whose partition numbers must be
// consecutive and start at from. Each partition needs rf replicas.
func validateAssignments(v *state.View, byPartition map[int32][]int32, from int32, rf int) ([]*statepb.Assignment, *fault) {
	out := make([]*statepb.Assignment, len(byPartition))
	for i := range out {
		n := from + int32(i)
		replicas, ok := byPartition[n]
		if !ok {
			return nil, faultOf(kerr.InvalidReplicaAssignment, fmt.Sprintf(
				"partition numbers must be consecutive from %d; partition %d is missing",
				from, n))
		}
		if len(replicas) == 0 {
			return nil, faultOf(kerr.InvalidReplicaAssignment, fmt.Sprintf("partition %d needs at least one replica", n))
		}
		for j, r := range replicas {
			if row, ok := v.Broker(id.BrokerID(r)); !ok {
				return nil, faultOf(kerr.InvalidReplicaAssignment, fmt.Sprintf(
					"The manual partition assignment includes broker %d, but no such broker is registered.",
					r))
			} else if row.ControllerOnly {
				return nil, faultOf(kerr.InvalidReplicaAssignment,
					fmt.Sprintf("node %d has process.roles=controller and cannot hold replicas", r))
			}
			if slices.Contains(replicas[:j], r) {
				return nil, faultOf(kerr.InvalidReplicaAssignment, fmt.Sprintf(
					"The manual partition assignment includes the broker %d more than once.",
					r))
			}
		}
		if len(replicas) != rf {
			return nil, faultOf(kerr.InvalidReplicaAssignment, fmt.Sprintf("The manual partition assignment includes a partition with %d replica(s), "+
				"but this is not consistent with previous partitions, which have %d replica(s).", len(replicas), rf))
		}
		out[i] = &statepb.Assignment{Replicas: replicas}
	}
	return out, nil
}
