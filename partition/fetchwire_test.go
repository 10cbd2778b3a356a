package partition

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The vectored encoding of a response is byte-identical to kmsg's.
func TestFetchResponseInPieces(t *testing.T) {
	seed := testtool.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	for range 2000 {
		res := randomFetchResponse(rnd)
		want := res.AppendTo([]byte("head"))
		out, pieces := AppendFetchResponse([]byte("head"), res, nil, nil)
		if got := bytes.Join(Buffers(out, pieces), nil); !bytes.Equal(got, want) {
			t.Fatalf("version %d:\n%x\nwant\n%x", res.Version, got, want)
		}
	}
}

func randomFetchResponse(rnd *rand.Rand) *kmsg.FetchResponse {
	res := kmsg.NewPtrFetchResponse()
	res.Version = int16(rnd.IntN(19))
	res.ThrottleMillis, res.ErrorCode, res.SessionID = rnd.Int32(), int16(rnd.IntN(100)), rnd.Int32()
	for range rnd.IntN(4) {
		topic := kmsg.NewFetchResponseTopic()
		topic.Topic = string(make([]byte, rnd.IntN(200)))
		topic.TopicID[3] = byte(rnd.IntN(256))
		for range rnd.IntN(4) {
			p := kmsg.NewFetchResponseTopicPartition()
			p.Partition, p.ErrorCode, p.HighWatermark = rnd.Int32(), int16(rnd.IntN(100)), rnd.Int64()
			p.LastStableOffset, p.LogStartOffset = rnd.Int64(), rnd.Int64()
			if rnd.IntN(2) == 0 {
				p.AbortedTransactions = make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, rnd.IntN(3))
				for i := range p.AbortedTransactions {
					p.AbortedTransactions[i].ProducerID, p.AbortedTransactions[i].FirstOffset = rnd.Int64(), rnd.Int64()
				}
			}
			switch rnd.IntN(3) {
			case 0:
				p.RecordBatches = []byte{}
			case 1:
				p.RecordBatches = make([]byte, 1+rnd.IntN(300))
			}
			if rnd.IntN(2) == 0 {
				p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = rnd.Int32(), rnd.Int64()
			}
			if rnd.IntN(2) == 0 {
				p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = rnd.Int32(), rnd.Int32()
			}
			if rnd.IntN(2) == 0 {
				p.UnknownTags.Set(10003, []byte("deletes"))
			}
			topic.Partitions = append(topic.Partitions, p)
		}
		res.Topics = append(res.Topics, topic)
	}
	for range rnd.IntN(3) {
		b := kmsg.NewFetchResponseBroker()
		b.NodeID, b.Host, b.Port = rnd.Int32(), string(make([]byte, rnd.IntN(200))), rnd.Int32()
		if rnd.IntN(2) == 0 {
			b.Rack = &b.Host
		}
		res.Brokers = append(res.Brokers, b)
	}
	if rnd.IntN(2) == 0 {
		res.UnknownTags.Set(10000, []byte("stamp"))
	}
	return res
}
