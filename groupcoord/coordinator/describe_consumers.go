package coordinator

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/assign"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// describeConsumers answers ConsumerGroupDescribe. Groups of other kinds are not found here: tools then ask DescribeGroups.
func (c *Coordinator) describeConsumers(r core.Request, req *kmsg.ConsumerGroupDescribeRequest) {
	resp := req.ResponseKind().(*kmsg.ConsumerGroupDescribeResponse)
	resp.Groups = []kmsg.ConsumerGroupDescribeResponseGroup{}
	for _, name := range req.Groups {
		out := kmsg.NewConsumerGroupDescribeResponseGroup()
		out.Group, out.Members = name, []kmsg.ConsumerGroupDescribeResponseGroupMember{}
		out.AuthorizedOperations = notAsked
		if req.IncludeAuthorizedOperations {
			out.AuthorizedOperations = groupOperations
		}
		row, ok := c.View.Group(name)
		kind, st := c.kind(name)
		var why string
		switch {
		case state.ValidGroupID(name) != "":
			out.ErrorCode = kerr.InvalidGroupID.Code
		case kind == kindNone || !ok:
			out.ErrorCode, why = kerr.GroupIDNotFound.Code, "Group "+name+" not found."
		case kind != kindConsumer:
			out.ErrorCode, why = kerr.GroupIDNotFound.Code, "Group "+name+" is not a consumer group."
		default:
			out.State = st
			out.Epoch = row.Generation
			out.AssignmentEpoch = row.Generation
			out.AssignorName = row.Protocol
			out.AssignorName = cmp.Or(out.AssignorName, assign.Assignors[0])
			for _, m := range row.Members {
				out.Members = append(out.Members, c.describeConsumer(m))
			}
			c.describeZooKeeper(&out)
		}
		if why != "" {
			out.ErrorMessage = &why
		}
		resp.Groups = append(resp.Groups, out)
	}
	c.Do(core.Action{Request: r.ID, Answer: resp})
}

func (c *Coordinator) describeConsumer(m *state.Member) kmsg.ConsumerGroupDescribeResponseGroupMember {
	o := kmsg.NewConsumerGroupDescribeResponseGroupMember()
	o.MemberID = m.ID
	o.MemberEpoch = m.Consumer.Epoch
	o.ClientID = m.Client
	o.ClientHost = "/" + m.Host
	o.SubscribedTopics = append([]string{}, m.Consumer.Topics...)
	if m.Instance != "" {
		o.InstanceID = &m.Instance
	}
	if m.Consumer.Rack != "" {
		o.RackID = &m.Consumer.Rack
	}
	o.SubscribedTopicRegex = &m.Consumer.Regex // never null, as in Kafka
	o.MemberType = 1                           // consumer protocol
	if len(m.Protocols) > 0 {                  // only a classic member has protocols
		o.MemberType = 0
	}
	list := func(ps state.PartitionSet) []kmsg.AssignmentTopicPartition {
		out := []kmsg.AssignmentTopicPartition{}
		for _, tp := range ps {
			t := kmsg.NewAssignmentTopicPartition()
			t.TopicID, t.Topic, t.Partitions = tp.TopicID, c.TopicName(tp.TopicID), tp.Partitions
			if t.Topic != "" {
				out = append(out, t)
			}
		}
		slices.SortFunc(out, func(a, b kmsg.AssignmentTopicPartition) int { return strings.Compare(a.Topic, b.Topic) })
		return out
	}
	o.Assignment.TopicPartitions = list(slices.Concat(m.Consumer.Assigned, m.Consumer.Revoking).Sorted())
	o.TargetAssignment.TopicPartitions = list(m.Consumer.Target)
	return o
}

// describeZooKeeper adds ZooKeeper-based consumers to a ConsumerGroupDescribe response, as classic
// members whose epoch is the published generation.
func (c *Coordinator) describeZooKeeper(out *kmsg.ConsumerGroupDescribeResponseGroup) {
	row, _ := c.View.ZooKeeperGroup(out.Group)
	all := kmsg.NewDescribeGroupsResponseGroup()
	all.Group = out.Group
	c.addZooKeeperMembers(&all)
	for _, m := range all.Members {
		o := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		o.MemberID = m.MemberID
		o.ClientID = m.ClientID
		o.ClientHost = m.ClientHost
		o.MemberEpoch = row.Generation()
		o.MemberType = 0
		o.SubscribedTopics = []string{}
		if z, ok := c.View.Znode(state.GroupDir(out.Group) + "/ids/" + m.MemberID); ok {
			if reg, ok := c.zookeeper.Registration(out.Group, m.MemberID, z); ok {
				for _, t := range reg.Topics {
					o.SubscribedTopics = append(o.SubscribedTopics, t.Topic)
				}
			}
		}
		var a kmsg.ConsumerMemberAssignment
		owned := []kmsg.AssignmentTopicPartition{}
		if a.ReadFrom(m.MemberAssignment) == nil {
			for _, t := range a.Topics {
				row, ok := c.View.Topic(t.Topic)
				if !ok {
					continue
				}
				tp := kmsg.NewAssignmentTopicPartition()
				tp.TopicID, tp.Topic, tp.Partitions = row.ID, t.Topic, t.Partitions
				owned = append(owned, tp)
			}
		}
		o.Assignment.TopicPartitions, o.TargetAssignment.TopicPartitions = owned, owned
		out.Members = append(out.Members, o)
	}
}
