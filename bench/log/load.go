package main

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// topic has what a client needs to reach a topic. led lists the partitions by leader address.
type topic struct {
	name string
	led  map[string][]int32
	tls  *tls.Config // nil for plaintext
}

const (
	inFlight     = 5        // requests per connection, as in the Java client
	batchBytes   = 16 << 10 // batch.size of the Java client
	requestBytes = 1 << 20  // the Java client's max.request.size and max.partition.fetch.bytes
)

// load is a set of concurrent clients and the number of records that they have transferred.
type load struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	records atomic.Int64
	wg      sync.WaitGroup
	unready sync.WaitGroup // producers whose brokers do not lead all their partitions yet

	transactional bool // records are produced in transactions
	mu            sync.Mutex
	open          []*transaction
}

func newLoad(ctx context.Context) *load {
	l := &load{}
	l.ctx, l.cancel = context.WithCancelCause(ctx)
	return l
}

var errOver = errors.New("the time is over")

// client starts a client goroutine. Its error cancels the whole load.
func (l *load) client(run func() error) {
	l.wg.Go(func() {
		if err := run(); err != nil {
			l.cancel(err)
		}
	})
}

// end stops the clients, commits their transactions and returns the first client failure.
func (l *load) end() error {
	l.cancel(errOver)
	l.wg.Wait()
	var err error
	for _, x := range l.open {
		err = errors.Join(err, x.end())
	}
	l.open = nil
	if cause := context.Cause(l.ctx); !errors.Is(cause, errOver) {
		return cause
	}
	return err
}

// producer returns a new producer ID and, for a transactional load, its transactional ID.
func (l *load) producer(c *conn, t topic, partitions []int32) (int64, *string, error) {
	if !l.transactional {
		producer, err := c.producerID()
		return producer, nil, err
	}
	x, err := l.begin(t, partitions)
	if err != nil {
		return 0, nil, err
	}
	return x.producer, &x.id, nil
}

// produce starts an acks=all producer with one connection per broker. Each request has one batch for
// every partition that the broker leads. Records are counted only if counts is set.
func (l *load) produce(t topic, size, flight int, counts bool) {
	for addr, partitions := range t.led {
		l.unready.Add(1)
		ready := sync.OnceFunc(l.unready.Done)
		l.client(func() error {
			defer ready()
			c, err := t.dial(l.ctx, addr)
			if err != nil {
				return err
			}
			producer, transactionalID, err := l.producer(c, t, partitions)
			if err != nil {
				return err
			}
			records := max(1, min(batchBytes, requestBytes/len(partitions))/(size+8))
			req := kmsg.NewPtrProduceRequest()
			req.Version, req.TransactionID, req.Acks, req.TimeoutMillis = produceVersion, transactionalID, -1, 30_000
			rt := kmsg.NewProduceRequestTopic()
			rt.Topic = t.name
			batch := newBatch(records, size, producer)
			if l.transactional {
				batch[batchAttributes] |= isTransactional
			}
			for _, p := range partitions {
				rp := kmsg.NewProduceRequestTopicPartition()
				rp.Partition, rp.Records = p, batch
				rt.Partitions = append(rt.Partitions, rp)
			}
			req.Topics = append(req.Topics, rt)
			setSequence(batch, 0)
			if err := c.awaitLeadership(req); err != nil {
				return err
			}
			ready()
			free := make(chan struct{}, flight)
			l.client(func() error {
				for sequence := int32(records); ; sequence += int32(records) {
					select {
					case free <- struct{}{}:
					case <-l.ctx.Done():
						return nil
					}
					setSequence(batch, sequence)
					if err := c.send(req); err != nil {
						return err
					}
				}
			})
			resp := kmsg.NewPtrProduceResponse()
			resp.Version = produceVersion
			for {
				resp.Topics = nil
				if err := c.receive(resp); err != nil {
					return err
				}
				for _, rt := range resp.Topics {
					for _, p := range rt.Partitions {
						if p.ErrorCode != 0 {
							return fmt.Errorf("produce to %s-%d: error %d", t.name, p.Partition, p.ErrorCode)
						}
					}
				}
				if counts {
					l.records.Add(int64(records * len(partitions)))
				}
				<-free
			}
		})
	}
}

