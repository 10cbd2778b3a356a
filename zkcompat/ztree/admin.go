package ztree

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Kafka's tools make requests to the controller by writing these znodes. Except for reassignments, a
// request completes before the reply, so its znode never appears and its create mode is irrelevant.
const (
	deleteDir     = "/admin/delete_topics/"
	reassignPath  = state.ReassignedPath
	preferredPath = "/admin/preferred_replica_election"
)

// planAdmin plans a request to the controller. ok is false for other writes.
//
// In a Plan, Path is the created path for the reply, ToleratedError a code that counts as success, and Then a second
// command that applies atomically with the first. NeedsCurrentTree makes the server catch up with the Raft leader and
// plan again. A Plan without a command or a code is a successful no-op.
func (tr Tree) planAdmin(w Write) (p Plan, ok bool) {
	topic, deletes := strings.CutPrefix(w.Path, deleteDir)
	deletes = deletes && !strings.Contains(topic, "/")
	switch creates := w.Op == jute.OpCreate; {
	case creates && deletes && w.Sequential:
		return refuse(statepb.Code_INVALID, "%s: a request to delete a topic cannot be sequential", w.Path), true
	case creates && deletes:
		p = command(&statepb.Command{Body: &statepb.Command_DeleteTopic{DeleteTopic: &statepb.DeleteTopic{Name: topic}}})
		p.Path, p.ToleratedError = w.Path, statepb.Code_UNKNOWN_TOPIC // Kafka's controller ignores an unknown topic too
		return p, true
	case creates && strings.HasPrefix(w.Path, reassignPath+"/"):
		if _, moving := tr.s.Znode(reassignPath); moving { // a child would outlast the request, and block the next
			return refuse(statepb.Code_NO_AUTH, "%s: %s cannot have children", w.Path, reassignPath), true
		}
		return refuse(statepb.Code_NO_NODE, "%s does not exist", reassignPath), true
	case w.Sequential: // the name differs from the request's
		return Plan{}, false
	case creates && w.Path == preferredPath:
		p = tr.planPreferred(w)
	case creates && w.Path == reassignPath:
		p = tr.planReassignment(w)
	case w.Op == jute.OpSetData && w.Path == reassignPath:
		p = tr.planMoreReassignments(w)
	default:
		return Plan{}, false
	}
	// These plans omit partitions that are missing or need no change, which a lagging view would get wrong.
	p.NeedsCurrentTree = true
	return p, true
}

// requested is an existing partition that a request names.
type requested struct {
	topic    *state.Topic
	number   int32
	row      *state.Partition
	replicas []int32 // of a reassignment
}

// requestedPartitions returns the partitions of a request, ordered by topic. As in Kafka, it ignores
// those that do not exist, and the last entry for a partition counts.
func (tr Tree) requestedPartitions(data []byte) ([]requested, error) {
	var doc struct {
		Partitions []struct {
			Topic     *string `json:"topic"`
			Partition *int32  `json:"partition"`
			Replicas  []int32 `json:"replicas"`
		} `json:"partitions"`
	}
	if err := decode(data, &doc); err != nil {
		return nil, err
	}
	last := map[id.TopicPartition]requested{}
	for _, p := range doc.Partitions {
		if p.Topic == nil || p.Partition == nil {
			return nil, errors.New("each element of partitions needs a topic and a partition")
		}
		if row, ok := tr.s.Partition(*p.Topic, *p.Partition); ok {
			t, _ := tr.s.Topic(*p.Topic)
			last[id.TopicPartition{Topic: t.Name, Partition: *p.Partition}] = requested{t, *p.Partition, row, p.Replicas}
		}
	}
	return slices.SortedFunc(maps.Values(last), func(a, b requested) int {
		return cmp.Or(bytes.Compare(a.topic.ID[:], b.topic.ID[:]), cmp.Compare(a.number, b.number))
	}), nil
}

