package kafka

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Key describes a broker configuration key. Its value, if one was given, is in Config.Static.
type Key struct {
	Type      kmsg.ConfigType
	Default   string // empty if there is none
	Given     bool   // set in the static configuration, even if Config.Static omits the value as sensitive
	Sensitive bool   // the value is never described
	Help      string
}

// requireSelf rejects a resource name other than this broker's ID.
func (b *broker) requireSelf(name string) *fault {
	if name != strconv.Itoa(int(b.cfg.ID)) {
		return faultOf(kerr.InvalidRequest, fmt.Sprintf(
			"the request for broker %q reached broker %d; send it to the broker that it names",
			clip(name), b.cfg.ID))
	}
	return nil
}

// brokerKeys returns the keys of the configuration file and those that can be set at run time.
func (b *broker) brokerKeys(v *state.View) map[string]Key {
	keys := map[string]Key{}
	maps.Copy(keys, b.cfg.Keys)
	add := func(name string, def *setting.Definition) {
		k := keys[name]
		k.Type = kmsg.ConfigType(def.Type)
		k.Default = cmp.Or(k.Default, defaultOf(v, def))
		k.Help = cmp.Or(k.Help, def.Help)
		keys[name] = k
	}
	for _, def := range setting.Brokers() {
		add(def.Name, def)
	}
	for _, def := range setting.Topics() {
		if def.Broker != "" {
			add(def.Broker, def)
		}
	}
	// Health checks compare these defaults with the number of brokers or with a topic's replication factor.
	for name, n := range map[string]int{
		"default.replication.factor": b.defaultReplication(v),
		"offsets.topic.replication.factor": min(int(b.cfg.OffsetsTopic.Replication),
			max(1, len(state.WithBrokerRole(v.RegisteredBrokers())))),
		setting.MinInSyncReplicas.Broker: 1, // the lower bound: each topic derives its default from its replication factor
	} {
		k := keys[name]
		k.Type, k.Default = cmp.Or(k.Type, kmsg.ConfigTypeInt), strconv.Itoa(n)
		keys[name] = k
	}
	return keys
}

// brokerSynonyms returns the sources of each key, in order of precedence. With clusterWide, only
// the dynamic defaults of all brokers count.
func (b *broker) brokerSynonyms(v *state.View, keys map[string]Key, clusterWide bool) map[string][]synonym {
	sources := map[string][]synonym{}
	add := func(name, value string, source kmsg.ConfigSource) {
		sources[name] = append(sources[name], synonym{name, value, source})
	}
	// The stored rows come first. For a single broker only their unknown keys are taken here, because the
	// last loop resolves the dynamic settings.
	rows := brokerRows(v, b.cfg.ID)
	if clusterWide {
		rows = rows[1:]
	}
	for _, row := range rows {
		for _, kv := range row.entries {
			// Old tools may have stored any key. An unknown one hides no value in force, and is
			// listed so that tools can remove it.
			_, known := keys[kv.Name]
			if _, static := b.cfg.Static[kv.Name]; static {
				known = true
			}
			inForce := clusterWide && !setting.Ignored(setting.FromCluster, kv.Name, kv.Value)
			if inForce || !known && !state.SecretSetting(kv.Name) {
				add(kv.Name, kv.Value, row.source)
			}
		}
	}
	if clusterWide {
		return sources
	}
	static := map[string]string{}
	maps.Copy(static, b.cfg.Static)
	self := strconv.Itoa(int(b.cfg.ID)) // the cluster may have assigned it
	static["node.id"], static["broker.id"] = self, self
	for name, value := range static {
		if !IsDynamicSetting(name) {
			add(name, value, kmsg.ConfigSourceStaticBrokerConfig)
		}
	}
	for name, k := range keys {
		if def, ok := setting.Dynamic(name); ok {
			in := synonymsOf(v.BrokerSources(b.cfg.ID, static), def, k.Default)
			// The last source is the default. It is left out if it is hidden, or if it is empty and
			// overridden.
			if def.HiddenUnlessSet || k.Default == "" && len(in) > 1 {
				in = in[:len(in)-1]
			}
			if len(in) > 0 {
				sources[name] = in
			}
			continue
		}
		// Config.Static omits sensitive values, but such a key is still described as set.
		if _, ok := static[name]; k.Given && !ok {
			add(name, "", kmsg.ConfigSourceStaticBrokerConfig)
		}
		if k.Default != "" || sources[name] == nil {
			add(name, k.Default, kmsg.ConfigSourceDefaultConfig)
		}
	}
	return sources
}

func (h *configHandlers) describeBroker(
	v *state.View,
	req *kmsg.DescribeConfigsRequest,
	r *kmsg.DescribeConfigsRequestResource,
) ([]kmsg.DescribeConfigsResponseResourceConfig, *fault) {
	clusterWide := r.ResourceName == ""
	if f := h.requireSelf(r.ResourceName); f != nil && !clusterWide {
		return nil, f
	}
	keys := h.brokerKeys(v)
	sources := h.brokerSynonyms(v, keys, clusterWide)
	var out []kmsg.DescribeConfigsResponseResourceConfig
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		if !wants(r, name) {
			continue
		}
		k, known := keys[name]
		if !known && sources[name][0].source != kmsg.ConfigSourceStaticBrokerConfig {
			k.Help = setting.NoEffect + "The key is not a dynamic broker configuration."
		}
		c := described(req, name, cmp.Or(k.Type, kmsg.ConfigTypeString), k.Help, !IsDynamicSetting(name), sources[name])
		if c.IsDefault && k.Default == "" {
			c.Value, c.ConfigSynonyms = nil, c.ConfigSynonyms[:0]
		}
		if k.Sensitive {
			c.Value, c.IsSensitive = nil, true
			for i := range c.ConfigSynonyms {
				c.ConfigSynonyms[i].Value = nil
			}
		}
		out = append(out, c)
	}
	return out, nil
}
