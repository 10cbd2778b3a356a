package migrate

import (
	"context"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/migrate/original"
)

// This file is the part of Verify that compares Kafka's segments with the records that barnabas
// serves.

func (v *verification) compareLogs(ctx context.Context, o compare.Options) {
	var partitions, led []compare.Partition
	for _, topic := range v.topics {
		retention := v.kafka.Retention(topic, v.record.Node, v.Properties)
		for n := range int32(min(len(v.kafka.Topics[topic]), v.served.Partitions(topic))) {
			tp := id.TopicPartition{Topic: topic, Partition: n}
			// l is nil if other hosts verify the partition. whole means that this broker was the last leader.
			l, whole := v.witness(tp)
			if l == nil {
				continue
			}
			l.CommittedOnly = !whole
			l.LeaderEnd = v.initialEnds[tp]
			p := compare.Partition{
				Name:      partitionName(tp),
				Source:    l,
				Copy:      v.served.Log(topic, n),
				Writable:  true,
				CopiedEnd: l.LeaderEnd,
				Compacted: strings.Contains(retention[setting.CleanupPolicy.Name], "compact"),
				Expired: func(ctx context.Context, start int64) (bool, error) {
					return v.expired(ctx, tp, l, retention, start)
				},
			}
			partitions = append(partitions, p)
			if whole {
				led = append(led, p)
			}
		}
	}
	v.report.Logs(ctx, partitions, o)
	// Imported records beyond the last leader's would look like ones that clients have appended.
	for _, p := range led {
		if b, err := p.Source.Bounds(ctx); err == nil && b.End < p.CopiedEnd { // Logs has reported an error
			v.report.Differ(compare.KindRange, p.Name, "the source ends at offset %d, but the copy ended at %d when barnabas started",
				b.End, p.CopiedEnd)
		}
	}
}

// expired reports whether Kafka would have deleted the offsets below start by now.
func (v *verification) expired(
	ctx context.Context, tp id.TopicPartition, l *original.Log, retention map[string]string, start int64,
) (bool, error) {
	if !strings.Contains(retention[setting.CleanupPolicy.Name], "delete") {
		return false, nil
	}
	// Kafka Streams purges a repartition topic up to the offset that it has committed.
	if strings.HasSuffix(tp.Topic, "-repartition") {
		owns := func(group string) bool { return strings.HasPrefix(tp.Topic, group+"-") }
		for p, commit := range v.served.Offsets(ctx, &compare.Report{}, []string{tp.Topic}, owns, nil) {
			if p.Partition == tp.Partition && commit.Offset >= start {
				return true, nil
			}
		}
	}
	if limit := settingNumber(retention[setting.RetentionBytes.Name]); limit >= 0 {
		if size, err := v.served.Log(tp.Topic, tp.Partition).Size(ctx); err != nil || size >= limit {
			return err == nil, err
		}
	}
	limit := settingNumber(retention[setting.RetentionMs.Name])
	if limit < 0 {
		return false, nil
	}
	newest, err := l.NewestBelow(ctx, start, !v.record.Release.Before("0.10.1"))
	return err == nil && time.Since(newest).Milliseconds() > limit, err
}
