package migrate

import (
	"context"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/migrate/original"
)

// This file is the part of Verify that compares committed offsets. It first compares Kafka's with those with which
// barnabas started, so that it can tell a wrong import (a difference) from a later commit (a change).

// kafkaOffsets holds the offsets of the groups that this broker last coordinated.
type kafkaOffsets struct {
	partitions         int            // of __consumer_offsets
	read               map[int32]bool // those read here; true if this broker was the last leader
	committed, pending map[compare.Position]original.Commit
	acknowledged       map[compare.Position]original.Commit // on a follower, the last commits below its high watermark
	separate           map[compare.Position]compare.Commit  // the znodes of the groups with separate sides
}

// covers reports whether this host verifies a group, and whether it has all of its commits.
func (k *kafkaOffsets) covers(group string) (covered, complete bool) {
	if k.partitions == 0 {
		return true, true
	}
	complete, covered = k.read[original.OffsetsPartition(group, k.partitions)]
	return covered, complete
}

func (v *verification) readOffsets(ctx context.Context) *kafkaOffsets {
	k := &kafkaOffsets{
		partitions:   len(v.kafka.Topics[state.OffsetsTopic]),
		read:         map[int32]bool{},
		committed:    map[compare.Position]original.Commit{},
		pending:      map[compare.Position]original.Commit{},
		acknowledged: map[compare.Position]original.Commit{},
		separate:     map[compare.Position]compare.Commit{},
	}
	for n := range int32(k.partitions) {
		tp := id.TopicPartition{Topic: state.OffsetsTopic, Partition: n}
		// l is nil if other hosts verify the partition. whole means that this broker was the last leader.
		l, whole := v.witness(tp)
		if l == nil {
			continue
		}
		below := *l // copied before a read fixes its bounds
		below.CommittedOnly = true
		var acknowledged map[compare.Position]original.Commit
		committed, pending, err := l.Commits(ctx)
		if err == nil && !whole {
			acknowledged, _, err = below.Commits(ctx)
		}
		if err != nil {
			v.report.Unreadable(partitionName(tp), err)
			continue
		}
		add := func(into, from map[compare.Position]original.Commit) {
			for p, commit := range from {
				if original.OffsetsPartition(p.Group, k.partitions) == n {
					into[p] = commit
				}
			}
		}
		k.read[n] = whole
		add(k.committed, committed)
		add(k.pending, pending)
		add(k.acknowledged, acknowledged)
	}
	// Offsets in ZooKeeper fill the gaps in those of the topic, or are kept apart if the group's sides are.
	for p, znode := range v.kafka.Offsets {
		other, both := k.committed[p]
		isLater := znode.Time > other.Time && znode.Offset != other.Offset
		switch covered, _ := k.covers(p.Group); {
		case !covered:
		case v.initial.SidesSeparate(p.Group):
			k.separate[p] = znode.Commit
		case !both || other.Offset < 0:
			k.committed[p] = znode
		case isLater: // releases up to 0.8.0 kept the later commit
			k.committed[p] = znode
		}
	}
	return k
}

// atSwitch returns the commit with which a group had to start on barnabas, and whether it did.
func (v *verification) atSwitch(k *kafkaOffsets, p compare.Position) (want compare.Commit, exists, imported bool) {
	source, exists := k.committed[p]
	row, ok := v.initial.Offset(p.Group, p.Topic, p.Partition)
	// A follower may have commits that Kafka never acknowledged, and that the adopted replica lacks.
	_, complete := k.covers(p.Group)
	acknowledged, wasAcknowledged := k.acknowledged[p]
	if !wasAcknowledged {
		acknowledged.Offset = -1
	}
	mayBeUnreplicated := !complete && source != acknowledged
	exists = exists && source.Offset >= 0
	if !ok || row.Offset < 0 {
		if mayBeUnreplicated && acknowledged.Offset < 0 {
			return source.Commit, false, true
		}
		return source.Commit, exists, !exists
	}
	initial := compare.Commit{Offset: int64(row.Offset), Metadata: row.Metadata}
	pending, isPending := k.pending[p]
	// A transaction may have been decided without its marker, and a follower may lack later commits.
	fromTransaction := isPending && initial == pending.Commit
	fromLeaderOnly := !complete && row.Mtime > source.Time
	fromShorterLog := mayBeUnreplicated && initial.Within([]compare.Commit{acknowledged.Commit, source.Commit})
	if fromTransaction || fromLeaderOnly || fromShorterLog {
		return initial, true, true
	}
	return source.Commit, exists, exists && initial.Within([]compare.Commit{source.Commit})
}

func (v *verification) compareOffsets(ctx context.Context) {
	k := v.readOffsets(ctx)
	isCovered := func(group string) bool {
		covered, _ := k.covers(group)
		return covered
	}
	groups := v.served.Groups(ctx, v.report, v.topics, isCovered, nil)
	served, servedZnodes := groups.Sides(v.initial.SidesSeparate)
	v.compareSeparateZnodes(k.separate, servedZnodes)
	positions := map[compare.Position]bool{}
	for p := range served {
		positions[p] = true
	}
	for p := range k.committed {
		positions[p] = true
	}
	for p := range positions {
		if !v.isServed(p) {
			continue
		}
		want, exists, imported := v.atSwitch(k, p)
		got, ok := served[p]
		hasAdvanced := ok && got != want && got.Offset >= want.Offset
		wasLeftOut := state.GroupID(p.Group) != p.Group && v.initial.Level() < state.AliasImportLevel
		// exists means that Kafka had a commit, imported that barnabas started with the right one or rightly
		// with none, and ok that barnabas serves one now.
		switch {
		case wasLeftOut:
			v.report.Note("the release that adopted this cluster left out the offsets of group ID %q", state.GroupID(p.Group))
		case !exists && !ok:
		case !exists && imported:
			v.report.Change(compare.KindOffset, p.String(), "was first committed, at %d", got.Offset)
		case !exists:
			v.report.Differ(compare.KindOffset, p.String(), "%d in the copy, missing from the source", got.Offset)
		case imported && hasAdvanced:
			v.report.Compared.Offsets++
			v.report.Change(compare.KindOffset, p.String(), "advanced from %d to %d", want.Offset, got.Offset)
		default:
			v.report.Offset(p, []compare.Commit{want}, served)
		}
	}
}

// isServed reports whether the partition of an offset exists.
func (v *verification) isServed(p compare.Position) bool {
	_, isCompared := slices.BinarySearch(v.topics, p.Topic)
	return isCompared && p.Partition >= 0 && int(p.Partition) < v.served.Partitions(p.Topic)
}

// compareSeparateZnodes compares the offsets on the ZooKeeper side of the groups with separate sides.
func (v *verification) compareSeparateZnodes(source, served map[compare.Position]compare.Commit) {
	for p, want := range source {
		if want.Offset < 0 || !v.isServed(p) {
			continue
		}
		initial, _ := v.initial.ZooKeeperOffset(p.Group, p.Topic, p.Partition)
		wasImported := initial != nil && int64(initial.Offset) == want.Offset
		if got := served[p]; wasImported && got.Offset > want.Offset {
			v.report.Compared.Offsets++
			v.report.Change(compare.KindOffset, p.InZooKeeper(), "advanced from %d to %d", want.Offset, got.Offset)
			continue
		}
		v.report.ZooKeeperOffset(p, []compare.Commit{want}, served)
	}
}
