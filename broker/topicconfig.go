package broker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func topicSetting(name string) (*setting.Definition, bool) { return setting.Topics().Find(name) }

// topicConfigsFit checks a topic's settings against each other, as Kafka does.
func topicConfigsFit(all map[string]string) *fault {
	number := func(def *setting.Definition) int64 {
		n, _ := strconv.ParseInt(cmp.Or(all[def.Name], def.Default), 10, 64) // each was checked by itself
		return n
	}
	if least, most := number(setting.MinCompactionLagMs), number(setting.MaxCompactionLagMs); least > most {
		return faultOf(kerr.InvalidConfig, fmt.Sprintf("min.compaction.lag.ms (%d) must not exceed max.compaction.lag.ms (%d)", least, most))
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

// topicSynonyms returns where a topic's setting comes from; the first is in force. entries is the
// topic's row, nil if it has none; replicas is the topic's replication factor.
func (b *broker) topicSynonyms(v *state.View, def *setting.Definition, entries *state.Config, replicas int) []synonym {
	var out []synonym
	if entries != nil {
		if v, ok := entries.Get(def.Name); ok {
			out = append(out, synonym{def.Name, v, kmsg.ConfigSourceDynamicTopicConfig})
		}
	}
	broker := def.Broker
	if broker == "" {
		return append(out, synonym{def.Name, def.Default, kmsg.ConfigSourceDefaultConfig})
	}
	out = append(out, b.dynamic(v, broker)...)
	if v, ok := b.cfg.Static[broker]; ok {
		out = append(out, synonym{broker, v, kmsg.ConfigSourceStaticBrokerConfig})
	}
	value := def.Default
	if def == setting.MinInSyncReplicas {
		value = strconv.Itoa((replicas + 1) / 2)
		if b.cfg.MinISR > 0 {
			value = strconv.Itoa(int(b.cfg.MinISR))
		}
	}
	return append(out, synonym{broker, value, kmsg.ConfigSourceDefaultConfig})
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
