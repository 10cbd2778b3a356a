package state

import (
	"strings"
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

// hasZnodes reports whether a topic of that name appears in /brokers/topics.
func hasZnodes(topic string, level uint32) bool {
	return level >= InternalTopicZnodesLevel || !InternalTopic(topic)
}
