package state

import (
	"encoding/binary"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Tier describes the offsets [Start, End) of a partition in object storage. The row outlives the
// deletion of its topic until the delete delay has passed.
type Tier struct {
	Start        id.Offset // the log start offset that clients see; it may pass End
	End          id.Offset
	Bytes        int64
	LastEpoch    id.LeaderEpoch // of the record before End
	Manifest     string         // object key; "" before the first upload
	MaxTimestamp int64
}

func topicPartitionKey(t id.TopicID, partition int32) string {
	return string(t[:]) + keyU32(uint32(partition))
}

func parseTopicPartitionKey(key string) TopicIDPartition {
	return TopicIDPartition{id.TopicID([]byte(key[:16])), int32(binary.BigEndian.Uint32([]byte(key[16:])))}
}

// Tier returns the remote part of a partition.
func (v *View) Tier(t id.TopicID, partition int32) (*Tier, bool) {
	if v.tiers.size() == 0 { // spares fetches the key's allocation
		return nil, false
	}
	return v.tiers.get(topicPartitionKey(t, partition))
}

// Tiers calls fn for each Tier, including those of DeletedTopics, until it returns false.
func (v *View) Tiers(fn func(TopicIDPartition, *Tier) bool) {
	walkKeys(v.tiers.rows, "", func(key string, t *Tier) bool { return fn(parseTopicPartitionKey(key), t) })
}

// HasTiers reports whether any partition of a topic has a Tier.
func (v *View) HasTiers(t id.TopicID) (has bool) {
	walk(v.tiers.rows, string(t[:]), func(*Tier) bool { has = true; return false })
	return has
}

// Tiered reports whether remote.storage.enable is in effect. A znode write can also set it on a
// compacted, mirrored or internal topic, where it is not. A cleanup policy in a broker's
// configuration file is not known here.
func (v *View) Tiered(topic string) bool {
	return v.meta.Level >= ObjectStorageLevel && v.tiered(topic)
}

func (t *tables) tiered(topic string) bool {
	if !t.topicFlag(topic, setting.RemoteStorageEnable.Name) {
		return false
	}
	row, ok := t.topics.get(topic)
	settings := t.topicSettings(topic, id.NoBroker)
	policy, _ := settings.Get(setting.CleanupPolicy.Name)
	return ok && row.Mirror == "" && !InternalTopic(topic) && !strings.Contains(policy, "compact")
}

// TierCopyDisabled returns a topic's remote.log.copy.disable.
func (v *View) TierCopyDisabled(topic string) bool {
	return v.topicFlag(topic, setting.RemoteLogCopyDisable.Name)
}

func (t *tables) topicFlag(topic, key string) bool {
	return strings.EqualFold(strings.TrimSpace(t.topicValue(topic, key)), "true")
}

// topicValue returns a setting of the topic itself, or "".
func (t *tables) topicValue(topic, key string) (value string) {
	if c, ok := t.configs.get(keyNames("topics", topic)); ok {
		value, _ = c.Get(key)
	}
	return value
}
