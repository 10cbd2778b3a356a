package mirror

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

// A group whose ZooKeeper and Kafka sides are separate at the source gets the same setting here, and each side
// is copied by its own command. An operator can still join them in the copy.

const separateAdvice = "keeps its offsets in ZooKeeper and Kafka separate: " +
	"before its application moves from old to new consumers, run `barnabas group join-sides GROUP`"

// separateSides sets legacy.sides for the groups that need it, and have no value of their own.
func (r *round) separateSides(ctx context.Context, groups map[string]*source.Group) {
	v := r.View()
	commands := map[string][]*statepb.Command{}
	for name, g := range groups {
		hasZnodes := len(g.ZooKeeperSide) > 0 && !g.KafkaOnly
		hasZooKeeperSide := g.Separate || hasZnodes
		switch {
		case hasZooKeeperSide && v.SidesSeparate(name):
			r.notes.add("group "+name, separateAdvice)
		case !g.Separate || hasOwnSides(v, name):
		case v.GroupActive(name): // storeOffsets reports it
		default:
			set := &statepb.SetConfig{Type: state.GroupConfigs, Name: name, ZnodeVersion: -1,
				Entries: []*statepb.ConfigEntry{{Name: setting.LegacySides.Name, Value: setting.SidesSeparate}}}
			commands["group "+name] = []*statepb.Command{{Body: &statepb.Command_SetConfig{SetConfig: set}}}
		}
	}
	r.writeAll(ctx, commands)
}

// hasOwnSides reports whether legacy.sides is set for a group in this cluster, to any value.
func hasOwnSides(v *state.View, group string) bool {
	config, _ := v.Config(state.GroupConfigs, group)
	_, isSet := config.Get(setting.LegacySides.Name)
	return isSet
}

// offsetCommands returns the commands that store all of a group's offsets, in a fixed order.
func offsetCommands(v *state.View, mirror, name string, g *source.Group) []*statepb.MirrorOffsets {
	command := func(from statepb.OffsetOrigin, offsets map[id.TopicPartition]source.Offset) *statepb.MirrorOffsets {
		return &statepb.MirrorOffsets{Mirror: mirror, Group: name, Share: g.Share, From: from, Items: offsetItems(offsets)}
	}
	if v.SidesSeparate(name) && !g.Share {
		kafkaSide := command(statepb.OffsetOrigin_ORIGIN_KAFKA, g.KafkaSide)
		if g.KafkaOnly && !v.SidesSeparateInUse(name) { // a secured cluster keeps such a group out of ZooKeeper
			return []*statepb.MirrorOffsets{kafkaSide}
		}
		return []*statepb.MirrorOffsets{kafkaSide, command(statepb.OffsetOrigin_ORIGIN_ZNODE, g.ZooKeeperSide)}
	}
	from := statepb.OffsetOrigin_ORIGIN_KAFKA
	if g.InZooKeeper {
		from = statepb.OffsetOrigin_ORIGIN_ZNODE
	}
	offsets := g.Offsets
	if g.Separate && hasOwnSides(v, name) { // an operator has joined them here
		offsets = lowerOffsets(g)
	}
	shared := command(from, offsets)
	if v.Level() >= state.KeptOutsideWritesLevel {
		for _, item := range shared.Items {
			if written, exists := g.NonMemberWrites[id.TopicPartition{Topic: item.Topic, Partition: item.Partition}]; exists {
				item.NonMemberWrite = &written
			}
		}
	}
	return []*statepb.MirrorOffsets{shared}
}

func offsetItems(offsets map[id.TopicPartition]source.Offset) (items []*statepb.OffsetItem) {
	for tp, o := range offsets {
		items = append(items, &statepb.OffsetItem{Topic: tp.Topic, Partition: tp.Partition, Offset: o.Offset,
			Metadata: strings.ToValidUTF8(o.Metadata, "\uFFFD")})
	}
	slices.SortFunc(items, func(a, b *statepb.OffsetItem) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return items
}

// lowerOffsets returns the offsets at which neither side of a group skips a record.
func lowerOffsets(g *source.Group) map[id.TopicPartition]source.Offset {
	lower := maps.Clone(g.KafkaSide)
	for tp, o := range g.ZooKeeperSide {
		if other, both := lower[tp]; !both || o.Offset < other.Offset {
			lower[tp] = o
		}
	}
	return lower
}

// localOffset returns the offset here that an item of cmd would replace.
func localOffset(v *state.View, cmd *statepb.MirrorOffsets, item *statepb.OffsetItem) (*state.Offset, bool) {
	if isZooKeeperSide(v, cmd) {
		return v.ZooKeeperOffset(cmd.Group, item.Topic, item.Partition)
	}
	return v.Offset(cmd.Group, item.Topic, item.Partition)
}

// isZooKeeperSide reports whether cmd writes the plain znodes of a group with separate sides.
func isZooKeeperSide(v *state.View, cmd *statepb.MirrorOffsets) bool {
	return cmd.From == statepb.OffsetOrigin_ORIGIN_ZNODE && v.SidesSeparate(cmd.Group)
}

// haveSameOffsets reports whether neither side of a group has moved between two readings. old may be nil.
func haveSameOffsets(old, now *source.Group) bool {
	same := func(a, b source.Offset) bool { return a.Offset == b.Offset }
	return old != nil && maps.EqualFunc(old.KafkaSide, now.KafkaSide, same) && maps.EqualFunc(old.ZooKeeperSide, now.ZooKeeperSide, same)
}
