package coordinator

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/classic"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	notAsked        = -1 << 31                           // AuthorizedOperations if the request does not ask for them
	groupOperations = 1<<3 | 1<<6 | 1<<8 | 1<<10 | 1<<11 // Read, Delete, Describe, DescribeConfigs and AlterConfigs
)

// describe answers for groups of all kinds as Kafka's tools expect it (GroupMetadataManager.describeGroups). A group that does
// not exist is "Dead" before v6.
func (c *Coordinator) describe(r core.Request, req *kmsg.DescribeGroupsRequest) {
	resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
	for _, name := range req.Groups {
		out := kmsg.NewDescribeGroupsResponseGroup()
		out.Group, out.Members = name, []kmsg.DescribeGroupsResponseGroupMember{}
		out.AuthorizedOperations = notAsked
		if req.IncludeAuthorizedOperations {
			out.AuthorizedOperations = groupOperations
		}
		kind, st := c.kind(name)
		switch {
		case name != "" && state.ValidGroupID(name) != "": // Kafka allows an empty ID, so that group is merely unknown
			out.ErrorCode = kerr.InvalidGroupID.Code
		case kind == kindNone, kind == kindShare: // DescribeGroups does not cover share groups
			out.State = "Dead"
			if req.Version >= 6 {
				why := "Group " + name + " not found."
				if kind == kindShare {
					why = "Group " + name + " is not a classic group."
				}
				out.ErrorCode, out.ErrorMessage = kerr.GroupIDNotFound.Code, &why
			}
		default:
			out.State = st
			switch kind {
			case kindConsumer:
				c.describeAsClassic(&out)
			case kindStreams:
				c.describeTasks(&out)
			case kindClassic:
				c.describeMembers(&out, st == "Stable")
			case kindZooKeeper:
				c.describeZooKeeperGroup(&out)
			}
		}
		resp.Groups = append(resp.Groups, out)
	}
	c.Do(core.Action{Request: r.ID, Answer: resp})
}

// describeMembers adds the members of a classic group. As in Kafka, only a stable group shows their metadata
// and assignments.
func (c *Coordinator) describeMembers(out *kmsg.DescribeGroupsResponseGroup, stable bool) {
	row, _ := c.View.Group(out.Group)
	members := []*state.Member(nil)
	if row != nil {
		out.ProtocolType, members = row.ProtocolType, row.Members
	}
	if g := c.All[out.Group]; g != nil && g.Rebalance != nil { // include joining members
		g.Row = row
		out.ProtocolType, members = g.ProtocolType(), g.Everyone()
	}
	if stable {
		out.Protocol = row.Protocol
	}
	for _, m := range members {
		o := kmsg.NewDescribeGroupsResponseGroupMember()
		o.MemberID, o.ClientID, o.ClientHost = m.ID, m.Client, "/"+m.Host
		o.ProtocolMetadata, o.MemberAssignment = []byte{}, []byte{}
		if m.Instance != "" {
			o.InstanceID = &m.Instance
		}
		if stable {
			o.ProtocolMetadata = append(o.ProtocolMetadata, classic.Metadata(m, row.Protocol)...)
			o.MemberAssignment = append(o.MemberAssignment, m.Assignment...)
		}
		out.Members = append(out.Members, o)
	}
}

// describeZooKeeperGroup shows ZooKeeper-based consumers as members, with the partitions whose owner znodes they hold.
func (c *Coordinator) describeZooKeeperGroup(out *kmsg.DescribeGroupsResponseGroup) {
	out.ProtocolType, out.Protocol = "consumer", "zookeeper"
	c.addZooKeeperMembers(out)
}

// addZooKeeperMembers adds the ZooKeeper-based consumers of a group.
func (c *Coordinator) addZooKeeperMembers(out *kmsg.DescribeGroupsResponseGroup) {
	owned := c.View.Claimed(out.Group)
	c.View.Members(out.Group, func(member string, z *state.Znode) bool {
		o := kmsg.NewDescribeGroupsResponseGroupMember()
		o.MemberID, o.ClientID, o.ClientHost = member, member, "zookeeper" // barnabas's tools recognize the member type by this host
		if s, ok := c.View.Session(id.SessionID(z.Stat.EphemeralOwner)); ok && s.Host != "" {
			o.ClientHost += "/" + s.Host
		}
		subscribed := c.namedTopics(out.Group, member, z)
		var assigned []kmsg.ConsumerMemberAssignmentTopic
		for topic, partitions := range owned[member] {
			subscribed = append(subscribed, topic) // a filter has matched it
			assigned = append(assigned, kmsg.ConsumerMemberAssignmentTopic{Topic: topic, Partitions: partitions})
		}
		slices.Sort(subscribed)
		o.ProtocolMetadata = encodeSubscription(slices.Compact(subscribed))
		o.MemberAssignment = encodeAssignment(0, assigned, emptyUserData)
		out.Members = append(out.Members, o)
		return true
	})
}

// namedTopics returns the existing topics that a ZooKeeper-based consumer's registration lists by name.
func (c *Coordinator) namedTopics(group, member string, z *state.Znode) (topics []string) {
	reg, _ := c.zookeeper.Registration(group, member, z) // an invalid one has no topics
	if reg.Pattern != "static" {
		return nil
	}
	for _, t := range reg.Topics {
		if _, exists := c.View.Topic(t.Topic); exists {
			topics = append(topics, t.Topic)
		}
	}
	return topics
}

