package kafka

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/interop/javatext"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Clients send any bytes as a group ID, and the metadata knows a group by its name (see state.GroupName). This file
// converts at the connection, so that authorization rules and handlers see only names. Server.Ask converts nothing,
// because its callers take their names from the metadata.

// textIfShort is text, but leaves s invalid if the result would not fit in a response. A handler that would
// store s then refuses it.
func textIfShort(s string) string {
	if decoded := javatext.Decode(s); len(decoded) <= state.MaxText {
		return decoded
	}
	return s
}

// decodeTexts applies textIfShort to each string that is not null.
func decodeTexts(all ...*string) {
	for _, s := range all {
		if s != nil {
			*s = textIfShort(*s)
		}
	}
}

// resolveGroups replaces the group IDs in a request with names, and decodes the strings that identify members.
//
// The empty ID is the default of Java consumers before 2.2. As in Kafka, it has offsets but no members: the APIs
// that resolveNonEmpty converts leave it empty, and their handlers refuse that.
func (c *call) resolveGroups(req kmsg.Request) {
	switch req := req.(type) {
	case *kmsg.OffsetCommitRequest:
		if req.Version == 0 { // Kafka writes to ZooKeeper, where no name is empty
			resolveNonEmpty(&req.Group)
		} else {
			resolve(&req.Group)
		}
	case *kmsg.OffsetFetchRequest:
		if req.Version < 8 {
			resolve(&req.Group)
		}
		for i := range req.Groups {
			// The response repeats the very bytes. Kafka's has the decoded ID, which a client cannot match
			// with its request, and an older broker would have served that client with an earlier version.
			g := &req.Groups[i]
			sent := g.Group
			resolve(&g.Group)
			c.echoAs(g.Group, sent)
			decodeTexts(g.MemberID)
		}
	case *kmsg.AddOffsetsToTxnRequest:
		resolve(&req.Group)
	case *kmsg.TxnOffsetCommitRequest: // Kafka accepts the empty ID up to 1.1
		resolve(&req.Group)
	case *kmsg.DescribeGroupsRequest:
		c.resolveEchoed(resolve, req.Groups)
	case *kmsg.DeleteGroupsRequest:
		c.resolveEchoed(resolve, req.Groups)
	case *kmsg.DescribeShareGroupOffsetsRequest:
		for i := range req.Groups {
			c.resolveOneEchoed(resolve, &req.Groups[i].GroupID)
		}
	case *kmsg.OffsetDeleteRequest:
		resolveNonEmpty(&req.Group)
	case *kmsg.AlterShareGroupOffsetsRequest:
		resolveNonEmpty(&req.GroupID)
	case *kmsg.DeleteShareGroupOffsetsRequest:
		resolveNonEmpty(&req.GroupID)
	case *kmsg.ConsumerGroupDescribeRequest: // Kafka 4.4 refuses the empty ID, which fails a tool that describes all groups
		c.resolveEchoed(resolve, req.Groups)
	case *kmsg.ShareGroupDescribeRequest:
		c.resolveEchoed(resolveNonEmpty, req.GroupIDs)
	case *kmsg.StreamsGroupDescribeRequest:
		c.resolveEchoed(resolveNonEmpty, req.Groups)
	case *kmsg.DescribeConfigsRequest:
		for i := range req.Resources {
			if r := &req.Resources[i]; r.ResourceType == kmsg.ConfigResourceTypeGroupConfig {
				c.resolveOneEchoed(resolve, &r.ResourceName) // such a tool also asks for the settings of all groups
			}
		}
	case *kmsg.AlterConfigsRequest:
		for i := range req.Resources {
			c.resolveResource(req.Resources[i].ResourceType, &req.Resources[i].ResourceName)
		}
	case *kmsg.IncrementalAlterConfigsRequest:
		for i := range req.Resources {
			c.resolveResource(req.Resources[i].ResourceType, &req.Resources[i].ResourceName)
		}
	default:
		resolveMember(req)
	}
}

// resolveMember is resolveGroups for the requests that a group's members send.
func resolveMember(req kmsg.Request) {
	switch req := req.(type) {
	case *kmsg.JoinGroupRequest:
		resolveNonEmpty(&req.Group)
		decodeTexts(&req.MemberID, req.InstanceID, &req.ProtocolType, req.Reason)
		for i := range req.Protocols {
			decodeTexts(&req.Protocols[i].Name)
		}
	case *kmsg.SyncGroupRequest:
		resolveNonEmpty(&req.Group)
		decodeTexts(&req.MemberID, req.InstanceID, req.ProtocolType, req.Protocol)
		for i := range req.GroupAssignment {
			decodeTexts(&req.GroupAssignment[i].MemberID)
		}
	case *kmsg.HeartbeatRequest:
		resolveNonEmpty(&req.Group)
		decodeTexts(&req.MemberID, req.InstanceID)
	case *kmsg.LeaveGroupRequest:
		resolveNonEmpty(&req.Group)
		decodeTexts(&req.MemberID)
		for i := range req.Members {
			m := &req.Members[i]
			decodeTexts(&m.MemberID, m.InstanceID, m.Reason)
		}
	case *kmsg.ConsumerGroupHeartbeatRequest:
		resolveNonEmpty(&req.Group)
		decodeTexts(&req.MemberID, req.InstanceID, req.RackID)
	case *kmsg.StreamsGroupHeartbeatRequest:
		resolveNonEmpty(&req.Group)
		decodeTexts(&req.MemberID, req.InstanceID, req.RackID)
	case *kmsg.StreamsGroupTopologyDescriptionUpdateRequest:
		resolveNonEmpty(&req.Group)
		decodeTexts(&req.MemberID)
	case *kmsg.ShareGroupHeartbeatRequest:
		resolveNonEmpty(&req.GroupID)
		decodeTexts(&req.MemberID, req.RackID)
	case *kmsg.ShareFetchRequest:
		resolveNonEmpty(req.GroupID)
		decodeTexts(req.MemberID)
	case *kmsg.ShareAcknowledgeRequest:
		resolveNonEmpty(req.GroupID)
		decodeTexts(req.MemberID)
	}
}

