package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/internal/display"
)

// shareGroups describes the share groups (KIP-932) among names. The result is empty if the brokers
// do not support them.
func shareGroups(ctx context.Context, adm *kadm.Client, names []string) (map[string]groupView, error) {
	out := map[string]groupView{}
	described, err := adm.DescribeShareGroups(ctx, names...)
	if err != nil && len(described) == 0 {
		return out, nil
	}
	var topics []string
	for _, g := range described {
		if g.Err != nil { // not a share group
			continue
		}
		v := groupView{Name: g.GroupID, Type: display.Share, State: g.GroupState, Strategy: g.Assignor, Members: []memberView{}}
		for _, m := range g.Members {
			var parts []string
			for _, t := range m.Assignment.Sorted() {
				parts = append(parts, t.Topic+"("+joinInts(t.Partitions)+")")
			}
			v.Members = append(v.Members, memberView{
				ID:         m.MemberID,
				Client:     m.ClientID,
				Host:       m.ClientHost,
				Kind:       display.Share,
				Partitions: strings.Join(parts, " "),
			})
			topics = append(topics, m.SubscribedTopicNames...)
		}
		out[g.GroupID] = v
	}
	if len(out) == 0 {
		return out, nil
	}
	shares := slices.Collect(maps.Keys(out))
	offsets, err := adm.DescribeShareGroupOffsets(ctx, shares...)
	if err != nil {
		return nil, fmt.Errorf("describe groups: %w", err)
	}
	offsets.Each(func(g kadm.DescribedShareGroupOffsets) {
		g.Offsets.Each(func(o kadm.ShareOffset) { topics = append(topics, o.Topic) })
	})
	slices.Sort(topics)
	ends, err := adm.ListEndOffsets(ctx, slices.Compact(topics)...)
	if err != nil {
		return nil, fmt.Errorf("describe groups: %w", err)
	}
	for name, v := range out {
		for _, o := range offsets[name].Offsets.Sorted() {
			end, _ := ends.Lookup(o.Topic, o.Partition)
			view := offsetView{Topic: o.Topic, Partition: o.Partition, End: end.Offset}
			if o.StartOffset >= 0 {
				view.Committed = &o.StartOffset
			}
			if o.Lag >= 0 {
				view.Lag = &o.Lag
				v.Lag += o.Lag
			}
			v.Offsets = append(v.Offsets, view)
		}
		out[name] = v
	}
	return out, nil
}
