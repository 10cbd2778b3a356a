package node

import (
	"maps"
	"math"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/node/config"
)

// kafkaDefaults are settings that nobody needs to be shown as set: kafka-topics --describe lists those that are not default.
var kafkaDefaults = map[string]string{
	"unclean.leader.election.enable": "false", "log.segment.delete.delay.ms": "0",
	"log.segment.bytes": "1073741824", "log.roll.ms": "604800000", "log.index.interval.bytes": "4096", "message.max.bytes": "1048588",
	"log.retention.ms": "604800000", "log.retention.bytes": "-1", "log.roll.jitter.ms": "0", "log.cleanup.policy": "delete", "log.cleaner.min.cleanable.ratio": "0.5",
	"log.cleaner.delete.retention.ms": "86400000", "log.cleaner.min.compaction.lag.ms": "0", "log.message.timestamp.after.max.ms": "3600000",
	"log.cleaner.max.compaction.lag.ms": "9223372036854775807", "log.message.timestamp.before.max.ms": "9223372036854775807", "log.message.timestamp.type": "CreateTime",
}

// static are the broker's settings under Kafka's names, as DescribeConfigs shows them; those that a topic does not set
// itself are its defaults.
func static(c config.Config) map[string]string {
	num := func(n int64) string { return strconv.FormatInt(n, 10) }
	millis := func(d time.Duration) string {
		if d == math.MaxInt64 { // for ever
			return num(math.MaxInt64)
		}
		return num(d.Milliseconds())
	}
	retention := num(-1)
	if c.Log.RetentionTime != config.Unlimited {
		retention = num(c.Log.RetentionTime.Milliseconds())
	}
	all := map[string]string{
		"node.id":                                num(int64(c.NodeID)),
		"log.dirs":                               strings.Join(c.DataDirs, ","),
		"num.partitions":                         num(int64(c.Topics.Partitions)),
		"auto.create.topics.enable":              strconv.FormatBool(c.Topics.AutoCreate),
		"delete.topic.enable":                    strconv.FormatBool(c.Topics.Delete),
		"unclean.leader.election.enable":         strconv.FormatBool(c.Topics.UncleanElection),
		"log.segment.bytes":                      num(int64(c.Log.SegmentBytes)),
		"log.roll.ms":                            num(c.Log.RollAfter.Milliseconds()),
		"log.roll.jitter.ms":                     num(c.Log.RollJitter.Milliseconds()),
		"log.segment.delete.delay.ms":            millis(c.Log.DeleteDelay),
		"log.index.interval.bytes":               num(int64(c.Log.IndexIntervalBytes)),
		"message.max.bytes":                      num(int64(c.Log.MessageMaxBytes)),
		"log.retention.ms":                       retention,
		"log.cleanup.policy":                     c.Log.CleanupPolicy,
		"log.cleaner.min.cleanable.ratio":        strconv.FormatFloat(c.Log.Cleaner.DirtyRatio, 'g', -1, 64),
		"log.cleaner.delete.retention.ms":        num(c.Log.Cleaner.DeletesKept.Milliseconds()),
		"log.cleaner.min.compaction.lag.ms":      num(c.Log.Cleaner.MinLag.Milliseconds()),
		"log.retention.bytes":                    num(c.Log.RetentionBytes),
		"log.cleaner.max.compaction.lag.ms":      millis(c.Log.Cleaner.MaxLag),
		"log.message.timestamp.before.max.ms":    millis(c.Log.TimestampBeforeMax),
		"log.message.timestamp.after.max.ms":     num(c.Log.TimestampAfterMax.Milliseconds()),
		"log.message.timestamp.type":             "CreateTime",
		"socket.request.max.bytes":               num(int64(c.Network.RequestMaxBytes)),
		"replica.fetch.max.bytes":                num(int64(c.Network.ReplicaFetchMaxBytes)),
		"max.connections":                        num(int64(c.Network.MaxConnections)),
		"max.connections.per.ip":                 num(int64(c.Network.MaxConnectionsPerIP)),
		"connections.max.idle.ms":                num(c.Network.MaxIdle.Milliseconds()),
		"log.cleaner.threads":                    num(int64(c.Log.Cleaner.Threads)),
		"log.cleaner.backoff.ms":                 num(c.Log.Cleaner.Every.Milliseconds()),
		"log.cleaner.dedupe.buffer.size":         num(c.Log.Cleaner.MemoryBytes),
		"producer.id.expiration.ms":              num(c.Transactions.ProducerExpiry.Milliseconds()),
		"transaction.max.timeout.ms":             num(c.Transactions.MaxTimeout.Milliseconds()),
		"transactional.id.expiration.ms":         num(c.Transactions.IDExpiry.Milliseconds()),
		"group.share.heartbeat.interval.ms":      num(c.Groups.ShareHeartbeat.Milliseconds()),
		"group.share.session.timeout.ms":         num(c.Groups.ShareSession.Milliseconds()),
		"group.share.record.lock.duration.ms":    num(c.Groups.ShareLock.Milliseconds()),
		"group.share.delivery.count.limit":       num(int64(c.Groups.ShareDeliveries)),
		"group.share.partition.max.record.locks": num(int64(c.Groups.ShareLocks)),
		"offsets.topic.num.partitions":           num(int64(c.Groups.OffsetsTopicPartitions)),
	}
	if _, port, err := net.SplitHostPort(c.AdminListen); err == nil {
		all["admin.port"] = port // verbs find it by this
	}
	if c.Rack != "" {
		all["broker.rack"] = c.Rack
	}
	if c.Log.LogAppendTime {
		all["log.message.timestamp.type"] = "LogAppendTime"
	}
	maps.DeleteFunc(all, func(k, v string) bool { return kafkaDefaults[k] == v })
	return all
}
