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
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func topicSetting(name string) (*setting.Definition, bool) { return setting.Topics().Find(name) }

// topicConfigsFit checks a topic's settings against each other, as Kafka does.
func topicConfigsFit(all map[string]string) *fault {
	number := setting.Sources{Topic: configEntries(all)}.Int
	if least, most := number(setting.MinCompactionLagMs), number(setting.MaxCompactionLagMs); least > most {
		return faultOf(kerr.InvalidConfig, fmt.Sprintf(
			"min.compaction.lag.ms (%d) must not exceed max.compaction.lag.ms (%d)",
			least, most))
	}
	return nil
}

// CheckTopicSetting validates a topic configuration value. It returns nil for unknown keys.
func CheckTopicSetting(name, value string) error {
	if _, ok := topicSetting(name); !ok {
		return nil
	}
	return checkConfig(name, value, topicSetting, "topic")
}

// synonym is a configuration value with its source.
type synonym struct {
	name, value string
	source      kmsg.ConfigSource
}

// synonymsOf returns a setting's values in order of precedence. byDefault is its default here.
func synonymsOf(s setting.Sources, def *setting.Definition, byDefault string) []synonym {
	values := s.Values(def)
	values[len(values)-1].Text = byDefault
	out := make([]synonym, len(values))
	for i, v := range values {
		out[i] = synonym{v.Key, v.Text, kmsg.ConfigSource(v.Source)}
	}
	return out
}

// topicSynonyms returns where a topic's setting comes from; the first is in force. entries is the
// topic's row, nil if it has none; replicas is the topic's replication factor.
func (b *broker) topicSynonyms(v *state.View, def *setting.Definition, entries *state.Config, replicas int) []synonym {
	s := v.BrokerSources(b.cfg.ID, b.cfg.Static)
	s.Topic = entries
	if def == setting.MinInSyncReplicas {
		return synonymsOf(s, def, strconv.Itoa(cmp.Or(int(b.cfg.MinISR), (replicas+1)/2)))
	}
	return synonymsOf(s, def, def.Default)
}

// configEntries turns a map into rows in order of name.
func configEntries(configs map[string]string) *state.Config {
	c := &state.Config{Type: "topics"}
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		c.Entries = append(c.Entries, state.KV{Name: name, Value: configs[name]})
	}
	return c
}

func protoEntries(configs map[string]string) []*statepb.ConfigEntry {
	var out []*statepb.ConfigEntry
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		out = append(out, &statepb.ConfigEntry{Name: name, Value: configs[name]})
	}
	return out
}
