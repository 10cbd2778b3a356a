package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/batch"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
)

// groupInfo is a group as list and describe show it.
type groupInfo struct {
	Name     string       `json:"name"`
	State    string       `json:"state"`
	Type     string       `json:"type"`
	Strategy string       `json:"strategy,omitempty"`
	Members  []memberInfo `json:"members"`
	lagInfo
	Offsets []offsetInfo `json:"offsets,omitempty"`

	Assignment *display.Assignment `json:"assignment,omitempty"`
	// ZooKeeperSide is set if the group has legacy.sides=separate: its ZooKeeper-based consumers then
	// have other members and offsets than its Kafka-protocol ones, which the other fields describe.
	ZooKeeperSide *groupInfo `json:"zookeeperSide,omitempty"`

	total  lag.Total
	owners map[id.TopicPartition]string // member IDs
	// znodes has the offset znodes of a separate ZooKeeper side. Offsets has the Kafka side's instead where the running
	// ZooKeeper-based consumers commit to that.
	znodes    []offsetInfo
	isImplied bool // see display.ZooKeeperSide.Implied
}

type memberInfo struct {
	ID         string `json:"id"`
	Kind       string `json:"kind"` // a member kind from package display, such as display.Classic
	Instance   string `json:"instance,omitempty"`
	Client     string `json:"client"`
	Host       string `json:"host"`
	Partitions string `json:"partitions"`
}

type offsetInfo struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed *int64 `json:"committed"` // null: none
	End       int64  `json:"end"`       // -1: unknown
	Lag       *int64 `json:"lag"`       // null: unknown, or the partition does not count
	Deleted   int64  `json:"deletedRecords,omitempty"`
	Member    string `json:"member,omitempty"`

	isUnknown bool // its leader did not report
	isLatest  bool // a separate znode that was written after the last Kafka commit
}

// groupInfoOf converts Kafka's description of a group. kip848Kinds maps member IDs to kinds for a KIP-848
// group, and is nil for other groups.
func groupInfoOf(g kadm.DescribedGroup, kip848Kinds map[string]string) groupInfo {
	v := groupInfo{Name: g.Group, State: g.State, Strategy: g.Protocol, Members: []memberInfo{}}
	v.owners = map[id.TopicPartition]string{}
	var kinds []string
	for _, m := range g.Members {
		mv := memberInfo{ID: m.MemberID, Client: m.ClientID, Host: m.ClientHost, Kind: display.Classic}
		if host, ok := display.ZooKeeperHost(m.ClientHost); ok {
			mv.Kind, mv.Host = display.ZooKeeper, host
		} else if k := kip848Kinds[m.MemberID]; k != "" {
			mv.Kind = k
		} else if g.ProtocolType == display.Streams {
			mv.Kind = display.Streams
		}
		mv.Instance = deref(m.InstanceID)
		c, ok := m.Assigned.AsConsumer()
		// kadm decodes only the consumer protocol. The assignment of a Streams member is read in the same
		// format.
		if raw, other := m.Assigned.Raw(); other && g.ProtocolType == display.Streams {
			c = new(kmsg.ConsumerMemberAssignment)
			ok = c.ReadFrom(raw) == nil
		}
		if ok {
			var parts []string
			for _, t := range c.Topics {
				parts = append(parts, t.Topic+"("+joinInts(t.Partitions)+")")
				for _, n := range t.Partitions {
					v.owners[id.TopicPartition{Topic: t.Topic, Partition: n}] = m.MemberID
				}
			}
			sort.Strings(parts)
			mv.Partitions = strings.Join(parts, " ")
		}
		v.Members = append(v.Members, mv)
		kinds = append(kinds, mv.Kind)
	}
	v.Type = display.GroupKind(kinds, g.ProtocolType, kip848Kinds != nil)
	return v
}

