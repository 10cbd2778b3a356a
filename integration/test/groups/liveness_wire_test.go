//go:build compat

package groups

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// pool is a minimal Kafka client. Unlike franz-go it has exactly one lasting connection to each
// broker, as old libraries do, and no backoff of its own that would distort pauses.
type pool struct {
	clientID string
	brokers  []*connection
}

type connection struct {
	addr string
	mu   sync.Mutex
	conn net.Conn
}

func newPool(clientID string, addrs []string) *pool {
	p := &pool{clientID: clientID}
	for _, addr := range addrs {
		p.brokers = append(p.brokers, &connection{addr: addr})
	}
	return p
}

func (p *pool) close() {
	for _, c := range p.brokers {
		if c.conn != nil {
			c.conn.Close()
		}
	}
}

// call sends a request to the broker with that index.
func call[R kmsg.Response](p *pool, broker int, req kmsg.Request) (resp R, err error) {
	if broker < 0 {
		return resp, errors.New("no such broker is alive")
	}
	c := p.brokers[broker]
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil {
		if c.conn, err = net.Dial("tcp", c.addr); err != nil {
			return resp, err
		}
	}
	body, err := roundTrip(c.conn, kmsg.NewRequestFormatter(kmsg.FormatterClientID(p.clientID)).AppendRequest(nil, req, 1))
	if err != nil {
		c.conn.Close()
		c.conn = nil
		return resp, err
	}
	resp = req.ResponseKind().(R)
	return resp, resp.ReadFrom(body)
}

func roundTrip(conn net.Conn, frame []byte) ([]byte, error) {
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second)) // the write reports a closed connection
	if _, err := conn.Write(frame); err != nil {
		return nil, err
	}
	var header [8]byte // size and correlation ID
	if _, err := io.ReadFull(conn, header[:]); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(header[:])-4)
	_, err := io.ReadFull(conn, body)
	return body, err
}

// metadata names brokers by their index in the pool, or -1.
type metadata struct {
	controller int
	leaders    map[partition]int
	healthy    bool // all brokers are alive and in every ISR
}

// metadata asks one broker about all topics but the internal ones.
func (p *pool) metadata(broker int) (metadata, error) {
	resp, err := call[*kmsg.MetadataResponse](p, broker, &kmsg.MetadataRequest{Version: 1})
	if err != nil {
		return metadata{}, err
	}
	index := func(id int32) int {
		for _, b := range resp.Brokers {
			if b.NodeID == id {
				return slices.IndexFunc(p.brokers, func(c *connection) bool { return c.addr == fmt.Sprint(b.Host, ":", b.Port) })
			}
		}
		return -1
	}
	m := metadata{controller: index(resp.ControllerID), leaders: map[partition]int{}}
	m.healthy = len(resp.Brokers) == len(p.brokers) && m.controller >= 0
	for _, t := range resp.Topics {
		for _, part := range t.Partitions {
			m.healthy = m.healthy && len(part.ISR) == len(p.brokers)
			if !t.IsInternal {
				m.leaders[partition{*t.Topic, part.Partition}] = index(part.Leader)
			}
		}
	}
	return m, nil
}

func (p *pool) anyMetadata() (m metadata, err error) {
	for _, broker := range rand.Perm(len(p.brokers)) {
		if m, err = p.metadata(broker); err == nil {
			break
		}
	}
	return m, err
}

// fetcher reads partitions of the main topic with Fetch v0.
type fetcher struct {
	*pool
	deliver func(partition int32, offset int64)
	drains  bool // a fetch in flight is delivered although the fetcher was stopped

	mu   sync.Mutex
	next map[int32]int64
}

func (f *fetcher) add(partition int32, offset int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.next[partition] = offset
}

func (f *fetcher) positions() map[int32]int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.next)
}

func (f *fetcher) run(ctx context.Context) {
	var wg sync.WaitGroup
	for broker := range f.brokers {
		wg.Go(func() {
			var m metadata
			for round := 0; ctx.Err() == nil; round++ {
				if round%3 == 0 {
					m, _ = f.metadata(broker) // a broker that is down leads nothing
				}
				if !f.fetch(ctx, broker, m) {
					clock.Sleep(ctx, 100*time.Millisecond)
				}
			}
		})
	}
	wg.Wait()
}

// fetch reports whether the next fetch from the broker can follow at once.
func (f *fetcher) fetch(ctx context.Context, broker int, m metadata) bool {
	topic := kmsg.FetchRequestTopic{Topic: mainTopic}
	for number, offset := range f.positions() {
		if leader, ok := m.leaders[partition{mainTopic, number}]; ok && leader == broker {
			topic.Partitions = append(topic.Partitions, kmsg.FetchRequestTopicPartition{Partition: number, FetchOffset: offset, PartitionMaxBytes: 32 << 10})
		}
	}
	if len(topic.Partitions) == 0 {
		return false
	}
	resp, err := call[*kmsg.FetchResponse](f.pool, broker, &kmsg.FetchRequest{ReplicaID: -1, MaxWaitMillis: 250, MinBytes: 1, Topics: []kmsg.FetchRequestTopic{topic}})
	if err != nil || ctx.Err() != nil && !f.drains {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	ok := true
	for _, p := range resp.Topics[0].Partitions {
		ok = ok && p.ErrorCode == 0
		for set := p.RecordBatches; len(set) >= 12; {
			offset, size := int64(binary.BigEndian.Uint64(set)), 12+int(binary.BigEndian.Uint32(set[8:]))
			if size > len(set) {
				break
			}
			set = set[size:]
			if offset >= f.next[p.Partition] {
				f.next[p.Partition] = offset + 1
				f.deliver(p.Partition, offset)
			}
		}
	}
	return ok
}
