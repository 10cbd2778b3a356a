package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

func (l *load) read(ctx context.Context, topic string, opts ...kgo.Opt) ([]*kgo.Record, error) {
	return Read(ctx, topic, l.o.Patience, slices.Concat(l.o.Client, []kgo.Opt{kgo.SeedBrokers(l.o.Brokers...)}, opts)...)
}

func (l *load) readAll(ctx context.Context, topic string) ([]check.Record, error) {
	final, err := l.read(ctx, topic)
	everything := make([]check.Record, len(final))
	for i, rec := range final {
		everything[i] = recordOf("final", rec)
	}
	return everything, err
}

// Read reads every partition of a topic from its start to its current end. It fails if no records
// arrive within patience.
func Read(ctx context.Context, topic string, patience time.Duration, opts ...kgo.Opt) ([]*kgo.Record, error) {
	asker, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, err
	}
	defer asker.Close()
	offsets, left, err := bounds(ctx, kadm.NewClient(asker), topic, patience)
	if err != nil || len(left) == 0 {
		return nil, err
	}
	reader, err := kgo.NewClient(append(
		slices.Clone(opts),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: offsets}),
		// A partition's last offset may be a transaction marker, and the loop must see it to finish.
		kgo.KeepControlRecords(),
	)...)
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	var all []*kgo.Record
	for len(left) > 0 {
		polled, cancel := context.WithTimeout(ctx, patience)
		fetches := reader.PollFetches(polled)
		cancel()
		if fetches.NumRecords() == 0 && polled.Err() != nil {
			return nil, fmt.Errorf("%d records of %s read, and no more for %v; partitions and ends left: %v",
				len(all), topic, patience, left)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				all = append(all, r)
			}
			if r.Offset >= left[r.Partition]-1 {
				delete(left, r.Partition)
			}
		})
	}
	return all, nil
}

// bounds returns the start and end offsets of the non-empty partitions.
func bounds(ctx context.Context, admin *kadm.Client, topic string, patience time.Duration) (map[int32]kgo.Offset, map[int32]int64, error) {
	deadline := time.Now().Add(patience)
	for {
		starts, err := admin.ListStartOffsets(ctx, topic)
		ends, err2 := admin.ListEndOffsets(ctx, topic)
		if err = errors.Join(err, err2); err == nil {
			err = errors.Join(starts.Error(), ends.Error())
		}
		if err == nil {
			offsets, left := map[int32]kgo.Offset{}, map[int32]int64{}
			ends.Each(func(end kadm.ListedOffset) {
				if start, ok := starts.Lookup(topic, end.Partition); ok && start.Offset < end.Offset {
					offsets[end.Partition], left[end.Partition] = kgo.NewOffset().At(start.Offset), end.Offset
				}
			})
			return offsets, left, nil
		}
		if time.Now().After(deadline) || !clock.Sleep(ctx, 50*time.Millisecond) {
			return nil, nil, fmt.Errorf("ends of %s: %w", topic, err)
		}
	}
}

func recordOf(client string, r *kgo.Record) check.Record {
	return check.NewRecord(client, r.Topic, r.Partition, r.Offset, r.Key, r.Value)
}
