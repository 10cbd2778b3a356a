package clients

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// The tests in readers_*.go check that consumers can read each kind of log: compacted, transactional, trimmed, migrated, tiered,
// mirrored, restored and repaired. CI checks the Fetch protocol, and the release check runs every tested client.

// While a record is left to read, every response has one. A consumer that moves only past records therefore gets
// exactly those that were written and kept, with any Fetch version, size limit and isolation level. No response has
// a control batch without a record.
func TestEveryFetchLetsAConsumerAdvance(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		seed := testtool.Seed(t)
		random := rand.New(rand.NewPCG(seed, 0))
		others := shapes[1:]
		order := random.Perm(len(others))
		chosen := []shape{shapes[0], others[order[0]]}
		var rest []shape
		for _, i := range order[1:] {
			rest = append(rest, others[i])
		}
		c := startCluster(t, seed)
		logs := c.build("", rest...) // first, because buildAll checks their segments
		logs = append(logs, c.buildAll(chosen)...)
		conn := fixture.DialRaw(t, c.Node(1).Kafka)
		for _, l := range logs {
			for _, r := range []rawReader{
				{version: random.Int32N(3), maxBytes: 20_000},
				{version: 3, maxBytes: 1},
				{version: 4 + random.Int32N(9), maxBytes: 1, committed: true},
				{version: 4 + random.Int32N(9), maxBytes: random.Int32N(segmentBytes), committed: random.IntN(2) == 0},
				{version: 4 + random.Int32N(9), maxBytes: 1 << 20, committed: true},
			} {
				err := r.read(conn, l)
				if err != nil {
					t.Errorf("%s, %+v: %v", l.topic, r, err)
				}
			}
		}
	})
}

// rawReader is a consumer that learns nothing from the headers of batches, as KafkaJS does not.
type rawReader struct {
	version, maxBytes int32
	committed         bool
}

// read compares the records of a log with its entries.
func (r rawReader) read(conn *fixture.RawConn, l *testLog) error {
	want := l.lines(r.committed)
	offset := l.start()
	for len(want) > 0 {
		p, err := r.fetch(conn, l.topic, offset)
		if err != nil {
			return fmt.Errorf("offset %d: %w", offset, err)
		}
		received, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{KeepControlRecords: true}, p, decompressor, nil)
		if len(received.Records) == 0 {
			return fmt.Errorf("the %d bytes at offset %d have no record (%v), and %d are left", len(p.RecordBatches), offset, received.Err, len(want))
		}
		visible := kgo.ProcessFetchPartitionOpts{Offset: offset}
		if r.committed {
			visible.IsolationLevel = kgo.ReadCommitted()
		}
		delivered, _ := kgo.ProcessFetchPartition(visible, p, decompressor, nil)
		for _, got := range delivered.Records {
			if len(want) == 0 || line(got) != want[0] {
				return fmt.Errorf("unexpected record %.30q, with %d left", line(got), len(want))
			}
			want = want[1:]
		}
		offset = max(offset, lastOf(received.Records).Offset) + 1
	}
	return nil
}

var decompressor = kgo.DefaultDecompressor()

func (r rawReader) fetch(conn *fixture.RawConn, topic string, offset int64) (*kmsg.FetchResponseTopicPartition, error) {
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	req.Version, req.MaxBytes = int16(r.version), 1<<20
	if r.committed {
		req.IsolationLevel = 1
	}
	p.FetchOffset, p.PartitionMaxBytes = offset, r.maxBytes
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp := &kmsg.FetchResponse{Version: req.Version}
	err := conn.RoundTrip(req, resp)
	if err != nil {
		return nil, err
	}
	fetched := &resp.Topics[0].Partitions[0]
	for rest := fetched.RecordBatches; r.version >= 4 && len(rest) > 0; {
		var b record.Batch
		b, rest, err = record.Next(rest)
		if err != nil {
			return nil, err
		}
		if b.IsControl() && b.Count() == 0 {
			return nil, fmt.Errorf("the control batch at offset %d has no record", b.BaseOffset())
		}
	}
	return fetched, kerr.ErrorForCode(fetched.ErrorCode)
}
