package mirror

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

// Each round plans which of the source's topics to copy, and then creates, takes over, extends and configures
// their local copies. state.Topic.Mirror names the mirror that owns a local topic, and is empty for a
// writable one. A copy gets the topic ID of its original where it can (see localID). That shared lineage is
// how a failback tells its own topic from another one with the same name.

// topicPlan is a source topic that the mirror copies.
type topicPlan struct {
	name     string
	remote   *source.Topic
	local    *state.Topic     // nil: to be created
	settings *source.Settings // nil: not read
	ratio    conversion.Ratio // that applies to the retention.bytes in settings
}

// takeOver reports whether the local topic is writable, so that a failback must first turn it into a read-only copy.
func (p *topicPlan) takeOver() bool { return p.local != nil && p.local.Mirror == "" }

// planTopics selects the topics to copy. Unless full is set, it reads the settings of new ones only.
func (r *round) planTopics(ctx context.Context, full bool) []topicPlan {
	v := r.View()
	var plans []topicPlan
	var describe []string
	for _, name := range slices.Sorted(maps.Keys(r.remote.Topics)) {
		local, _ := v.Topic(name)
		p := topicPlan{name: name, remote: r.remote.Topics[name], local: local}
		if !r.selects(v, p) {
			continue
		}
		plans = append(plans, p)
		if full || local == nil || p.takeOver() {
			describe = append(describe, name)
		}
	}
	settings := r.remote.TopicSettings(ctx, describe, func(topic string, err error) {
		r.unreadSettings[topic] = true
		r.problems.add(topic, fmt.Sprintf("cannot read the topic's settings (%v); the mirror needs the DescribeConfigs permission", err))
	})
	for i := range plans {
		p := &plans[i]
		p.settings = settings[p.name]
		if p.settings != nil && v.Level() >= state.RatioLevel { // otherwise the copy gets the scaled limit
			p.ratio = p.settings.Unscale()
		}
	}
	return slices.DeleteFunc(plans, func(p topicPlan) bool {
		if p.takeOver() && p.settings != nil && p.settings.Mirrored {
			r.problems.add(p.name, "not taken over, because the source's topic is itself a read-only copy: promote it or fail over there first")
			return true
		}
		// Without the settings, it is unknown whether the source's topic is itself a copy.
		return p.takeOver() && p.settings == nil
	})
}

// selects reports whether the mirror copies a topic. If it leaves out one that matches its patterns because
// of a promotion or a conflict, it adds the reason to the round's findings.
func (r *round) selects(v *state.View, p topicPlan) bool {
	switch {
	case r.only != nil && !r.only.MatchString(p.name):
		return false
	case p.local != nil && p.local.Mirror == r.mirror.Name:
		return r.original(p.local) != nil // otherwise its partitions report the fault
	case !r.topics.matches(p.name):
		return false
	case r.mirror.HasPromoted(p.name) && p.local != nil:
		r.notes.add(p.name, "writable here and no longer copied")
		return false
	case p.local == nil:
		return true
	}
	conflict := r.conflict(v, p)
	if conflict != "" {
		r.problems.add(p.name, "not copied, because "+conflict+", or add it to --exclude-topics")
	}
	return conflict == ""
}

// conflict returns why the mirror cannot take over a local topic, or "".
func (r *round) conflict(v *state.View, p topicPlan) string {
	first, _ := v.Partition(p.name, 0)
	switch {
	case p.local.Mirror != "":
		return "it belongs to mirror " + p.local.Mirror + ": remove it there"
	case !sameLineage(p.local.ID, p.remote.ID):
		return "a different topic with that name exists here: move its records elsewhere before deleting it"
	case !r.mirror.Failback:
		return "it is writable here: use --failback"
	// WritableEpoch is the leader epoch at which the topic was last promoted here. A promotion raises the
	// epoch by a wide margin, so the cluster that was promoted last has the higher one.
	case int32(first.WritableEpoch) > p.remote.LeaderEpoch:
		return "it was promoted here and the source has the older data: fail back in the other direction"
	case int(p.local.Partitions) > len(p.remote.Leaders):
		return "it has more partitions here than at the source: add partitions there"
	}
	return ""
}

// lineageBytes is the part of a topic id that all copies of a topic share.
const lineageBytes = 12

func sameLineage(a, b id.TopicID) bool { return bytes.Equal(a[:lineageBytes], b[:lineageBytes]) }

// localID returns the id for a new copy. The id of a deleted topic is never reused: brokers would
// take the new logs for leftovers.
func localID(original id.TopicID, deleted map[id.TopicID]bool) id.TopicID {
	if original == (id.TopicID{}) {
		_, _ = rand.Read(original[:]) // never fails
	} else if deleted[original] {
		_, _ = rand.Read(original[lineageBytes:])
	}
	return original
}

// syncTopics creates topics and partitions and copies settings. It never deletes a topic.
func (r *round) syncTopics(ctx context.Context, full bool) {
	plans := r.planTopics(ctx, full)
	deleted := sync.OnceValue(r.View().Deleted)
	commands := map[string][]*statepb.Command{}
	for _, p := range plans {
		var err error
		commands[p.name], err = r.topicCommands(p, deleted)
		r.problems.check(p.name, err)
		if r.dryRun && (p.local == nil || p.takeOver()) {
			r.problems.add(p.name, "not copied yet")
		}
	}
	r.writeAll(ctx, commands)
}

func (r *round) topicCommands(p topicPlan, deleted func() map[id.TopicID]bool) (commands []*statepb.Command, err error) {
	var added []*statepb.Assignment
	if n := int32(len(p.remote.Leaders)); p.local == nil || n > p.local.Partitions {
		if added, err = r.Local.PlaceReplicas(p.name, n, r.mirror.ReplicationFactor); err != nil {
			return nil, err
		}
	}
	attach := func(t *statepb.CreateTopic) []*statepb.Command {
		return []*statepb.Command{{
			Body: &statepb.Command_MirrorTopic{
				MirrorTopic: &statepb.MirrorTopic{Mirror: r.mirror.Name, Topic: t, SourceTopicId: p.remote.ID[:]},
			},
		}}
	}
	settings := r.settingChanges(p)
	if p.local == nil {
		topicID := localID(p.remote.ID, deleted())
		commands = attach(&statepb.CreateTopic{Name: p.name, TopicId: topicID[:], Assignments: added, Configs: settings, Most: r.MaxPartitions})
		return append(commands, r.ratioChange(p, state.Topic{ID: topicID})...), nil
	}
	if p.takeOver() {
		commands = attach(&statepb.CreateTopic{Name: p.name, TopicId: p.local.ID[:]})
	}
	if len(added) > 0 {
		grow := &statepb.CreatePartitions{Name: p.name, From: p.local.Partitions, Assignments: added, Most: r.MaxPartitions, Mirror: r.mirror.Name}
		commands = append(commands, &statepb.Command{Body: &statepb.Command_CreatePartitions{CreatePartitions: grow}})
	}
	now, exists := r.View().Topic(p.name)
	if !exists || now.Mirror != p.local.Mirror { // a failover may have happened while the source was being read
		return commands, nil
	}
	commands = append(commands, r.ratioChange(p, *now)...)
	if len(settings) > 0 {
		set := &statepb.SetConfig{Type: "topics", Name: p.name, Entries: settings, ZnodeVersion: -1}
		commands = append(commands, &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: set}})
	}
	return commands, nil
}
