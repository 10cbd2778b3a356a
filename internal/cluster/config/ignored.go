package config

import (
	"cmp"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Reasons why a key has no effect.
const (
	unknownKey     = "unknown key"
	needsMechanism = "takes effect only with the prefix listener.name.LISTENER.MECHANISM., as in Kafka"

	whyGo       = "threads are managed by the Go runtime"
	whyNoZK     = "brokers do not connect to ZooKeeper: metadata is stored in the Raft log"
	whyRaft     = "the Raft quorum is formed by `cluster init` and `--join`"
	whyQuorum   = "used only by `server --init`, to form a new cluster"
	whyInLog    = "offsets, groups and transactions are stored in the metadata log, not in a topic"
	whyShare    = "share groups have no broker-wide bounds on their settings, and always use the simple assignor"
	whyStreams  = "streams groups have no broker-wide bounds on their settings, and always use the sticky assignor"
	whyConsumer = "consumer groups have no broker-wide bounds on their settings, and use the uniform or range assignor"
	whyTLS      = "Go's TLS implementation has no such setting"
	whyLater    = "not implemented"
	whyNodes    = "nodes communicate over cluster.port and authenticate each other with cluster certificates"
	whyNoNeed   = "barnabas has no equivalent setting"
	whyQuota    = "only the built-in user, client and IP address quotas are supported"
	whyTiered   = "tiered storage is built in, and configured with the object.storage and backup keys"
)

// whyIgnored returns the reason why a key that is not in specs has no effect.
func whyIgnored(key string) string {
	listener, key := splitListenerKey(key)
	if s, ok := known[key]; ok && listener != "" {
		return cmp.Or(s.ignoredWhy, "cannot be set per listener")
	}
	for _, f := range families {
		if strings.HasPrefix(key, f.prefix) {
			return f.why
		}
	}
	if listener != "" {
		return "not a supported per-listener setting"
	}
	return unknownKey
}

// families lists the prefixes of ignored keys. The first match applies.
var families = []struct{ prefix, why string }{
	{"ssl.", whyTLS},
	{"sasl.oauthbearer.", whyNodes},
	{"sasl.kerberos.", whyNodes},
	{"sasl.login.", whyNodes},
	{"sasl.client.", whyNodes},
	{"sasl.mechanism.", whyNodes},
	{"sasl.", whyLater},
	{"security.", whyLater},
	{"principal.builder.", whyLater},
	{"zookeeper.session.timeout.ms", "broker.session.timeout.ms takes its place, and only `barnabas migrate` carries the value over"},
	{"zookeeper.", whyNoZK},
	{"controller.quorum.", whyRaft},
	{"offsets.topic.", whyInLog},
	{"offsets.", whyInLog},
	{"transaction.state.log.", whyInLog},
	{"transaction.", whyInLog},
	{"group.consumer.", whyConsumer},
	{"group.share.", whyShare},
	{"group.streams.", whyStreams},
	{"group.coordinator.", whyInLog},
	{"group.", whyNoNeed},
	{"log.cleaner.", whyNoNeed},
	{"log.flush.", "syncs follow flush.on.ack, log.flush.interval.messages and log.flush.interval.ms, without a scheduler"},
	{"metric.reporters", "metrics are served in Prometheus format on admin.port"},
	{"metrics.", "metrics are served in Prometheus format on admin.port"},
	{"kafka.metrics.", "metrics are served in Prometheus format on admin.port"},
	{"quota.", whyQuota},
	{"client.quota.", whyQuota},
	{"replication.quota.", "replication throttles use no sampling window"},
	{"alter.log.dirs.", whyNoNeed},
	{"remote.", whyTiered},
	{"confluent.tier.", whyTiered},
	{"log.remote.", whyTiered},
	{"rsm.config.", whyTiered},
	{"rlmm.config.", whyTiered},
	{"follower.fetch.", "a new follower of a tiered partition copies the leader's local log"},
	{"add.partitions.to.txn.", whyInLog},
	{"producer.id.", whyNoNeed},
	{"share.", "the state of share groups is in the metadata log, not in a topic"},
	{"errors.deadletterqueue.", "dead-letter queues are not implemented"},
	{"password.encoder.", "passwords are never stored as dynamic configuration"},
	{"control.plane.", whyNodes},
	{"auto.include.jmx.", whyNoNeed},
	{"eligible.leader.", "eligible leader replicas are controlled by strict.min.isr.enable"},
	{"metadata.log.dir", "the metadata log is stored in the first of log.dirs"},
	{"create.topic.policy.", whyLater},
	{"alter.config.policy.", whyLater},
	{"max.connection.creation.rate", whyLater},
	{"unclean.leader.election.", whyNoNeed},
	{"controlled.shutdown.", "shutdown is always controlled"},
	{"config.providers.", "config.providers is not set"},
	{"replica.", whyNoNeed},
	{"metadata.", whyNoNeed},
	{"broker.heartbeat.", whyNoNeed},
	{"controller.", whyNoNeed},
	{"cordoned.log.dirs", whyNoNeed},
	{"delete.records.", whyNoNeed},
	{"early.start.listeners", whyNoNeed},
	{"fetch.", whyNoNeed},
	{"initial.broker.registration.", whyNoNeed},
	{"internal.", whyNoNeed},
	{"log.dir.failure.", whyNoNeed},
	{"log.initial.task.", whyNoNeed},
	{setting.Preallocate.Broker, whyNoNeed},
	{"log.segment.delete.", whyNoNeed},
	{"max.incremental.fetch.", whyNoNeed},
	{"max.request.partition.", whyNoNeed},
	{"num.replica.alter.", whyNoNeed},
	{"offset.metadata.", whyNoNeed},
	{"producer.purgatory.", whyNoNeed},
	{"queued.max.", "memory for requests is derived from barnabas.memory.limit.bytes"},
	{"request.timeout.", whyNoNeed},
	{"server.max.startup.", whyNoNeed},
	{"socket.", whyNoNeed},
	{"telemetry.", whyNoNeed},
	{"unstable.", whyNoNeed},
}
