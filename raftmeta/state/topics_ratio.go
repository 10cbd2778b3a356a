package state

import (
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Migrations up to version 0.11.0 gave a topic the ratio by which its records had grown. Below NewGrowthLevel it
// scales retention.bytes. From that level on, it only describes the records whose growth no leader has measured.
// It is no setting, so replacing the topic's configuration does not remove it.

// RatioLevel enables Topic.Ratio and the command SetRetentionRatio.
const RatioLevel = release011Level

// SizeLimit is a topic's retention.bytes in force.
type SizeLimit struct {
	Bytes  int64 // the value of the setting; -1 means unlimited
	Own    bool  // it is not inherited from the broker
	Scaled int64 // Bytes times the ratio, which a partition may store below NewGrowthLevel
}

// SizeLimit returns a topic's limit according to its settings s.
func (v *View) SizeLimit(topic string, s setting.Sources) SizeLimit {
	l := SizeLimit{Bytes: s.Int(setting.RetentionBytes), Own: s.Values(setting.RetentionBytes)[0].Source == setting.FromTopic}
	l.Scaled = l.Bytes
	if t, ok := v.Topic(topic); ok {
		l.Scaled = t.Ratio.Scale(l.Bytes, l.Own)
	}
	return l
}

// RatioCommand returns the command that gives t a ratio. It is refused if t has been promoted or taken
// over by a mirror meanwhile. limit may be nil.
func RatioCommand(t *Topic, r conversion.Ratio, limit *statepb.LimitChange) *statepb.Command {
	return &statepb.Command{
		Version: CommandVersion,
		Level:   RatioLevel,
		Body: &statepb.Command_SetRetentionRatio{SetRetentionRatio: &statepb.SetRetentionRatio{
			TopicId:   t.ID[:],
			Kafka:     r.Kafka,
			Converted: r.Converted,
			Published: r.Published,
			Mirror:    t.Mirror,
			Limit:     limit,
		}},
	}
}

func (s *topicsOwner) setRetentionRatio(c *statepb.SetRetentionRatio) *statepb.Result {
	old, ok := s.names.get(string(c.TopicId))
	ratio := conversion.Ratio{Kafka: c.Kafka, Converted: c.Converted, Published: c.Published}
	key := setting.RetentionBytes.Name
	switch {
	case !ok:
		return s.refuse(statepb.Code_UNKNOWN_TOPIC, "the topic does not exist")
	case ratio != conversion.Ratio{} && !ratio.IsValid():
		return s.refuse(statepb.Code_INVALID, "%d bytes cannot grow to %d", c.Kafka, c.Converted)
	case old.Mirror != c.Mirror:
		return s.refuse(statepb.Code_STALE, "the mirroring of topic %s has begun or ended", old.Name)
	case c.Limit != nil && c.Limit.Old != s.read.topicValue(old.Name, key):
		return s.refuse(statepb.Code_STALE, "%s of topic %s has changed", key, old.Name)
	}
	t := *old
	t.Ratio = ratio
	s.putTopic(&t)
	var entries []*statepb.ConfigEntry
	if c.Limit != nil {
		entries = append(entries, &statepb.ConfigEntry{Name: key, Value: c.Limit.New, Remove: c.Limit.New == ""})
	}
	s.configsOwner.writeConfig("topics", t.Name, entries, false) // even without entries, so that the replicas read their limit again
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}