// consume starts a consumer of all partitions with one fetch session (KIP-227) per broker. With tail
// it follows the log end; otherwise it reads the log from the start, repeatedly.
func (l *load) consume(t topic, tail bool) {
	for addr, partitions := range t.led {
		l.client(func() error {
			c, err := t.dial(l.ctx, addr)
			if err != nil {
				return err
			}
			offsets := map[int32]int64{}
			for _, p := range partitions {
				offsets[p] = 0
				if tail {
					if offsets[p], err = c.logEnd(t.name, p); err != nil {
						return err
					}
				}
			}
			req, resp := kmsg.NewPtrFetchRequest(), kmsg.NewPtrFetchResponse()
			req.Version, resp.Version = fetchVersion, fetchVersion
			req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 500, 1, 50<<20
			changed := partitions
			for {
				rt := kmsg.NewFetchRequestTopic()
				rt.Topic = t.name
				for _, p := range changed {
					rp := kmsg.NewFetchRequestTopicPartition()
					rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes = p, offsets[p], requestBytes
					rt.Partitions = append(rt.Partitions, rp)
				}
				req.Topics = req.Topics[:0]
				if len(changed) > 0 {
					req.Topics = append(req.Topics, rt)
				}
				resp.Topics = nil
				if err := c.roundTrip(req, resp); err != nil {
					return err
				}
				if resp.ErrorCode != 0 {
					return fmt.Errorf("fetch: error %d", resp.ErrorCode)
				}
				if changed, err = l.advance(resp, offsets, tail); err != nil {
					return err
				}
				req.SessionID = resp.SessionID
				if req.SessionID != 0 {
					req.SessionEpoch++
				} else {
					req.SessionEpoch, changed = 0, partitions
				}
			}
		})
	}
}

// advance counts the records of a response, and returns the partitions whose offsets have moved.
func (l *load) advance(resp *kmsg.FetchResponse, offsets map[int32]int64, tail bool) (moved []int32, err error) {
	n := 0
	for _, rt := range resp.Topics {
		for _, p := range rt.Partitions {
			if p.ErrorCode != 0 {
				return nil, fmt.Errorf("fetch of %s-%d: error %d", rt.Topic, p.Partition, p.ErrorCode)
			}
			was := offsets[p.Partition]
			for b := p.RecordBatches; len(b) > batchHead; {
				size := 12 + int(binary.BigEndian.Uint32(b[batchLength:]))
				if size > len(b) {
					break // truncated batch
				}
				n += int(binary.BigEndian.Uint32(b[batchCount:]))
				offsets[p.Partition] = int64(binary.BigEndian.Uint64(b)) + int64(binary.BigEndian.Uint32(b[batchDelta:])) + 1
				b = b[size:]
			}
			if !tail && offsets[p.Partition] >= p.HighWatermark {
				offsets[p.Partition] = 0
			}
			if offsets[p.Partition] != was {
				moved = append(moved, p.Partition)
			}
		}
	}
	l.records.Add(int64(n))
	return moved, nil
}

func (c *conn) logEnd(topic string, partition int32) (int64, error) {
	req, resp := listOffsets(4, []string{topic}, []int32{partition}, latest), kmsg.NewPtrListOffsetsResponse()
	resp.Version = req.Version
	for {
		err := c.roundTrip(req, resp)
		if err != nil || resp.Topics[0].Partitions[0].ErrorCode == 0 {
			return resp.Topics[0].Partitions[0].Offset, err
		}
		time.Sleep(10 * time.Millisecond) // the broker may not know yet that it is the leader
	}
}

// generate runs the minimal producers and consumers of this file, which leave most of the CPU to the brokers.
func generate(ctx context.Context, b *bench, s *side) (result, error) {
	work := newLoad(ctx)
	work.transactional = s.transactional
	for range s.groups {
		work.consume(s.data, s.tail)
	}
	for range s.producers {
		work.produce(s.data, s.size, inFlight, s.groups == 0)
	}
	return s.sample(work, b.length)
}