// describeGroups returns the named groups with their lag. It fails if one of them does not exist.
func describeGroups(ctx context.Context, cl *kgo.Client, names ...string) ([]groupInfo, error) {
	var infos []groupInfo
	for some := range batch.Names(slices.Compact(slices.Sorted(slices.Values(names)))) {
		found, missing, err := describeBatch(ctx, cl, some)
		if err != nil {
			return nil, fmt.Errorf("describe groups: %w", err)
		}
		if len(missing) > 0 {
			return nil, fmt.Errorf("describe groups: group %s does not exist", missing[0])
		}
		infos = append(infos, found...)
	}
	sortGroups(infos)
	lagClient, err := newLagClient(cl)
	if err != nil {
		return nil, err
	}
	defer lagClient.Close()
	for some := range lagBatches(infos) {
		err := addLags(ctx, lagClient, some)
		if err != nil {
			return nil, fmt.Errorf("describe groups: %w", err)
		}
	}
	return infos, nil
}

// describeBatch describes groups whose names fit in one request, without their lag, and names those that do not exist.
// With an error it returns neither.
func describeBatch(ctx context.Context, cl *kgo.Client, names []string) (infos []groupInfo, missing []string, _ error) {
	adm := kadm.NewClient(cl)
	shares, err := shareGroups(ctx, adm, names)
	if err != nil {
		return nil, nil, err
	}
	sides, err := zooKeeperSides(ctx, cl, names...)
	if err != nil {
		return nil, nil, err
	}
	names = slices.DeleteFunc(slices.Clone(names), func(n string) bool { _, ok := shares[n]; return ok })
	infos, missing, err = consumerGroups(ctx, adm, names, sides)
	if err != nil {
		return nil, nil, err
	}
	infos = slices.AppendSeq(infos, maps.Values(shares))
	for i := range infos {
		infos[i].ZooKeeperSide = sides[infos[i].Name]
	}
	return infos, missing, nil
}

// consumerGroups describes groups that are not share groups, without their offsets, and names those that do not exist.
func consumerGroups(
	ctx context.Context, adm *kadm.Client, names []string, sides map[string]*groupInfo,
) (infos []groupInfo, missing []string, _ error) {
	if len(names) == 0 {
		return nil, nil, nil
	}
	got, err := adm.DescribeGroups(ctx, names...)
	if err != nil {
		return nil, nil, err
	}
	kip848Kinds := consumerMemberKinds(ctx, adm, names)
	for _, g := range got.Sorted() {
		switch {
		case g.State == deadState && sides[g.Group] != nil: // it has no Kafka side
			infos = append(infos, groupInfo{
				Name:    g.Group,
				State:   g.State,
				Type:    display.GroupKind(nil, "", false),
				Members: []memberInfo{},
			})
		case g.State == deadState:
			missing = append(missing, g.Group)
		case g.Err != nil:
			return nil, nil, fmt.Errorf("%s: %w", g.Group, g.Err)
		default:
			infos = append(infos, groupInfoOf(g, kip848Kinds[g.Group]))
		}
	}
	return infos, missing, nil
}

func sortGroups(infos []groupInfo) {
	slices.SortFunc(infos, func(a, b groupInfo) int { return strings.Compare(a.Name, b.Name) })
}

// consumerMemberKinds returns member kinds by group and member ID. It has an entry for each KIP-848
// group among names, even an empty one, and none if the brokers lack KIP-848.
func consumerMemberKinds(ctx context.Context, adm *kadm.Client, names []string) map[string]map[string]string {
	out := map[string]map[string]string{}
	described, err := adm.DescribeConsumerGroups(ctx, names...)
	if err != nil && len(described) == 0 {
		return out
	}
	for _, g := range described {
		if g.Err != nil { // not a KIP-848 group
			continue
		}
		kinds := map[string]string{}
		for _, m := range g.Members {
			kinds[m.MemberID] = display.Consumer
			// Type 0 is a member that still uses the classic protocol (KIP-1099).
			if m.MemberType == 0 {
				kinds[m.MemberID] = display.Classic
			}
		}
		out[g.Group] = kinds
	}
	return out
}