// planReassignment plans the creation of reassignPath. The znode exists until all partitions have
// moved, so only one request runs at a time, as in Kafka.
func (tr Tree) planReassignment(w Write) Plan {
	if _, ok := tr.s.Znode(reassignPath); ok {
		return refuse(statepb.Code_NODE_EXISTS, "%s exists: a partition reassignment is in progress", w.Path)
	}
	plan := tr.planMoves(w)
	plan.Path = w.Path
	return plan
}

// planMoreReassignments plans a setData on reassignPath, with which Cruise Control adds moves to those
// in progress. As in Kafka up to 1.0, they are carried out, and those that the data omits continue.
func (tr Tree) planMoreReassignments(w Write) Plan {
	if _, ok := tr.s.Znode(reassignPath); !ok {
		return refuse(statepb.Code_NO_NODE, "%s does not exist", w.Path)
	}
	moves := tr.planMoves(w)
	if moves.Code != statepb.Code_OK {
		return moves
	}
	plan := planStored(w) // checks and raises the version, and fires watches
	plan.Then = moves.Command
	return plan
}

// planMoves reassigns the requested partitions whose target differs. The plan is a no-op if there is none.
func (tr Tree) planMoves(w Write) Plan {
	partitions, err := tr.requestedPartitions(w.Data)
	if err != nil {
		return refuse(statepb.Code_INVALID, "%s: %v", w.Path, err)
	}
	cmd := &statepb.ReassignPartitions{}
	for _, p := range partitions {
		if sameReplicas(p.row.Target(), p.replicas) {
			continue
		}
		if err := tr.checkReplicas(p.replicas); err != nil {
			return refuse(statepb.Code_INVALID, "%s: %s-%d: %v", w.Path, p.topic.Name, p.number, err)
		}
		cmd.Reassignments = append(cmd.Reassignments, &statepb.Reassignment{
			TopicId:   p.topic.ID[:],
			Partition: p.number,
			Replicas:  p.replicas,
		})
	}
	if len(cmd.Reassignments) == 0 {
		return Plan{}
	}
	return command(&statepb.Command{Body: &statepb.Command_ReassignPartitions{ReassignPartitions: cmd}})
}

// checkReplicas rejects a target that the state machine would. That refuses partitions one by one,
// which the reply to a znode write cannot express.
func (tr Tree) checkReplicas(replicas []int32) error {
	if len(replicas) == 0 {
		return errors.New("the replica list must not be empty")
	}
	for i, n := range replicas {
		switch b, ok := tr.s.Broker(id.BrokerID(n)); {
		case !ok:
			return fmt.Errorf("broker %d is not registered", n)
		case b.ControllerOnly:
			return fmt.Errorf("node %d has process.roles=controller and cannot hold replicas", n)
		case slices.Contains(replicas[:i], n):
			return fmt.Errorf("the replica list contains broker %d more than once", n)
		}
	}
	return nil
}

// planPreferred makes the first replica of each partition the leader where it is live and in sync.
func (tr Tree) planPreferred(w Write) Plan {
	partitions, err := tr.requestedPartitions(w.Data)
	if err != nil {
		return refuse(statepb.Code_INVALID, "%s: %v", w.Path, err)
	}
	elect := &statepb.ElectLeaders{}
	for _, p := range partitions {
		first := p.row.Replicas[0]
		if b, ok := tr.s.Broker(first); ok && b.Liveness == state.Live && p.row.Leader != first && slices.Contains(p.row.ISR, first) {
			elect.Elections = append(elect.Elections, &statepb.Election{TopicId: p.topic.ID[:], Partition: p.number,
				PartitionEpoch: int32(p.row.Epoch), Leader: int32(first)})
		}
	}
	if len(elect.Elections) == 0 {
		return Plan{Path: w.Path}
	}
	plan := command(&statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: elect}})
	plan.Path = w.Path
	return plan
}
