package state

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/feature"
)

const maxTopicName = 249

// ValidTopicName reports why Kafka would refuse a topic name
// (org.apache.kafka.common.internals.Topic), or "".
func ValidTopicName(name string) string {
	switch {
	case name == "":
		return "topic name is empty"
	case name == "." || name == "..":
		return "topic name cannot be . or .."
	case len(name) > maxTopicName:
		return "topic name is longer than 249 characters"
	}
	for _, r := range name {
		if !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-", r) {
			return "topic name may hold only ASCII letters, digits, '.', '_' and '-'"
		}
	}
	return ""
}

// OffsetsTopic is the topic that shows committed offsets and classic groups to readers of Kafka's
// own topic of that name.
const OffsetsTopic = "__consumer_offsets"

// InternalTopic reports whether a topic is written by the cluster alone.
func InternalTopic(name string) bool { return name == OffsetsTopic }

// HasZnodes reports whether a topic of that name appears in /brokers/topics. Internal topics do
// from feature.InternalTopicZnodes on.
func (v *View) HasZnodes(topic string) bool { return hasZnodes(topic, v.meta.Level) }

func hasZnodes(topic string, level uint32) bool {
	return level >= feature.InternalTopicZnodes || !InternalTopic(topic)
}
