package coordinator

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/streams"
	"github.com/barnabas-mq/barnabas/groupcoord/topology"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// describeStreams answers StreamsGroupDescribe.
func (c *Coordinator) describeStreams(r core.Request, req *kmsg.StreamsGroupDescribeRequest) {
	resp := req.ResponseKind().(*kmsg.StreamsGroupDescribeResponse)
	resp.Groups = []kmsg.StreamsGroupDescribeResponseGroup{}
	for _, name := range req.Groups {
		out := kmsg.NewStreamsGroupDescribeResponseGroup()
		out.Group, out.Members = name, []kmsg.StreamsGroupDescribeResponseGroupMember{}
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
		case kind != kindStreams:
			out.ErrorCode, why = kerr.GroupIDNotFound.Code, "Group "+name+" is not a streams group."
		default:
			out.State = st
			out.Epoch = row.Generation
			out.AssignmentEpoch = row.Streams.Assigned
			out.AssignorName = &row.Protocol
			out.Topology = c.describeTopology(row.Streams.Topology)
			if req.IncludeTopologyDescription {
				out.TopologyDescription, out.TopologyDescriptionStatus = streams.Described(row.Streams), hasDescription
				if out.TopologyDescription == nil {
					out.TopologyDescriptionStatus = noDescription
				}
			}
			for _, m := range row.Members {
				out.Members = append(out.Members, c.describeStreamsMember(name, m))
			}
		}
		if why != "" {
			out.ErrorMessage = &why
		}
		resp.Groups = append(resp.Groups, out)
	}
	c.Do(core.Action{Request: r.ID, Answer: resp})
}

// Values of TopologyDescriptionStatus.
const (
	noDescription  = 1
	hasDescription = 3
)

// describeTopology converts a topology, with its internal topics' partition counts if known.
func (c *Coordinator) describeTopology(t *state.Topology) *kmsg.StreamsGroupDescribeResponseGroupTopology {
	layout, problem := topology.Of(t, func(topic string) int32 {
		if row, ok := c.View.Topic(topic); ok {
			return row.Partitions
		}
		return 0
	})
	topics := func(in []state.AppTopic) []kmsg.TopicInfo {
		out := []kmsg.TopicInfo{}
		for _, t := range in {
			o := kmsg.NewTopicInfo()
			o.Topic = t.Name
			o.NumPartitions = t.Partitions
			o.ReplicationFactor = t.Replication
			o.Configs = []kmsg.TopicInfoConfig{}
			if problem == nil {
				o.NumPartitions = layout.Partitions[t.Name]
			}
			for _, kv := range t.Configs {
				o.Configs = append(o.Configs, kmsg.TopicInfoConfig{Key: kv.Name, Value: kv.Value})
			}
			out = append(out, o)
		}
		return out
	}
	out := kmsg.NewStreamsGroupDescribeResponseGroupTopology()
	out.Epoch, out.Subtopologies = t.Epoch, []kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{}
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		o := kmsg.NewStreamsGroupDescribeResponseGroupTopologySubtopology()
		o.SubtopologyID = s.ID
		o.SourceTopics = append([]string{}, s.Sources...)
		o.RepartitionSinkTopics = append([]string{}, s.Sinks...)
		o.StateChangelogTopics, o.RepartitionSourceTopics = topics(s.Changelogs), topics(s.Repartitions)
		out.Subtopologies = append(out.Subtopologies, o)
	}
	return &out
}

func (c *Coordinator) describeStreamsMember(group string, m *state.Member) kmsg.StreamsGroupDescribeResponseGroupMember {
	s := m.Streams
	o := kmsg.NewStreamsGroupDescribeResponseGroupMember()
	o.MemberID, o.MemberEpoch = m.ID, s.Epoch
	o.ClientID, o.ClientHost = m.Client, "/"+m.Host
	o.TopologyEpoch = s.TopologyEpoch
	o.ProcessID = s.Process
	if m.Instance != "" {
		o.InstanceID = &m.Instance
	}
	if s.Rack != "" {
		o.RackID = &s.Rack
	}
	if s.Host != "" {
		o.UserEndpoint = &kmsg.StreamsGroupDescribeResponseGroupMemberUserEndpoint{Host: s.Host, Port: s.Port}
	}
	o.ClientTags = []kmsg.StreamsGroupDescribeResponseGroupMemberClientTag{}
	for _, kv := range s.Tags {
		o.ClientTags = append(o.ClientTags, kmsg.StreamsGroupDescribeResponseGroupMemberClientTag{Key: kv.Name, Value: kv.Value})
	}
	o.TaskOffsets, o.TaskEndOffsets = []kmsg.TaskOffset{}, []kmsg.TaskOffset{}
	if g := c.All[group]; g != nil && g.Sessions[m.ID] != nil {
		o.TaskOffsets = append(o.TaskOffsets, g.Sessions[m.ID].Offsets...)
		o.TaskEndOffsets = append(o.TaskEndOffsets, g.Sessions[m.ID].EndOffsets...)
	}
	list := func(t state.Tasks) kmsg.StreamsAssignment {
		return kmsg.StreamsAssignment{
			ActiveTasks:  streams.TaskIDs(t.Active),
			StandbyTasks: streams.TaskIDs(t.Standby),
			WarmupTasks:  []kmsg.TaskIDs{},
		}
	}
	o.Assignment, o.TargetAssignment = list(s.Assigned), list(s.Target)
	return o
}

// describeTasks presents a streams group in DescribeGroups, with the input partitions of each
// member's active tasks as its assignment.
func (c *Coordinator) describeTasks(out *kmsg.DescribeGroupsResponseGroup) {
	row, _ := c.View.Group(out.Group)
	out.ProtocolType, out.Protocol = row.ProtocolType, row.Protocol
	if out.State == "Reconciling" || out.State == "NotReady" || out.State == "Assigning" { // older tools know no such state
		out.State = "PreparingRebalance"
	}
	for _, m := range row.Members {
		o := kmsg.NewDescribeGroupsResponseGroupMember()
		o.MemberID, o.ClientID, o.ClientHost = m.ID, m.Client, "/"+m.Host
		if m.Instance != "" {
			o.InstanceID = &m.Instance
		}
		var reads state.PartitionSetBuilder
		var topics []string
		for i := range row.Streams.Topology.Subtopologies {
			s := &row.Streams.Topology.Subtopologies[i]
			for _, topic := range s.Reads() {
				topics = append(topics, topic)
				t, ok := c.View.Topic(topic)
				for _, task := range m.Streams.Assigned.Active {
					if ok && task.Subtopology == s.ID && task.Partition < t.Partitions {
						reads.Add(t.ID, task.Partition)
					}
				}
			}
		}
		o.ProtocolMetadata, o.MemberAssignment = encodeSubscription(topics), c.migration.assignment(m, reads.Set(), emptyUserData)
		out.Members = append(out.Members, o)
	}
}
