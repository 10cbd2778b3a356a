package zookeeper

import (
	"regexp"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A dialect is only the library that a registration resembles most, and many libraries imitate the JVM
// consumer. An intervention that would harm another library therefore needs the exact format of the
// registration, and usually of the member ID.

// These are the formats of wvanbergen/kafka, whose member ID is <host>:<uuid>.
var (
	wvanbergenRegistration = regexp.MustCompile(
		`^\{"pattern":"static","subscription":\{.*\},"timestamp":\d+,"version":1\}$`)
	wvanbergenID = regexp.MustCompile(`^.+:[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
)

// isJVMConsumer reports whether a member of a group is kafka.consumer.ZookeeperConsumerConnector.
func (p parsed) isJVMConsumer(group, memberID string) bool {
	return p.reg.Dialect == state.DialectJVM && p.jvmFormat && state.HasJVMPrefix(group, memberID)
}

// storesNextOffset reports whether a member's library is known to commit the offset of the next record to
// read. Others commit that of the last processed record, and resume after it. Among them are
// go_kafka_client, and early releases of pykafka, which register exactly as the later ones do.
func (p parsed) storesNextOffset(group, memberID string) bool {
	switch p.reg.Dialect {
	case state.DialectKafkaNode:
		return p.jvmFormat // an application may choose the whole member ID
	case state.DialectWvanbergen:
		return p.wvanbergenFormat && wvanbergenID.MatchString(memberID)
	}
	return p.isJVMConsumer(group, memberID)
}
