package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/compare"
)

// This file implements `barnabas mirror verify`. Unlike the rest of the package, it needs no Service and does
// not run on the controller. The mirror keeps copying meanwhile, so compare.Settle repeats the comparison of
// the metadata until only lasting differences remain.

// verification compares a mirror's source with its copy, as a client of both.
type verification struct {
	scope        round // only for its selection of topics, groups and ACLs
	source, copy *compare.Cluster
	topics       []string // sorted
	// seen has the lowest, the highest and the latest commit read from the source, the latest first.
	seen       map[compare.Position][]compare.Commit
	seenZnodes map[compare.Position][]compare.Commit // the same for the ZooKeeper side of separate groups
}

// Verify compares the topics of a mirror that match a list of patterns, or all for "".
func Verify(ctx context.Context, m mirrorapi.Mirror, patterns string, source, copied *compare.Cluster, o compare.Options) (*compare.Report, error) {
	v := &verification{source: source, copy: copied, seen: map[compare.Position][]compare.Commit{},
		seenZnodes: map[compare.Position][]compare.Commit{}}
	if err := v.selectTopics(m, patterns); err != nil {
		return nil, err
	}
	if m.State == mirrorapi.Paused {
		// A paused copy does not catch up.
		o.Wait = 0
	}
	var partitions []compare.Partition
	report := compare.Settle(ctx, o.Wait, func(r *compare.Report) { partitions = v.compareMetadata(ctx, r) })
	report.Logs(ctx, partitions, o)
	if m.State != mirrorapi.Mirroring {
		report.Note("the mirror is %s: see %s", m.State, shell.Barnabas("mirror describe", m.Name).Code())
	}
	if len(m.Promoted) > 0 {
		report.Note("promoted topics are not compared: %s", display.Abbreviate(m.Promoted))
	}
	return report, ctx.Err()
}

// selectTopics includes the source topics that the mirror should copy but does not.
func (v *verification) selectTopics(m mirrorapi.Mirror, patterns string) (err error) {
	set := &state.Mirror{}
	override(&set.Topics, m.Settings.Topics)
	override(&set.ExcludeTopics, m.Settings.ExcludeTopics)
	override(&set.Groups, m.Settings.Groups)
	override(&set.ExcludeGroups, m.Settings.ExcludeGroups)
	override(&set.ACLs, m.Settings.ACLs)
	v.scope.mirror = set
	if v.scope.topics, err = newFilter(set.Topics, set.ExcludeTopics); err != nil {
		return err
	}
	if v.scope.groups, err = newFilter(set.Groups, set.ExcludeGroups); err != nil {
		return err
	}
	all := map[string]bool{}
	for _, p := range m.Partitions {
		all[p.Topic] = true
	}
	for name := range v.source.Metadata().Topics {
		if v.scope.topics.matches(name) && !slices.Contains(m.Promoted, name) {
			all[name] = true
		}
	}
	if v.topics = slices.Sorted(maps.Keys(all)); len(all) == 0 {
		return fmt.Errorf("mirror %s has no topics to compare: see %s", m.Name, shell.Barnabas("mirror describe", m.Name).Code())
	}
	only, err := state.CompilePatterns(patterns)
	if err != nil || patterns == "" {
		return err
	}
	for _, p := range state.SplitPatterns(patterns) {
		if one, err := state.CompilePatterns(p); err != nil || !slices.ContainsFunc(v.topics, one.MatchString) {
			return fmt.Errorf("%q matches no read-only topic of mirror %s: see %s", p, m.Name, shell.Barnabas("mirror describe", m.Name).Code())
		}
	}
	v.topics = slices.DeleteFunc(v.topics, func(name string) bool { return !only.MatchString(name) })
	return nil
}

// compareMetadata returns the partitions that both clusters have.
func (v *verification) compareMetadata(ctx context.Context, r *compare.Report) (partitions []compare.Partition) {
	for name, c := range map[string]*compare.Cluster{"source": v.source, "copy": v.copy} {
		if err := c.Refresh(ctx); err != nil {
			r.Unreadable("topics of the "+name, err)
		}
	}
	var common []string
	for _, topic := range v.topics {
		a, b := v.source.Partitions(topic), v.copy.Partitions(topic)
		if a+b == 0 {
			r.Differ(compare.KindTopic, topic, "deleted, or hidden by the ACLs of both clusters")
		} else if r.Topic(topic, a, b); a > 0 && b > 0 {
			common = append(common, topic)
		}
	}
	compacted := v.compareSettings(ctx, r, common)
	v.compareOffsets(ctx, r, common)
	v.compareACLs(ctx, r)
	for _, topic := range common {
		for n := range int32(min(v.source.Partitions(topic), v.copy.Partitions(topic))) {
			partitions = append(partitions, compare.Partition{Name: fmt.Sprintf("%s-%d", topic, n),
				Source: v.source.Log(topic, n), Copy: v.copy.Log(topic, n), Compacted: compacted[topic]})
		}
	}
	return partitions
}