// describeAsClassic presents a consumer group in DescribeGroups, for tools that predate KIP-848.
func (c *Coordinator) describeAsClassic(out *kmsg.DescribeGroupsResponseGroup) {
	row, _ := c.View.Group(out.Group)
	out.ProtocolType, out.Protocol = "consumer", row.Protocol
	if out.State == "Reconciling" { // older tools know no such state
		out.State = "PreparingRebalance"
	}
	for _, m := range row.Members {
		o := kmsg.NewDescribeGroupsResponseGroupMember()
		o.MemberID, o.ClientID, o.ClientHost = m.ID, m.Client, "/"+m.Host
		if m.Instance != "" {
			o.InstanceID = &m.Instance
		}
		o.ProtocolMetadata = encodeSubscription(m.Consumer.Topics)
		o.MemberAssignment = c.migration.assignment(m, m.Consumer.Assigned, emptyUserData)
		out.Members = append(out.Members, o)
	}
	c.addZooKeeperMembers(out) // of a mixed group
}

type kind int

const (
	kindNone      kind = iota
	kindSimple         // offsets alone
	kindClassic        // classic protocol
	kindConsumer       // KIP-848
	kindStreams        // KIP-1071
	kindShare          // KIP-932
	kindZooKeeper      // only ZooKeeper-based consumers
)

// kind returns a group's type and Kafka's name for its state. Current members decide the type: Kafka-protocol
// members first, and then ZooKeeper-based consumers. An empty group keeps the type of its last Kafka-protocol
// members. It refreshes the Row of a group that is rebalancing.
func (c *Coordinator) kind(name string) (kind, string) {
	row, _ := c.View.Group(name)
	return c.kindOf(name, row)
}

// kindOf is kind for a caller that has the group's row, which is nil if there is none.
func (c *Coordinator) kindOf(name string, row *state.Group) (kind, string) {
	if g := c.All[name]; g != nil && (g.Rebalance != nil || len(g.Joins) > 0) {
		g.Row = row
		return kindClassic, g.State()
	}
	switch {
	case row == nil:
		return kindNone, "Dead"
	case row.Share:
		return kindShare, (&group.Group{Row: row}).State()
	case row.Consumer && len(row.Members) > 0:
		st := (&group.Group{Row: row}).State()
		if st == "Stable" && c.View.HasConsumers(name) && c.zookeeper.State(name) != "Stable" {
			st = "Reconciling"
		}
		return kindConsumer, st
	case row.Streams != nil && len(row.Members) > 0:
		return kindStreams, (&group.Group{Row: row}).State()
	case len(row.Members) > 0:
		return kindClassic, (&group.Group{Row: row}).State()
	case c.View.HasConsumers(name):
		return kindZooKeeper, c.zookeeper.State(name)
	case row.Consumer:
		return kindConsumer, "Empty"
	case row.Streams != nil:
		return kindStreams, "Empty"
	case row.ByKafka():
		return kindClassic, "Empty"
	}
	k := kindNone // znodes without members or offsets are not a group
	c.View.Offsets(name, func(string, *state.Offset) bool { k = kindSimple; return false })
	if k == kindNone {
		return k, "Dead"
	}
	return k, "Empty"
}

// list answers ListGroups.
func (c *Coordinator) list(r core.Request, req *kmsg.ListGroupsRequest) {
	resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
	resp.Groups = make([]kmsg.ListGroupsResponseGroup, 0, len(c.All))
	wanted := func(filter []string) func(is string) bool { // a filter may have many more names than there are states
		if len(filter) == 0 {
			return func(string) bool { return true }
		}
		names := make(map[string]bool, len(filter))
		for _, f := range filter {
			names[strings.ToLower(f)] = true
		}
		return func(is string) bool { return names[strings.ToLower(is)] }
	}
	wantedState, wantedType := wanted(req.StatesFilter), wanted(req.TypesFilter)
	add := func(name, protocolType, st, typ string) {
		out := kmsg.NewListGroupsResponseGroup()
		out.Group = name
		out.ProtocolType = protocolType
		out.GroupState = st
		out.GroupType = typ
		if wantedState(st) && wantedType(out.GroupType) {
			resp.Groups = append(resp.Groups, out)
		}
	}
	c.View.Groups(func(row *state.Group) bool {
		switch kind, st := c.kindOf(row.Name, row); kind {
		case kindClassic, kindSimple:
			add(row.Name, row.ProtocolType, st, "classic")
		case kindZooKeeper:
			add(row.Name, "consumer", st, "classic")
		case kindConsumer:
			add(row.Name, "consumer", st, "consumer")
		case kindStreams:
			add(row.Name, row.ProtocolType, st, "streams")
		case kindShare:
			add(row.Name, row.ProtocolType, st, "share")
		}
		return true
	})
	for _, name := range c.Rebalancing() { // groups in their first rebalance have no row yet
		if _, ok := c.View.Group(name); !ok {
			g := c.All[name]
			add(name, g.ProtocolType(), g.State(), "classic")
		}
	}
	c.Do(core.Action{Request: r.ID, Answer: resp})
}
