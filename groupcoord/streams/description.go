package streams

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A topology description (KIP-1331) lists the processing nodes for operators. The coordinator
// requests it from one member and stores it uninterpreted.

type description = kmsg.StreamsGroupTopologyDescriptionUpdateRequest

// maxDescription is the size limit in bytes. A description shares a 1 MiB log entry with the
// group's members.
const maxDescription = 256 << 10

// Describe stores the topology description that a member sends.
func (c *Protocol) Describe(g *group.Group, r core.Request, req *description) {
	if !g.IsStreams() || g.Current().Member(req.MemberID) == nil {
		c.Refuse(r, kerr.UnknownMemberID, fmt.Sprintf("Member %s is not a member of group %s.", state.Clip(req.MemberID), g.Name))
		return
	}
	if is := g.Current().Streams.Topology.Epoch; req.TopologyEpoch != is {
		c.Refuse(r, kerr.InvalidRequest, fmt.Sprintf("The topology epoch is %d, the group's is %d.", req.TopologyEpoch, is))
		return
	}
	desc := description{TopologyDescription: req.TopologyDescription}
	b := desc.AppendTo(nil)
	if len(b) > maxDescription {
		c.Refuse(r, kerr.StreamsTopologyDescriptionUpdateFailed, fmt.Sprintf(
			"The description has %d bytes; the limit is %d.",
			len(b), maxDescription))
		return
	}
	if why := c.View.FullForGroup(g.Name, 0, c.Config.MaxMetadata); why != "" && len(b) > len(g.Current().Streams.Description) {
		c.Refuse(r, kerr.StreamsTopologyDescriptionUpdateFailed, "The description cannot be stored: "+why+".")
		return
	}
	d := g.Edit()
	s := *d.Row.Streams
	s.Description, d.Row.Streams = b, &s
	c.RespondAfterDraft(g, r, req.ResponseKind())
}

// Described returns a group's stored description, or nil.
func Described(s *state.StreamsGroup) *kmsg.StreamsGroupDescribeResponseGroupTopologyDescription {
	var desc description
	if s.Description == nil || desc.ReadFrom(s.Description) != nil {
		return nil
	}
	out := kmsg.NewStreamsGroupDescribeResponseGroupTopologyDescription()
	out.Subtopologies, out.GlobalStores = desc.TopologyDescription.Subtopologies, desc.TopologyDescription.GlobalStores
	return &out
}
