package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var deleteGroupsAPI = deduplicated(register(42, 3, (*handlers).deleteGroups, deleteGroupsRule), func(req *kmsg.DeleteGroupsRequest) {
	req.Groups = distinct(req.Groups, itself)
})

var deleteGroupsRule = eachName(acl.Delete, acl.Group, func(r *kmsg.DeleteGroupsRequest) *[]string { return &r.Groups },
	func(resp *kmsg.DeleteGroupsResponse, g *string, code int16) {
		resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: *g, ErrorCode: code})
	})

// deleteGroups removes groups without live members of any kind, with their offsets. As on Kafka,
// offsets in ZooKeeper stay, unless the request has kafkaext.WholeGroupTag.
func (h *groupHandlers) deleteGroups(ctx context.Context, c *call, req *kmsg.DeleteGroupsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
	resp.Groups = make([]kmsg.DeleteGroupsResponseGroup, len(req.Groups))
	v := h.deps.Views.View()
	wholeGroup := c.wholeGroup || v.Level() < state.WholeGroupTagLevel && deletesWholeGroupsUntagged(c.clientID)
	each(len(req.Groups), func(i int) {
		out := kmsg.NewDeleteGroupsResponseGroup()
		out.Group = req.Groups[i]
		// With version 1, this also requires that this broker is the coordinator.
		out.ErrorCode = h.refuseGroup(v, out.Group, 1)
		if out.ErrorCode == 0 {
			out.ErrorCode = h.deleteGroup(ctx, &statepb.DeleteGroup{Group: out.Group, KeepZookeeper: !wholeGroup})
		}
		resp.Groups[i] = out
	})
	return resp
}

// deletesWholeGroupsUntagged recognizes the tools of 0.11.0, which send no tag. During a rolling upgrade they must
// get the same result from every coordinator.
func deletesWholeGroupsUntagged(clientID string) bool {
	return clientID == kafkaext.CLIID || clientID == kafkaext.ConsoleID || clientID == kafkaext.VerifierID
}

func (h *groupHandlers) deleteGroup(ctx context.Context, cmd *statepb.DeleteGroup) int16 {
	r, f := h.doGroup(ctx, &statepb.Command{Body: &statepb.Command_DeleteGroup{DeleteGroup: cmd}})
	if r.GetCode() == statepb.Code_NOT_EMPTY {
		return kerr.NonEmptyGroup.Code
	}
	return f
}

// doGroup executes a command on the group coordinator, and returns its result and error code.
func (h *groupHandlers) doGroup(ctx context.Context, cmd *statepb.Command) (*statepb.Result, int16) {
	r, err := h.doGroupCommand(ctx, cmd)
	if f := resultFault(r, err); f != nil {
		return r, f.code
	}
	return r, 0
}

func (h *groupHandlers) doGroupCommand(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return h.deps.Groups.Do(ctx, cmd)
}

// subscribed returns the topics that a group subscribes to. all is true if a subscription cannot be
// parsed.
func subscribed(v *state.View, g *state.Group) (topics map[string]bool, all bool) {
	topics = map[string]bool{}
	if g.Streams != nil && len(g.Members) > 0 {
		for i := range g.Streams.Topology.Subtopologies {
			for _, t := range g.Streams.Topology.Subtopologies[i].Reads() {
				topics[t] = true
			}
		}
		return topics, false
	}
	for _, m := range g.Members {
		if m.Consumer != nil {
			for _, t := range m.Consumer.Topics {
				topics[t] = true
			}
			if m.Consumer.Regex == "" {
				continue
			}
			for _, tp := range slices.Concat(m.Consumer.Target, m.Consumer.Assigned, m.Consumer.Revoking) { // by regex
				if t, ok := v.TopicByID(tp.TopicID); ok {
					topics[t.Name] = true
				}
			}
			continue
		}
		for _, p := range m.Protocols {
			if p.Name != g.Protocol {
				continue
			}
			names, ok := p.SubscribedTopics()
			if !ok {
				return nil, true
			}
			for _, t := range names {
				topics[t] = true
			}
		}
	}
	return topics, false
}
