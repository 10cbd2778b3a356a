package kafka

import (
	"context"
	"encoding/base64"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// metadataTopic is the name of KRaft's metadata log. No such topic exists here, but tools use the
// name in DescribeQuorum.
const metadataTopic = "__cluster_metadata"

// Quorum is what one node knows of the metadata Raft quorum.
type Quorum struct {
	Leader  id.BrokerID // id.NoBroker: none is known
	Term    id.Term
	Index   id.Index // applied by this node
	Members []QuorumMember
}

// QuorumMember is a voter or an observer.
type QuorumMember struct {
	Broker    id.BrokerID // id.NoBroker if not registered
	Directory id.DirectoryID
	Votes     bool
	Answers   bool     // it responded to the poll
	Index     id.Index // its applied index; valid if Answers
}

var describeQuorumAPI = deduplicated(
	register(55, 2, (*handlers).describeQuorum, clusterRule(acl.Describe)),
	func(req *kmsg.DescribeQuorumRequest) {
		req.Topics = distinctPartitions(
			req.Topics,
			func(t *kmsg.DescribeQuorumRequestTopic) (string, *[]kmsg.DescribeQuorumRequestTopicPartition) {
				return t.Topic, &t.Partitions
			},
			func(p *kmsg.DescribeQuorumRequestTopicPartition) int32 { return p.Partition },
		)
	},
)

// describeQuorum is served by every broker, even without a Raft leader, which is when operators
// need it. An unreachable member has log end offset -1 and no fetch timestamp.
func (h *clusterHandlers) describeQuorum(ctx context.Context, c *call, req *kmsg.DescribeQuorumRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
	for _, t := range req.Topics {
		rt := kmsg.NewDescribeQuorumResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rp := kmsg.NewDescribeQuorumResponseTopicPartition()
			rp.Partition = p.Partition
			if t.Topic != metadataTopic || p.Partition != 0 {
				f := faultOf(kerr.UnknownTopicOrPartition, "only "+metadataTopic+"-0 has a quorum")
				rp.ErrorCode, rp.ErrorMessage = f.code, f.message()
			} else {
				q := h.deps.Quorum(ctx)
				q.describe(&rp, time.Now())
			}
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	for _, n := range nodes(h.deps.Views.View(), c.listener) {
		rn, l := kmsg.NewDescribeQuorumResponseNode(), kmsg.NewDescribeQuorumResponseNodeListener()
		l.Name, l.Host, l.Port = c.listener, n.host, uint16(n.port)
		rn.NodeID, rn.Listeners = int32(n.id), append(rn.Listeners, l)
		resp.Nodes = append(resp.Nodes, rn)
	}
	for _, b := range h.deps.Views.View().RegisteredBrokers() {
		if b.ControllerOnly {
			resp.Nodes = append(resp.Nodes, kmsg.DescribeQuorumResponseNode{
				NodeID: int32(b.ID),
				Listeners: []kmsg.DescribeQuorumResponseNodeListener{
					{Name: "CONTROLLER", Host: b.Cluster.Host, Port: uint16(b.Cluster.Port)},
				},
			})
		}
	}
	return resp
}

func (q *Quorum) describe(p *kmsg.DescribeQuorumResponseTopicPartition, now time.Time) {
	p.LeaderID, p.LeaderEpoch, p.HighWatermark = int32(q.Leader), int32(q.Term), int64(q.Index)
	for _, m := range q.Members {
		r := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		r.ReplicaID, r.LogEndOffset = int32(m.Broker), -1
		if d, err := base64.RawURLEncoding.DecodeString(string(m.Directory)); err == nil && len(d) == len(r.ReplicaDirectoryID) {
			r.ReplicaDirectoryID = [16]byte(d)
		}
		if m.Answers {
			r.LogEndOffset, r.LastFetchTimestamp = int64(m.Index), now.UnixMilli()
			if m.Index >= q.Index {
				r.LastCaughtUpTimestamp = now.UnixMilli()
			}
		}
		if m.Votes {
			p.CurrentVoters = append(p.CurrentVoters, r)
		} else {
			p.Observers = append(p.Observers, r)
		}
	}
}
