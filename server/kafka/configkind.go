package kafka

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// configKind is a kind of resource whose settings can be changed while brokers run.
type configKind struct {
	entity  string                   // config type in the metadata
	row     func(name string) string // maps a resource name to its config name; nil if equal
	exists  func(v *state.View, name string) *fault
	setting func(name string) (*setting.Definition, bool)
	check   func(map[string]string) *fault // validates the values being set
	fits    func(map[string]string) *fault // validates the resulting configuration as a whole; optional
}

// accept rewrites the values being set to their canonical form, in both maps, and validates them:
// first individually, then together with the resource's other settings in all.
func (k *configKind) accept(set, all map[string]string) *fault {
	for name, value := range set {
		if def, ok := k.setting(name); ok {
			set[name] = def.Canonical(value)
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
	}, nil},
}
