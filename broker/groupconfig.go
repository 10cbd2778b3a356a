package broker

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/topology"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// configKind is a kind of resource whose settings can be changed while brokers run.
type configKind struct {
	entity  string                   // config type in the metadata
	row     func(name string) string // maps a resource name to its config name; nil if equal
	exists  func(v *state.View, name string) *fault
	setting func(name string) (*setting, bool)
	check   func(map[string]string) *fault // validates the values being set
	fits    func(map[string]string) *fault // validates the resulting configuration as a whole; optional
}

// accept rewrites the values being set to their canonical form, in both maps, and validates them:
// first individually, then together with the resource's other settings in all.
func (k *configKind) accept(set, all map[string]string) *fault {
	for name, value := range set {
		if def, ok := k.setting(name); ok {
			set[name] = def.canonical(value)
		}
		all[name] = set[name]
	}
	if f := k.check(set); f != nil || k.fits == nil {
		return f
	}
	return k.fits(all)
}

var configKinds = map[kmsg.ConfigResourceType]*configKind{
	kmsg.ConfigResourceTypeBroker:        &brokerConfigs,
	kmsg.ConfigResourceTypeClientMetrics: &subscriptionConfigs,
	kmsg.ConfigResourceTypeTopic: {"topics", nil, func(v *state.View, name string) *fault {
		if why := state.ValidTopicName(name); why != "" {
			return faultOf(kerr.InvalidTopicException, why)
		}
		if _, ok := v.Topic(name); !ok {
			return faultOf(kerr.UnknownTopicOrPartition, "")
		}
		return nil
	}, topicSetting, func(set map[string]string) *fault {
		return checkConfigs(set, topicSetting, "topic", kerr.InvalidConfig)
	}, topicConfigsFit},
	// A group may be configured before it has members (KIP-848).
	kmsg.ConfigResourceTypeGroupConfig: {state.GroupConfigs, nil, func(_ *state.View, name string) *fault {
		if why := state.ValidGroupID(name); why != "" {
			return faultOf(kerr.InvalidRequest, why)
		}
		return nil
	}, groupSetting, func(set map[string]string) *fault {
		return checkConfigs(set, groupSetting, "group", kerr.InvalidConfig)
	}, groupConfigsFit},
}

// groupSettings is every configuration of a group that is accepted, in order of name.
var groupSettings = []setting{
	{"consumer.assignment.interval.ms", kmsg.ConfigTypeInt, "0", within(0, maxInt32), noAssignmentInterval},
	{state.GroupHeartbeat, kmsg.ConfigTypeInt, "1000", within(1, maxInt32), "Heartbeat interval of consumer group members (KIP-848)."},
	{state.GroupSession, kmsg.ConfigTypeInt, "45000", within(1, maxInt32), "Time without a heartbeat after which a consumer group member is removed."},
	{"errors.deadletterqueue.copy.record.enable", kmsg.ConfigTypeBoolean, "false", boolean, noEffect + "Share groups have no dead-letter queues."},
	{"errors.deadletterqueue.topic.name", kmsg.ConfigTypeString, "", only("", "dead-letter queues are not supported"), noEffect + "Share groups have no dead-letter queues."},
	{state.LegacyAssignment, kmsg.ConfigTypeString, state.AssignAuto, legacyAssignments, "Who assigns the partitions of ZooKeeper-based JVM consumers. " + legacyAssignmentHelp},
	{state.LegacyAssignor, kmsg.ConfigTypeString, "auto", oneOf("auto", "range", "roundrobin"), "The assignor whose properties the coordinator preserves for ZooKeeper-based consumers. The value auto infers it from their claims."},
	{state.GatesOff, kmsg.ConfigTypeList, "", gates, "Rebalance safeguards (gates) to disable for the group's ZooKeeper-based consumers. The value all gives plain ZooKeeper behaviour."},
	{"share.assignment.interval.ms", kmsg.ConfigTypeInt, "0", within(0, maxInt32), noAssignmentInterval},
	{state.ShareReset, kmsg.ConfigTypeString, "latest", shareReset, "Where a share group starts reading a partition for which it has no offset."},
	{state.ShareDeliveries, kmsg.ConfigTypeInt, "5", within(2, 10), "Maximum number of delivery attempts for a record in a share group."},
	{state.ShareHeartbeat, kmsg.ConfigTypeInt, "1000", within(1, maxInt32), "Heartbeat interval of share group members (KIP-932)."},
	{state.ShareIsolation, kmsg.ConfigTypeString, "read_uncommitted", oneOf("read_committed", "read_uncommitted"), "Whether a share group receives records of open and aborted transactions."},
	{state.ShareLocks, kmsg.ConfigTypeInt, "2000", within(100, 10_000), "Maximum number of records per partition that a share group can have in flight."},
	{state.ShareLock, kmsg.ConfigTypeInt, "30000", within(1000, 3_600_000), "Time a share group member has to acknowledge a record before it is redelivered."},
	{state.ShareRenew, kmsg.ConfigTypeBoolean, "true", boolean, "Allow share group members to renew their record locks."},
	{state.ShareSession, kmsg.ConfigTypeInt, "45000", within(1, maxInt32), "Time without a heartbeat after which a share group member is removed."},
	{topology.RecoveryLagSetting, kmsg.ConfigTypeLong, "10000", within(0, maxInt32), "Changelog lag, in records, that members of a streams group are told to treat as caught up."},
	{"streams.assignment.interval.ms", kmsg.ConfigTypeInt, "0", within(0, maxInt32), noAssignmentInterval},
	{"streams.assignor.name", kmsg.ConfigTypeString, "sticky", taskAssignor, "Task assignor of a streams group."},
	{state.StreamsHeartbeat, kmsg.ConfigTypeInt, "1000", within(1, maxInt32), "Heartbeat interval of streams group members (KIP-1071)."},
	{state.StreamsDelay, kmsg.ConfigTypeInt, "0", within(0, maxInt32), "Time a new streams group waits for more members before its first assignment."},
	{state.StreamsStandbys, kmsg.ConfigTypeInt, "0", within(0, maxStandbys), "Number of standby replicas for each stateful task of a streams group."},
	{"streams.rack.aware.assignment.tags", kmsg.ConfigTypeList, "", tagNames, noEffect + "The sticky assignor does not use client tags."},
	{state.StreamsSession, kmsg.ConfigTypeInt, "45000", within(1, maxInt32), "Time without a heartbeat after which a streams group member is removed."},
	{topology.OffsetIntervalSetting, kmsg.ConfigTypeInt, "60000", within(1, maxInt32), "Interval at which members of a streams group report their task offsets."},
}

