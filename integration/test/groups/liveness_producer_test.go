//go:build compat

package groups

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// producer writes one record per tick to each partition, from the moment that it has a leader. It
// makes up for missed ticks: otherwise the slower system would have fewer records to skip or repeat.
type producer struct {
	*pool
	feeds   func(topic string) bool
	mu      sync.Mutex
	written map[partition]int // the last tick
}

func produce(ctx context.Context, addrs []string) {
	produceTo(ctx, addrs, func(string) bool { return true })
}

// produceTo writes to the topics that feeds accepts at the time.
func produceTo(ctx context.Context, addrs []string, feeds func(topic string) bool) {
	p, start := &producer{pool: newPool("producer", addrs), feeds: feeds, written: map[partition]int{}}, time.Now()
	defer p.close()
	var wg sync.WaitGroup
	for broker := range addrs {
		wg.Go(func() {
			for clock.Sleep(ctx, produceEvery-time.Since(start)%produceEvery) {
				p.write(broker, int(time.Since(start)/produceEvery))
			}
		})
	}
	wg.Wait()
}

// write brings the partitions that a broker leads up to a tick. Errors show as pauses.
func (p *producer) write(broker, tick int) {
	m, _ := p.metadata(broker) // a broker that is down leads nothing
	req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: int32(produceEvery.Milliseconds())}
	for topic, partitions := range p.due(m, broker, tick) {
		req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: topic, Partitions: partitions})
	}
	if len(req.Topics) == 0 {
		return
	}
	resp, err := call[*kmsg.ProduceResponse](p.pool, broker, req)
	if err != nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range resp.Topics {
		for _, part := range t.Partitions {
			if part.ErrorCode == 0 || part.ErrorCode == kerr.RequestTimedOut.Code { // in the leader's log
				p.written[partition{t.Topic, part.Partition}] = tick
			}
		}
	}
}

func (p *producer) due(m metadata, broker, tick int) map[string][]kmsg.ProduceRequestTopicPartition {
	record := (&kmsg.MessageV0{Value: []byte("x")}).AppendTo(nil)
	binary.BigEndian.PutUint32(record[8:], uint32(len(record)-12))
	binary.BigEndian.PutUint32(record[12:], crc32.ChecksumIEEE(record[16:]))
	p.mu.Lock()
	defer p.mu.Unlock()
	due := map[string][]kmsg.ProduceRequestTopicPartition{}
	maps.DeleteFunc(p.written, func(part partition, _ int) bool { return !p.feeds(part.Topic) })
	for part, leader := range m.leaders {
		n := 1
		if last, ok := p.written[part]; ok {
			n = tick - last
		}
		if leader == broker && n > 0 && p.feeds(part.Topic) {
			due[part.Topic] = append(due[part.Topic], kmsg.ProduceRequestTopicPartition{Partition: part.Number, Records: bytes.Repeat(record, n)})
		}
	}
	return due
}
