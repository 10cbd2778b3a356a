package ztree

import (
	"errors"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Writes to /brokers/topics/<topic>. That znode is rendered from the topic in the metadata. Creating it creates
// the topic, and setting its data may add partitions. Other writes are rejected.

// topicDoc is the JSON in /brokers/topics/<t>.
type topicDoc struct {
	Partitions map[string][]int32 `json:"partitions"`
	Adding     map[string][]int32 `json:"adding_replicas"`
	Removing   map[string][]int32 `json:"removing_replicas"`
}

var errPartitionGaps = errors.New("partitions must be numbered from 0 without gaps")

// assignments returns the partition map in the order of its partitions.
func (doc *topicDoc) assignments() ([]*statepb.Assignment, error) {
	out := make([]*statepb.Assignment, len(doc.Partitions))
	for k, replicas := range doc.Partitions {
		p, ok := state.ParsePartition(k)
		if !ok || int(p) >= len(out) {
			return nil, errPartitionGaps
		}
		out[p] = &statepb.Assignment{Replicas: replicas}
	}
	if len(out) == 0 {
		return nil, errors.New("no partitions")
	}
	return out, nil
}

// planTopic plans a write to a topic's znode or to one below it, whose remaining path is p.Rest.
func (tr Tree) planTopic(w Write, p state.Path, topicID []byte) Plan {
	writesAssignments := len(p.Rest) == 0 && (w.Op == jute.OpCreate || w.Op == jute.OpSetData)
	if !writesAssignments || w.hasCreateFlags() {
		return tr.planReadOnly(w)
	}
	t, exists := tr.s.Topic(p.Topic)
	// An internal topic cannot be written. But a create fails with NODE_EXISTS as for any other topic.
	createsExisting := w.Op == jute.OpCreate && exists
	switch {
	case state.InternalTopic(p.Topic) && !createsExisting:
		return refuse(statepb.Code_NO_AUTH, "topic %s is internal and cannot be changed", p.Topic)
	case w.Op == jute.OpCreate && exists:
		return refuse(statepb.Code_NODE_EXISTS, "topic %s exists", p.Topic)
	case w.Op == jute.OpSetData && !exists:
		return refuse(statepb.Code_NO_NODE, "topic %s does not exist", p.Topic)
	case w.Op == jute.OpSetData && w.Version != -1 && w.Version != t.Stat.Version:
		return refuse(statepb.Code_BAD_VERSION, "%s is at version %d", w.Path, t.Stat.Version)
	}
	var doc topicDoc
	if err := decode(w.Data, &doc); err != nil {
		return refuse(statepb.Code_INVALID, "%s: %v", w.Path, err)
	}
	assignments, err := doc.assignments()
	if err != nil {
		return refuse(statepb.Code_INVALID, "%s: %v", w.Path, err)
	}
	if !tr.inProgress(p.Topic, doc.Adding, (*state.Partition).Arriving) || !tr.inProgress(p.Topic, doc.Removing, removing) {
		return refuse(statepb.Code_NO_AUTH,
			"%s: adding_replicas and removing_replicas cannot be changed here; use %s to move replicas",
			w.Path, reassignPath)
	}
	if w.Op == jute.OpCreate {
		if why := tr.s.WouldSplit(p.Topic); why != "" {
			return refuse(statepb.Code_NO_AUTH, "%s: %s", w.Path, why)
		}
		// Old tools write /config/topics/<topic> before they create the topic. KeepConfig preserves that.
		plan := command(&statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: &statepb.CreateTopic{
			Name: p.Topic, TopicId: topicID, Assignments: assignments, KeepConfig: true}}})
		plan.Path = w.Path
		plan.length = len(assignmentsJSON(assignments))
		return plan
	}
	return tr.planGrowth(w, t, assignments)
}

// inProgress reports whether each list of a written adding_replicas or removing_replicas is empty, or
// repeats what the topic's znode has. Tools that add partitions write these fields back.
func (tr Tree) inProgress(topic string, written map[string][]int32, current func(*state.Partition) []id.BrokerID) bool {
	for name, replicas := range written {
		if len(replicas) == 0 {
			continue
		}
		n, ok := state.ParsePartition(name)
		if !ok {
			return false
		}
		if p, ok := tr.s.Partition(topic, n); !ok || !sameReplicas(current(p), replicas) {
			return false
		}
	}
	return true
}

// planGrowth plans an update of a topic's partition map. It may add partitions but not change
// existing ones.
func (tr Tree) planGrowth(w Write, t *state.Topic, assignments []*statepb.Assignment) Plan {
	same := len(assignments) >= int(t.Partitions)
	tr.s.Partitions(t.Name, func(n int32, p *state.Partition) bool {
		same = same && sameReplicas(p.Replicas, assignments[n].Replicas)
		return same
	})
	length := len(assignmentsJSON(assignments)) + len(tr.appendMoves(nil, t))
	switch {
	case !same:
		return refuse(statepb.Code_NO_AUTH,
			"%s: partitions can only be added here; use /admin/reassign_partitions to move replicas",
			w.Path)
	case len(assignments) == int(t.Partitions):
		return Plan{Unchanged: new(stat(&t.Stat, length))} // no-op: no watch fires
	}
	grow := &statepb.CreatePartitions{Name: t.Name, From: t.Partitions, Assignments: assignments[t.Partitions:]}
	grow.NextVersion = w.Version + 1 // 0 for a write with version -1, which matches any
	plan := command(&statepb.Command{Body: &statepb.Command_CreatePartitions{CreatePartitions: grow}})
	// The command holds only the partitions from t.Partitions on. If another write adds partitions first, it
	// is STALE, and ReplanIfStale has the caller plan again from a newer view.
	plan.ReplanIfStale = true
	plan.length = length
	return plan
}

func sameReplicas(have []id.BrokerID, want []int32) bool {
	return slices.EqualFunc(have, want, func(a id.BrokerID, b int32) bool { return int32(a) == b })
}
