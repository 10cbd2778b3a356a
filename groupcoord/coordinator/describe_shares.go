package coordinator

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// describeShares answers ShareGroupDescribe.
func (c *Coordinator) describeShares(r core.Request, req *kmsg.ShareGroupDescribeRequest) {
	resp := req.ResponseKind().(*kmsg.ShareGroupDescribeResponse)
	resp.Groups = []kmsg.ShareGroupDescribeResponseGroup{}
	for _, name := range req.GroupIDs {
		out := kmsg.NewShareGroupDescribeResponseGroup()
		out.GroupID, out.Members = name, []kmsg.ShareGroupDescribeResponseGroupMember{}
		if req.IncludeAuthorizedOperations {
			out.AuthorizedOperations = groupOperations
		}
		kind, st := c.kind(name)
		var why string
		switch {
		case state.ValidGroupID(name) != "":
			out.ErrorCode = kerr.InvalidGroupID.Code
		case kind == kindNone:
			out.ErrorCode, why = kerr.GroupIDNotFound.Code, "Group "+name+" not found."
		case kind != kindShare:
			out.ErrorCode, why = kerr.GroupIDNotFound.Code, "Group "+name+" is not a share group."
		default:
			row, _ := c.View.Group(name)
			out.GroupState = st
			out.GroupEpoch = row.Generation
			out.AssignmentEpoch = row.Generation
			out.Assignor = row.Protocol
			for _, m := range row.Members {
				out.Members = append(out.Members, c.describeShareMember(row, m))
			}
		}
		if why != "" {
			out.ErrorMessage = &why
		}
		resp.Groups = append(resp.Groups, out)
	}
	c.Do(core.Action{Request: r.ID, Answer: resp})
}

func (c *Coordinator) describeShareMember(row *state.Group, m *state.Member) kmsg.ShareGroupDescribeResponseGroupMember {
	o := kmsg.NewShareGroupDescribeResponseGroupMember()
	o.MemberID, o.MemberEpoch = m.ID, row.Generation
	o.ClientID, o.ClientHost = m.Client, "/"+m.Host
	o.SubscribedTopicNames = m.Share.Topics
	if m.Share.Rack != "" {
		o.RackID = &m.Share.Rack
	}
	for _, tp := range m.Share.Assigned {
		if name := c.TopicName(tp.TopicID); name != "" {
			t := kmsg.NewShareGroupDescribeResponseGroupMemberAssignmentTopicPartition()
			t.TopicID, t.Topic, t.Partitions = tp.TopicID, name, tp.Partitions
			o.Assignment.TopicPartitions = append(o.Assignment.TopicPartitions, t)
		}
	}
	return o
}
