//go:build release

// CI leaves out this comparison with Kafka. The tests of partition/record use the sizes that it confirms.

package clients

import (
	"bytes"
	"fmt"
	"sort"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
	"github.com/barnabas-mq/barnabas/transfer/compare"
)

// limitedTopic has one partition in an old format, whose max.message.bytes is messageset.Limit.
type limitedTopic struct {
	t      *testing.T
	name   string
	magic  int8
	leader *fixture.RawConn
}

func newLimitedTopic(t *testing.T, c *harness.Cluster, magic int8) limitedTopic {
	name, replicas := fmt.Sprint("format-", magic), int16(len(c.Nodes))
	harness.CreateTopic(t, c.Brokers(), name, 1, replicas, map[string]*string{"max.message.bytes": new(fmt.Sprint(messageset.Limit)),
		"message.format.version": new([]string{"0.9.0", "0.10.2"}[magic]), "retention.ms": new("-1"), "min.insync.replicas": new(fmt.Sprint(replicas))})
	topic := limitedTopic{t: t, name: name, magic: magic}
	testtool.Eventually(t, time.Minute, func() (err error) {
		for _, broker := range c.Brokers() {
			topic.leader = fixture.DialRaw(t, broker)
			err = kerr.ErrorForCode(topic.produce(messageset.Message(0, magic, 0, nil)).ErrorCode)
			if err == nil {
				break
			}
		}
		return err
	})
	return topic
}

func (l limitedTopic) ask(req kmsg.Request, resp kmsg.Response) {
	err := l.leader.SetDeadline(time.Now().Add(2 * time.Minute))
	if err == nil {
		err = l.leader.RoundTrip(req, resp)
	}
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l limitedTopic) produce(set []byte) kmsg.ProduceResponseTopicPartition {
	req, resp := &kmsg.ProduceRequest{Version: 2, Acks: -1, TimeoutMillis: 60_000}, new(kmsg.ProduceResponse)
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: l.name, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: set}}}}
	l.ask(req, resp)
	return resp.Topics[0].Partitions[0]
}

// delivers reports whether a fetch whose size equals the topic's limit returns a value.
func (l limitedTopic) delivers(version int16, offset int64, value []byte) bool {
	req, resp := kmsg.NewPtrFetchRequest(), new(kmsg.FetchResponse)
	req.Version, req.MaxBytes, req.MinBytes, req.MaxWaitMillis = version, messageset.Limit, 1, 10_000
	req.Topics = []kmsg.FetchRequestTopic{{Topic: l.name,
		Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: offset, PartitionMaxBytes: messageset.Limit}}}}
	l.ask(req, resp)
	data := resp.Topics[0].Partitions[0].RecordBatches
	if len(data) < compare.EntryPrefix || compare.EntrySize(data) > int64(len(data)) {
		return false
	}
	records, _, err := compare.Decode(data[:compare.EntrySize(data)])
	return err == nil && records[0].Offset == offset && bytes.Equal(records[0].Value, value)
}

func TestMessageNearTheSizeLimitIsTreatedAsByKafka(t *testing.T) {
	kafkaCluster, ourCluster := harness.Start(t, harness.Options{Kafka111: true}), harness.Start(t, harness.Options{Nodes: 3})
	for magic := range int8(2) {
		kafka, ours := newLimitedTopic(t, kafkaCluster, magic), newLimitedTopic(t, ourCluster, magic)
		for kind, recorded := range messageset.Largest {
			text := messageset.Document(kind, 10*messageset.Limit)
			for codec := range int8(4) {
				name := fmt.Sprintf("%s, format %d, codec %d", kind, magic, codec)
				largest := sort.Search(len(text), func(size int) bool {
					return kafka.produce(messageset.Strongest(magic, codec, text[:size+1])).ErrorCode != 0
				})
				if deviation := largest - recorded[codec]; magic == 0 && max(deviation, -deviation) > largest/1000 {
					t.Errorf("%s: Kafka accepts %d bytes, not %d", name, largest, recorded[codec])
				}
				for _, size := range []int{largest * 80 / 100, largest * 95 / 100, largest * 99 / 100, largest - 60, largest - 8, largest, largest + 1} {
					compareAtSize(t, name, kafka, ours, codec, text[:size])
				}
				tooLarge := messageset.Strongest(magic, codec, text[:largest*3/2])
				if want, got := kafka.produce(tooLarge).ErrorCode, ours.produce(tooLarge).ErrorCode; got != want {
					t.Errorf("%s: far above the limit, the error is %d instead of %d", name, got, want)
				}
			}
		}
	}
}

func compareAtSize(t *testing.T, name string, kafka, ours limitedTopic, codec int8, value []byte) {
	set := messageset.Strongest(kafka.magic, codec, value)
	want, got := kafka.produce(set), ours.produce(set)
	if want.ErrorCode != 0 {
		return
	}
	if got.ErrorCode != 0 {
		t.Errorf("%s: %d bytes get error %d", name, len(value), got.ErrorCode)
		return
	}
	for _, version := range []int16{0, 2, 3, 4} {
		if kafka.delivers(version, want.BaseOffset, value) && !ours.delivers(version, got.BaseOffset, value) {
			t.Errorf("%s: Fetch v%d does not deliver %d bytes", name, version, len(value))
		}
	}
	if !kafka.delivers(2, want.BaseOffset, value) {
		t.Errorf("%s: Kafka does not deliver %d bytes as it has stored them", name, len(value))
	}
}
