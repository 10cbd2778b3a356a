package kafka

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// groupSettings is every group setting. Those defined here have no broker key, and their rules
// need code that package setting cannot import.
var groupSettings = setting.Groups().With(
	setting.Definition{
		Name: state.GatesOff, Type: setting.List, Valid: setting.Rule{Check: gates},
		Help: "Rebalance safeguards (gates) to disable for the group's ZooKeeper-based consumers. " +
			"The value all gives plain ZooKeeper behaviour.",
		Kafka: "Not in Kafka.",
	},
	setting.Definition{
		Name: state.ShareReset, Type: setting.String, Default: "latest", Valid: setting.Rule{Check: shareReset},
		Help: "Where a share group starts reading a partition for which it has no offset.",
	},
	setting.Definition{
		Name: "streams.assignor.name", Type: setting.String, Default: "sticky", Valid: setting.Rule{Check: taskAssignor},
		Help:  "Task assignor of a streams group.",
		Kafka: "Kafka supports plug-in assignors.",
	},
)

func taskAssignor(v string) error {
	if !strings.EqualFold(v, "sticky") {
		return fmt.Errorf("'%s' is not a registered task assignor; expected sticky", clip(v))
	}
	return nil
}

// defaultOf returns a group or broker setting's default in this cluster.
func defaultOf(v *state.View, def *setting.Definition) string {
	if def.Name == state.LegacyAssignment || def.Name == state.ClusterLegacyAssignment {
		return v.DefaultLegacyAssignment()
	}
	if def.Name == setting.LegacySides.Name || def.Name == setting.ClusterLegacySides.Name {
		return v.BuiltInSides()
	}
	return def.Default
}

func groupSetting(name string) (*setting.Definition, bool) { return groupSettings.Find(name) }

// checkGroupTimeouts checks the heartbeat intervals and session timeouts that would be in force with
// a group's overrides.
func (b *broker) checkGroupTimeouts(overrides *state.Config) *fault {
	s := setting.Sources{Group: overrides, File: b.cfg.Static}
	for _, of := range [][2]*setting.Definition{
		{setting.ConsumerHeartbeatIntervalMs, setting.ConsumerSessionTimeoutMs},
		{setting.ShareHeartbeatIntervalMs, setting.ShareSessionTimeoutMs},
		{setting.StreamsHeartbeatIntervalMs, setting.StreamsSessionTimeoutMs},
	} {
		if s.Int(of[0]) >= s.Int(of[1]) {
			return faultOf(kerr.InvalidConfig, fmt.Sprintf("%s must be less than %s", of[0].Name, of[1].Name))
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
	return setting.ListOf(words...).Check(v)
}

func (h *configHandlers) describeGroup(
	v *state.View,
	req *kmsg.DescribeConfigsRequest,
	r *kmsg.DescribeConfigsRequestResource,
) ([]kmsg.DescribeConfigsResponseResourceConfig, *fault) {
	name := r.ResourceName
	if _, isListed := v.Group(name); !isListed && state.GroupID(name) == "" {
		name = "" // no tool has found it in a listing, so it gets Kafka's error
	}
	if f := configKinds[kmsg.ConfigResourceTypeGroupConfig].exists(v, name); f != nil {
		return nil, f
	}
	sources := v.GroupSources(r.ResourceName, h.cfg.ID, h.cfg.Static)
	var out []kmsg.DescribeConfigsResponseResourceConfig
	for _, def := range groupSettings {
		if wants(r, def.Name) {
			out = append(out,
				described(req, def.Name, kmsg.ConfigType(def.Type), def.Help, false, synonymsOf(sources, def, defaultOf(v, def))))
		}
	}
	return out, nil
}
