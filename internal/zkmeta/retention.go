package zkmeta

import (
	"cmp"
	"maps"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/kafkarelease"
	"github.com/barnabas-mq/barnabas/internal/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// timeIndexRelease is the first release that ages segments by their timestamps instead of their file time.
const timeIndexRelease kafkarelease.Release = "0.10.1"

// Retention is a topic's limits. A negative one does not apply.
type Retention struct {
	Ms, Bytes int64
	// SegmentBytes is segment.bytes. Whole segments are deleted, so a log exceeds Bytes by up to that much.
	SegmentBytes int64
	// ByFile means that a segment is no older than its file, whatever its timestamps.
	ByFile bool
}

// Retention returns the limits that barnabas will apply to a topic on a broker. static has those of
// its properties.
func (c *Cluster) Retention(topic string, broker id.BrokerID, r kafkarelease.Release, properties map[string]string, static Retention) Retention {
	values := map[string]string{setting.CleanupPolicy.Name: cmp.Or(strings.ToLower(properties[setting.CleanupPolicy.Broker]), "delete"),
		setting.MessageFormatVersion.Name: cmp.Or(properties[kafkarelease.FormatKey], kafkarelease.ImpliedFormat(r, properties))}
	for _, name := range []string{state.AllBrokers, strconv.Itoa(int(broker))} {
		for key, value := range c.Config("brokers", name) {
			values[TopicKeyOf(key)] = value
		}
	}
	maps.Copy(values, c.Config("topics", topic))
	if Internal(topic) || !strings.Contains(values[setting.CleanupPolicy.Name], "delete") {
		return Retention{Ms: -1, Bytes: -1}
	}
	format, _, _ := strings.Cut(values[setting.MessageFormatVersion.Name], "-")
	return Retention{Ms: IntProperty(values, setting.RetentionMs.Name, static.Ms), Bytes: IntProperty(values, setting.RetentionBytes.Name, static.Bytes),
		SegmentBytes: IntProperty(values, setting.SegmentBytes.Name, static.SegmentBytes),
		ByFile:       format != "" && kafkarelease.Release(format).Before(timeIndexRelease)}
}
