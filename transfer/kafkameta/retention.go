package kafkameta

import (
	"cmp"
	"maps"
	"math"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// formatKey makes barnabas age segments by file time if its value is before timeIndexRelease.
var formatKey = setting.MessageFormatVersion.Broker

const timeIndexRelease Release = "0.10.1"

// impliedFormat returns the value of formatKey that an adoption adds as a cluster-wide default, or "". A later
// format than those that age by file time is only a kept default of each node, which a rollback never sees.
func impliedFormat(r Release, properties map[string]string) string {
	for _, d := range KeptDefaults(r, properties) {
		if d.Key == formatKey && Release(d.Value).Before(timeIndexRelease) {
			return d.Value
		}
	}
	return ""
}

// Retention returns the limits that barnabas will apply to a topic on a broker. static has those of
// its properties.
func (c *Cluster) Retention(topic string, broker id.BrokerID, r Release, properties map[string]string, static kafkalog.Retention) kafkalog.Retention {
	values := map[string]string{setting.CleanupPolicy.Name: cmp.Or(strings.ToLower(properties[setting.CleanupPolicy.Broker]), "delete"),
		setting.MessageFormatVersion.Name: cmp.Or(properties[formatKey], impliedFormat(r, properties))}
	maps.Copy(values, c.dynamicValues(topic, broker))
	if Internal(topic) || !strings.Contains(values[setting.CleanupPolicy.Name], "delete") {
		return kafkalog.Retention{Ms: -1, Bytes: -1}
	}
	format, _, _ := strings.Cut(values[setting.MessageFormatVersion.Name], "-")
	return kafkalog.Retention{Ms: number(values, setting.RetentionMs.Name, static.Ms), Bytes: number(values, setting.RetentionBytes.Name, static.Bytes),
		SegmentBytes: number(values, setting.SegmentBytes.Name, static.SegmentBytes),
		ByFile:       format != "" && Release(format).Before(timeIndexRelease)}
}

// Segments has the settings besides Retention that decide how long a topic's segments exist.
type Segments struct {
	Policy                 string // cleanup.policy
	RollAfter, DeleteDelay time.Duration
}

// Segments returns the settings of a topic on a broker. static has those of its properties.
func (c *Cluster) Segments(topic string, broker id.BrokerID, static Segments) Segments {
	values := c.dynamicValues(topic, broker)
	duration := func(d *setting.Definition, otherwise time.Duration) time.Duration {
		const mostMs = math.MaxInt64 / int64(time.Millisecond)
		return time.Duration(min(number(values, d.Name, otherwise.Milliseconds()), mostMs)) * time.Millisecond
	}
	return Segments{
		Policy:      cmp.Or(values[setting.CleanupPolicy.Name], static.Policy),
		RollAfter:   duration(setting.SegmentMs, static.RollAfter),
		DeleteDelay: duration(setting.FileDeleteDelayMs, static.DeleteDelay),
	}
}

// dynamicValues returns settings by topic key. In rising precedence they are those of all brokers, those of this
// broker, and the topic's own.
func (c *Cluster) dynamicValues(topic string, broker id.BrokerID) map[string]string {
	values := map[string]string{}
	for _, name := range []string{state.AllBrokers, brokerName(broker)} {
		for key, value := range c.Config("brokers", name) {
			values[topicKeyOf(key)] = value
		}
	}
	maps.Copy(values, c.Config("topics", topic))
	return values
}