// resolve replaces a group ID with the group's name. An ID whose name would be too long for a request stays as it
// is, which is no valid name.
func resolve(group *string) {
	if name := state.GroupName(textIfShort(*group)); len(name) <= state.MaxText {
		*group = name
	}
}

// resolveNonEmpty is resolve, but leaves a null or empty ID as it is.
func resolveNonEmpty(group *string) {
	if group != nil && *group != "" {
		resolve(group)
	}
}

// resolveOneEchoed converts a group ID that the response repeats. As in Kafka, that has the decoded ID.
func (c *call) resolveOneEchoed(convert func(*string), group *string) {
	groupID := textIfShort(*group)
	convert(group)
	c.echoAs(*group, groupID)
}

func (c *call) resolveEchoed(convert func(*string), groups []string) {
	for i := range groups {
		c.resolveOneEchoed(convert, &groups[i])
	}
}

func (c *call) resolveResource(typ kmsg.ConfigResourceType, name *string) {
	if typ == kmsg.ConfigResourceTypeGroupConfig {
		c.resolveOneEchoed(resolveNonEmpty, name)
	}
}

// echoAs records what the response must have in place of a group's name.
func (c *call) echoAs(name, groupID string) {
	if name == groupID {
		return
	}
	if c.groupIDs == nil {
		c.groupIDs = map[string]string{}
	}
	c.groupIDs[name] = groupID
	const mapEntrySize = 64
	c.weight += int64(mapEntrySize + len(groupID))
}

// restoreGroupIDs replaces the names of groups in a response, which may be nil, with their IDs.
func (c *call) restoreGroupIDs(resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.ListGroupsResponse:
		for i := range resp.Groups {
			c.restoreListed(&resp.Groups[i].Group)
		}
	case *kmsg.ListConfigResourcesResponse:
		for i := range resp.ConfigResources {
			if r := &resp.ConfigResources[i]; kmsg.ConfigResourceType(r.Type) == kmsg.ConfigResourceTypeGroupConfig {
				c.restoreListed(&r.Name)
			}
		}
	case *kmsg.OffsetFetchResponse:
		for i := range resp.Groups {
			c.restoreEchoed(&resp.Groups[i].Group, nil)
		}
	case *kmsg.DescribeGroupsResponse:
		for i := range resp.Groups {
			c.restoreEchoed(&resp.Groups[i].Group, resp.Groups[i].ErrorMessage)
		}
	case *kmsg.DeleteGroupsResponse:
		for i := range resp.Groups {
			c.restoreEchoed(&resp.Groups[i].Group, nil)
		}
	case *kmsg.DescribeShareGroupOffsetsResponse:
		for i := range resp.Groups {
			c.restoreEchoed(&resp.Groups[i].GroupID, nil)
		}
	case *kmsg.ConsumerGroupDescribeResponse:
		for i := range resp.Groups {
			c.restoreEchoed(&resp.Groups[i].Group, resp.Groups[i].ErrorMessage)
		}
	case *kmsg.ShareGroupDescribeResponse:
		for i := range resp.Groups {
			c.restoreEchoed(&resp.Groups[i].GroupID, resp.Groups[i].ErrorMessage)
		}
	case *kmsg.StreamsGroupDescribeResponse:
		for i := range resp.Groups {
			c.restoreEchoed(&resp.Groups[i].Group, resp.Groups[i].ErrorMessage)
		}
	case *kmsg.DescribeConfigsResponse:
		for i := range resp.Resources {
			c.restoreResource(resp.Resources[i].ResourceType, &resp.Resources[i].ResourceName)
		}
	case *kmsg.AlterConfigsResponse:
		for i := range resp.Resources {
			c.restoreResource(resp.Resources[i].ResourceType, &resp.Resources[i].ResourceName)
		}
	case *kmsg.IncrementalAlterConfigsResponse:
		for i := range resp.Resources {
			c.restoreResource(resp.Resources[i].ResourceType, &resp.Resources[i].ResourceName)
		}
	}
}

// restoreListed restores the ID of a group that the request did not name. The command line gets the name, because
// an empty ID would be invisible in its tables, and no argument can contain a NUL.
func (c *call) restoreListed(name *string) {
	if c.clientID != kafkaext.CLIID {
		*name = state.GroupID(*name)
	}
}

// restoreEchoed restores the ID of a group that the request named, also in its error message, if there is one.
func (c *call) restoreEchoed(name, message *string) {
	groupID, differs := c.groupIDs[*name]
	if !differs {
		return
	}
	if message != nil {
		*message = strings.Replace(*message, *name, groupID, 1)
	}
	*name = groupID
}

func (c *call) restoreResource(typ kmsg.ConfigResourceType, name *string) {
	if typ == kmsg.ConfigResourceTypeGroupConfig {
		c.restoreEchoed(name, nil)
	}
}
