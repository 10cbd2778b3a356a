package migrate

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file lists what the migration has set for topics and groups, and the operator must know after Finish. A
// failure here is only a warning, because Finish is the way to free a full disk.

// ScaledLimit is the retention.bytes of a topic whose limit a migration up to version 0.10.0 has raised, and that
// has no ratio yet.
type ScaledLimit struct {
	Topic  string `json:"topic"`
	Kafka  int64  `json:"kafka,omitempty"` // 0 if it is unknown
	Scaled int64  `json:"scaled"`
	// Changed means that the topic no longer has the scaled limit.
	Changed bool `json:"changed,omitempty"`
}

// rememberKafkaLimits sets record.KafkaLimits and OwnLimits, unless an earlier Finish has.
func (f *finisher) rememberKafkaLimits(findings *Findings) {
	if f.record.Phase == finished || f.ZooKeeperOnly {
		return
	}
	limits, own, err := f.readKafkaLimits(&f.record)
	if err != nil {
		findings.warn("", "cannot read Kafka's values of %s: %v", setting.RetentionBytes.Name, err)
	}
	f.record.KafkaLimits = limits
	f.record.OwnLimits = own
}

func (f *finisher) listFollowUps(r *FinishReport) {
	_, view, err := f.readRunningMetadata()
	if err != nil {
		r.Findings.warn("repeat this command", "cannot list the scaled limits and the groups with separate sides (%v)", err)
		return
	}
	r.ScaledLimits = listScaledLimits(view, f.record.KafkaLimits)
	for g := range view.Groups {
		if view.SidesSeparateInUse(g.Name) {
			r.SeparateGroups = append(r.SeparateGroups, g.Name)
		}
	}
}

func listScaledLimits(view *state.View, kafka map[string]int64) (limits []ScaledLimit) {
	for t := range view.Topics {
		if lacksRatio(t) {
			now := view.TopicSources(t.Name, id.NoBroker, nil).Int(setting.RetentionBytes)
			limits = append(limits, ScaledLimit{
				Topic:   t.Name,
				Kafka:   kafka[t.Name],
				Scaled:  t.ScaledLimit,
				Changed: now != t.ScaledLimit,
			})
		}
	}
	return limits
}

func describeScaledLimits(limits []ScaledLimit) string {
	if len(limits) == 0 {
		return ""
	}
	text := "Message format 2 is larger, so the migration has raised retention.bytes of these topics:\n"
	for _, l := range limits {
		text += "  " + l.Topic + ":"
		if l.Kafka > 0 {
			text += fmt.Sprint(" from ", l.Kafka)
		}
		text += fmt.Sprint(" to ", l.Scaled)
		if l.Changed {
			text += ", but it has been changed since"
		}
		text += "\n"
	}
	return text + fmt.Sprintf("For each, the new value is the topic's own setting, and your configuration management must adopt it, "+
		"because applying the old one again deletes records that Kafka would keep. "+
		"Feature level %d (`barnabas cluster level`) ends that and restores the old value, if that is shown and has not been changed.\n", state.RatioLevel)
}

func describeSeparateGroups(groups []string) string {
	if len(groups) == 0 {
		return ""
	}
	text := "These groups keep their ZooKeeper-based and Kafka-protocol members apart, as on Kafka, " +
		"so an application that moves to a new consumer one instance at a time reads records twice. " +
		"Before it moves, join the sides:\n"
	for _, group := range groups {
		text += "  " + display.JoinSidesCommand(group) + "\n"
	}
	return text + "If a side with running members is ahead of the other, " +
		"that command refuses until you choose the offsets with --offsets.\n" +
		"A high-level consumer that commits only to Kafka needs --offsets kafka, because its znodes are out of date.\n"
}
