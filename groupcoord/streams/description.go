package streams

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The nodes of a topology are described for people (KIP-1331). A member is asked for them once; the coordinator does not read them.

type description = kmsg.StreamsGroupTopologyDescriptionUpdateRequest

// maxDescription is how long a description may be: with the group's members it is one entry of the log (1 MiB).
const maxDescription = 256 << 10

// Describe keeps what a member tells of its topology.
func (c *Protocol) Describe(g *group.Group, r core.Request, req *description) {
	if !g.IsStreams() || g.Current().Member(req.MemberID) == nil {
		c.Refuse(r, kerr.UnknownMemberID, fmt.Sprintf("Member %s is not a member of group %s.", state.Clip(req.MemberID), g.Name))
		return
	}
	if is := g.Current().Streams.Topology.Epoch; req.TopologyEpoch != is {
		c.Refuse(r, kerr.InvalidRequest, fmt.Sprintf("The topology epoch is %d, the group's is %d.", req.TopologyEpoch, is))
		return
	}
	told := description{TopologyDescription: req.TopologyDescription}
	b := told.AppendTo(nil)
	if len(b) > maxDescription {
		c.Refuse(r, kerr.StreamsTopologyDescriptionUpdateFailed, fmt.Sprintf("The description has %d bytes; the limit is %d.", len(b), maxDescription))
		return
	}
	if why := c.View.FullForMembers(c.Config.MaxMetadata); why != "" && len(b) > len(g.Current().Streams.Description) {
		c.Refuse(r, kerr.StreamsTopologyDescriptionUpdateFailed, "The description cannot be stored: "+why+".")
		return
	}
	d := g.Edit()
	s := *d.Row.Streams
	s.Description, d.Row.Streams = b, &s
	d.Answers = append(d.Answers, core.Action{Request: r.ID, Answer: req.ResponseKind()})
	d.Requests = append(d.Requests, r)
}

// Described is the description that a group has, nil if it has none.
func Described(s *state.StreamsGroup) *kmsg.StreamsGroupDescribeResponseGroupTopologyDescription {
	var told description
	if s.Description == nil || told.ReadFrom(s.Description) != nil {
		return nil
	}
	out := kmsg.NewStreamsGroupDescribeResponseGroupTopologyDescription()
	out.Subtopologies, out.GlobalStores = told.TopologyDescription.Subtopologies, told.TopologyDescription.GlobalStores
	return &out
}