// compareSettings compares the effective value of each setting that the mirror copies or that the
// copy overrides, and returns which topics are compacted.
func (v *verification) compareSettings(ctx context.Context, r *compare.Report, topics []string) (compacted map[string]bool) {
	compacted = map[string]bool{}
	sources := v.source.TopicSettings(ctx, r, topics)
	for topic, got := range v.copy.TopicSettings(ctx, r, topics) {
		if !got.Mirrored {
			r.Differ(compare.KindTopic, topic, "the local topic of this name is writable, so the mirror does not copy into it")
		}
		want := sources[topic]
		if compacted[topic] = strings.Contains(got.Values[setting.CleanupPolicy.Name], "compact"); want == nil {
			r.Note("topic settings of the source are not compared; before Kafka 0.11 the mirror needs --from-zookeeper for them")
			continue
		}
		if policy, ok := want.Values[setting.CleanupPolicy.Name]; ok {
			compacted[topic] = strings.Contains(strings.ToLower(policy), "compact")
		}
		// A setting that the mirror does not copy is compared only if the copy overrides it.
		// followsSource reports whether the mirror copies a broker default of the source, and clusterSpecific
		// whether a setting concerns one cluster's replicas or storage, and so is never copied.
		skip := func(name, _ string) bool {
			value, atSource := want.Values[name]
			_, known := got.Values[name]
			copied := atSource && (!want.Inherited[name] || followsSource(name, value))
			return clusterSpecific(name) || !copied && (!known || got.Inherited[name])
		}
		a, b := maps.Clone(want.Values), maps.Clone(got.Values)
		maps.DeleteFunc(a, skip)
		maps.DeleteFunc(b, skip)
		r.Settings(topic, a, b)
	}
	return compacted
}

// compareOffsets accepts any offset that the source has had since the verification began.
func (v *verification) compareOffsets(ctx context.Context, r *compare.Report, topics []string) {
	names := literalNames(v.scope.mirror.Groups)
	if len(state.SplitPatterns(v.scope.mirror.Groups)) == 0 {
		r.Note("group offsets are not compared, because the mirror copies none")
		return
	}
	copies := v.copy.Groups(ctx, r, topics, v.scope.groups.matches, names)
	originals := v.source.Groups(ctx, r, topics, v.scope.groups.matches, names)
	isSeparate := func(group string) bool { return copies[group] != nil && copies[group].Separate }
	copied, copiedZnodes := copies.Sides(isSeparate)
	atSource, znodesAtSource := originals.Sides(isSeparate)
	for p, now := range atSource {
		if g := originals[p.Group]; g.Separate && !isSeparate(p.Group) { // the copy may have joined the sides
			lower := lowerOffsets(g)[id.TopicPartition{Topic: p.Topic, Partition: p.Partition}]
			v.seen[p] = append(v.seen[p], compare.Commit(lower))
		}
		v.seen[p] = withExtremes(now, v.seen[p])
		r.Offset(p, v.seen[p], copied)
	}
	for p, now := range znodesAtSource {
		v.seenZnodes[p] = withExtremes(now, v.seenZnodes[p])
		r.ZooKeeperOffset(p, v.seenZnodes[p], copiedZnodes)
	}
	for p, commit := range copied {
		if v.seen[p] == nil {
			r.Change(compare.KindOffset, p.String(), "%d only in the copy: committed here, or deleted or hidden at the source", commit.Offset)
		}
	}
}

// withExtremes returns the source's present commit, and the lowest and highest that it has had.
func withExtremes(now compare.Commit, earlier []compare.Commit) []compare.Commit {
	all := append(earlier, now)
	byOffset := func(a, b compare.Commit) int { return cmp.Compare(a.Offset, b.Offset) }
	return []compare.Commit{now, slices.MinFunc(all, byOffset), slices.MaxFunc(all, byOffset)}
}

func (v *verification) compareACLs(ctx context.Context, r *compare.Report) {
	if !v.scope.mirror.ACLs {
		r.Note("ACLs are not compared, because the mirror has no --acls")
		return
	}
	read := func(name string, c *compare.Cluster) map[acl.Pattern][]acl.Entry {
		all, err := c.Metadata().ACLs(ctx)
		if err != nil {
			r.Unreadable("ACLs of the "+name, cmp.Or(errors.Unwrap(err), err))
			return nil
		}
		maps.DeleteFunc(all, func(p acl.Pattern, _ []acl.Entry) bool { return !v.scope.coversResource(p, v.topics) })
		return all
	}
	if a, b := read("source", v.source), read("copy", v.copy); a != nil && b != nil {
		r.ACLs(a, b)
	}
}
