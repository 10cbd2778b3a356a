package bytime

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/arrival"
)

// oldLeaders corrects the results of leaders that do not know the lookup, as during a rolling upgrade. ListOffsets v0
// goes by file times, and returns an offset below which every record is older. The records from there to the leader's
// result are read, so that a topic in which all have timestamps keeps its exact result.
type oldLeaders struct {
	Finder
	client *kgo.Client
	ms     int64

	// These describe the topic of the latest call.
	topic  kadm.TopicDetail
	byFile kadm.ListedOffsets // nil if the brokers lack ListOffsets v0
}

// correct lowers timed, the result by timestamps, to the first record without a timestamp that may be as new.
func (o *oldLeaders) correct(ctx context.Context, tp id.TopicPartition, timed int64) (result, error) {
	if o.Deletes {
		return result{}, fmt.Errorf("the leader of %s-%d is too old to tell when records without timestamps arrived, "+
			"so nothing was deleted: upgrade all brokers to this release, or use an offset for --to", tp.Topic, tp.Partition)
	}
	if o.topic.Topic != tp.Topic {
		if err := o.describe(ctx, tp.Topic); err != nil {
			return result{}, fmt.Errorf("list the offsets of topic %s by file time: %w", tp.Topic, err)
		}
	}
	if o.byFile == nil { // Kafka 4, which accepts no message format without timestamps
		return result{offset: timed}, nil
	}
	fetcher := connect.Fetcher{Client: o.client, Topic: o.topic}
	for from := o.byFile[tp.Topic][tp.Partition].Offset; from < timed; {
		records, next, err := fetcher.Fetch(ctx, tp.Partition, from)
		if err != nil {
			return result{}, fmt.Errorf("search %s-%d for records without timestamps: %w", tp.Topic, tp.Partition, err)
		}
		for _, r := range records {
			if r.Offset < timed && r.Timestamp.UnixMilli() < 0 {
				return result{offset: r.Offset, precision: arrival.Precision{Basis: arrival.FileTime, Doubtful: timed - r.Offset}}, nil
			}
		}
		if next <= from { // compaction removed the rest
			break
		}
		from = next
	}
	return result{offset: timed}, nil
}

// describe sets o.topic and o.byFile.
func (o *oldLeaders) describe(ctx context.Context, topic string) error {
	metadata, err := kadm.NewClient(o.client).Metadata(ctx, topic)
	if err != nil {
		return err
	}
	o.topic, o.byFile = metadata.Topics[topic], nil
	supported, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, o.client)
	if err != nil {
		return err
	}
	for _, api := range supported.ApiKeys {
		if api.ApiKey == kmsg.ListOffsets.Int16() && api.MinVersion > 0 {
			return nil
		}
	}
	fmt.Fprintf(o.Stderr, "note: a leader of %s is too old to date records without timestamps; reading its segments to find any\n", topic)
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.ListOffsets.Int16(), 0)
	cl, err := o.Brokers.Client(ctx, kgo.MaxVersions(versions))
	if err != nil {
		return err
	}
	defer cl.Close()
	o.byFile, err = kadm.NewClient(cl).ListOffsetsAfterMilli(ctx, o.ms, topic)
	if err != nil {
		return err
	}
	return o.byFile.Error()
}
