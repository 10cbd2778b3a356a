package cli

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
)

// shareGroups describes the share groups (KIP-932) among names, without their offsets. The result is empty if the brokers
// do not support them.
func shareGroups(ctx context.Context, adm *kadm.Client, names []string) (map[string]groupInfo, error) {
	out := map[string]groupInfo{}
	described, err := adm.DescribeShareGroups(ctx, names...)
	if err != nil && len(described) == 0 {
		return out, nil
	}
	for _, g := range described {
		if g.Err != nil { // not a share group
			continue
		}
		v := groupInfo{Name: g.GroupID, Type: display.Share, State: g.GroupState, Strategy: g.Assignor, Members: []memberInfo{}}
		for _, m := range g.Members {
			var parts []string
			for _, t := range m.Assignment.Sorted() {
				parts = append(parts, t.Topic+"("+joinInts(t.Partitions)+")")
			}
			v.Members = append(v.Members, memberInfo{
				ID:         m.MemberID,
				Client:     m.ClientID,
				Host:       m.ClientHost,
				Kind:       display.Share,
				Partitions: strings.Join(parts, " "),
			})
		}
		out[g.GroupID] = v
	}
	return out, nil
}

// addSharePositions adds the positions of share groups to rows, for a coordinator without kafkaext.LagTag.
func addSharePositions(ctx context.Context, adm *kadm.Client, groups []string, rows map[string][]lag.Row) error {
	if len(groups) == 0 {
		return nil
	}
	described, err := adm.DescribeShareGroupOffsets(ctx, groups...)
	if err != nil {
		return err
	}
	for _, name := range groups {
		offsets := described[name].Offsets.Sorted()
		positions := make([]lag.Row, len(offsets))
		for i, o := range offsets {
			positions[i].TopicPartition = id.TopicPartition{Topic: o.Topic, Partition: o.Partition}
			positions[i].Committed, positions[i].Optional = id.Offset(o.StartOffset), o.StartOffset < 0
		}
		listRanges(ctx, adm, positions)
		for i, o := range offsets {
			if o.Lag >= 0 { // the response does not say how many records are complete
				positions[i].Done = max(int64(positions[i].End)-o.StartOffset-o.Lag, 0)
			}
		}
		rows[name] = positions
	}
	return nil
}