func taskAssignor(v string) error {
	if !strings.EqualFold(v, "sticky") {
		return fmt.Errorf("'%s' is not a registered task assignor; expected sticky", clip(v))
	}
	return nil
}

func tagNames(v string) error {
	if slices.Contains(listItems(v), "") {
		return errors.New("expected a list without empty items")
	}
	return nil
}

var legacyAssignments = oneOf(state.AssignAuto, state.AssignByCoordinator, state.AssignByClient)

const legacyAssignmentHelp = "The value auto means the coordinator, unless a member has a fixed consumer.id. Upgraded and adopted clusters default to client."

// defaultOf returns a group or broker setting's default in this cluster.
func defaultOf(v *state.View, def *setting) string {
	if def.name == state.LegacyAssignment || def.name == state.ClusterLegacyAssignment {
		return v.DefaultLegacyAssignment()
	}
	return def.def
}

const noAssignmentInterval = noEffect + "There is no configurable interval between assignments."

// maxStandbys is group.streams.max.standby.replicas.
const maxStandbys = 2

func groupSetting(name string) (*setting, bool) { return findSetting(groupSettings, name) }

// groupConfigsFit checks a group's settings against each other, or against the defaults.
func groupConfigsFit(all map[string]string) *fault {
	ms := func(name string) int64 {
		v, ok := all[name]
		if !ok {
			def, _ := groupSetting(name)
			v = def.def
		}
		n, _ := strconv.ParseInt(v, 10, 64) // checked
		return n
	}
	for _, of := range [][2]string{{state.GroupHeartbeat, state.GroupSession}, {state.ShareHeartbeat, state.ShareSession}, {state.StreamsHeartbeat, state.StreamsSession}} {
		if ms(of[0]) >= ms(of[1]) {
			return faultOf(kerr.InvalidConfig, fmt.Sprintf("%s must be less than %s", of[0], of[1]))
		}
	}
	return nil
}

// gates validates a possibly empty list of rebalance gate names, or "all".
func gates(v string) error {
	words := []string{"all"}
	for _, g := range state.Gates {
		words = append(words, string(g))
	}
	return listOf(words...)(v)
}

func (h *configHandlers) describeGroup(v *state.View, req *kmsg.DescribeConfigsRequest, r *kmsg.DescribeConfigsRequestResource) ([]kmsg.DescribeConfigsResponseResourceConfig, *fault) {
	if f := configKinds[kmsg.ConfigResourceTypeGroupConfig].exists(v, r.ResourceName); f != nil {
		return nil, f
	}
	row, _ := v.Config(state.GroupConfigs, r.ResourceName)
	var out []kmsg.DescribeConfigsResponseResourceConfig
	for i := range groupSettings {
		def := &groupSettings[i]
		if !wants(r, def.name) {
			continue
		}
		var in []synonym
		if row != nil {
			if value, ok := row.Get(def.name); ok {
				in = append(in, synonym{def.name, value, kmsg.ConfigSourceGroupConfig})
			}
		}
		broker := cmp.Or(state.BrokerSetting(def.name), def.name)
		if value, ok := v.BrokerSettings(id.NoBroker).Get(broker); ok && def.name == state.LegacyAssignment {
			in = append(in, synonym{broker, value, kmsg.ConfigSourceDynamicDefaultBrokerConfig})
		}
		if value, ok := h.cfg.Static[broker]; ok {
			in = append(in, synonym{broker, value, kmsg.ConfigSourceStaticBrokerConfig})
		}
		in = append(in, synonym{broker, defaultOf(v, def), kmsg.ConfigSourceDefaultConfig})
		out = append(out, described(req, def.name, def.typ, def.help, false, in))
	}
	return out, nil
}
