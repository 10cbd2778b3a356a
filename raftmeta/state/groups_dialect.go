package state

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
)

// Dialect identifies the ZooKeeper-based client library that wrote a registration or claim.
// Libraries differ in data format and assignment (docs/dev/design/old-consumers.md "At a glance").
// The JVM consumer is Kafka's own ZookeeperConsumerConnector.
type Dialect uint8

// Dialects of group members in znodes. Unknown is also a kafka-node member before its setData.
const (
	DialectUnknown    Dialect = iota
	DialectJVM                // kafka.consumer.ZookeeperConsumerConnector, 0.8.1 to 1.1
	DialectKafkaNode          // kafka-node: white_list that means static topics
	DialectPykafka            // the bare topic name; claims <leader>-<partition>
	DialectWvanbergen         // wvanbergen/kafka on kazoo-go: timestamp in seconds, as a number
)

func (d Dialect) String() string {
	return [...]string{"unknown", "jvm", "kafka-node", "pykafka", "wvanbergen"}[d]
}

// Family names the libraries that compute the same assignment from the same input. Different
// families cannot parse each other's registrations.
func (d Dialect) Family() string {
	switch d {
	case DialectPykafka, DialectWvanbergen:
		return d.String()
	}
	return "jvm"
}

// jvmRegistration is the exact format that kafka.consumer.ZookeeperConsumerConnector uses from 0.8.1 to 1.1.
var jvmRegistration = regexp.MustCompile(`(?s)^\{"version":1,"subscription":\{.*\},` +
	`"pattern":"(static|white_list|black_list)","timestamp":"\d+"\}$`)

// HasJVMFormat reports whether a registration has the JVM consumer's exact format, as kafka-node's does too.
func HasJVMFormat(registration []byte) bool { return jvmRegistration.Match(registration) }

// HasJVMPrefix reports whether a member ID, or the data of an owner znode, begins as the JVM consumer's does.
func HasJVMPrefix(group, memberID string) bool { return strings.HasPrefix(memberID, group+"_") }

// registrationDialect infers the client library from a registration's data. JSON that shows no other
// library counts as DialectJVM.
func registrationDialect(raw []byte) Dialect {
	if len(raw) == 0 {
		return DialectUnknown
	}
	if raw[0] != '{' {
		return DialectPykafka
	}
	var r struct {
		Pattern   string                     `json:"pattern"`
		Topics    map[string]json.RawMessage `json:"subscription"`
		Timestamp json.RawMessage            `json:"timestamp"`
	}
	switch {
	case json.Unmarshal(raw, &r) != nil || r.Topics == nil:
		return DialectUnknown
	case len(r.Timestamp) > 0 && r.Timestamp[0] != '"':
		return DialectWvanbergen
	case r.Pattern == "white_list" && bytes.Contains(raw, []byte(`": `)): // the JVM writes no blanks
		return DialectKafkaNode
	}
	return DialectJVM
}

// claimPartition reads the partition off an owner's literal name: "7", or pykafka's "<leader>-7";
// -1 for anything else.
func claimPartition(name string) (partition int32, pykafka bool) {
	if p, ok := ParsePartition(name); ok {
		return p, false
	}
	leader, rest, ok := strings.Cut(name, "-")
	if _, isBroker := ParsePartition(leader); !ok || !isBroker {
		return -1, false
	}
	p, ok := ParsePartition(rest)
	return p, ok
}
