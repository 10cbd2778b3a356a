package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/klauspost/compress/snappy/xerial"
	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
)

// This file has the workloads that write, read and seek records with single requests.

// Byte offsets in an entry of a log. The attributes are those of formats 0 and 1.
const (
	entryMagic      = 16
	entryAttributes = 17
)

var codecs = map[string]int8{"": 0, "gzip": 1, "snappy": 2, "zstd": 4}

// versions are those of the requests of a client that knows no later format than the index.
var versions = [...]struct{ produce, fetch int16 }{{0, 0}, {2, 2}, {produceVersion, fetchVersion}}

// values returns pieces of JSON-like text.
func values(n, size int) [][]byte {
	return slices.Collect(slices.Chunk(messageset.Document("json", n*size), size))
}

// encode returns what a producer of the workload sends to one partition in one request.
func (l workload) encode() ([]byte, error) {
	all, codec := values(l.batch, l.size), codecs[l.codec]
	switch {
	case l.format == 2:
		return plainBatch(all, l.codec)
	case l.codec == "snappy": // Java clients use this framing
		return messageset.Message(int64(l.batch-1), l.format, codec, xerial.Encode(nil, messageset.Strongest(l.format, 0, all...))), nil
	}
	return messageset.Strongest(l.format, codec, all...), nil
}

// startOfRun is the timestamp of a plainBatch.
var startOfRun = time.Now().UnixMilli()

// plainBatch returns the batch of a producer that is not idempotent. The codec is zstd or none.
func plainBatch(values [][]byte, codec string) ([]byte, error) {
	b := batchOf(values, -1)
	if codec == "zstd" {
		encoder, err := zstd.NewWriter(nil)
		if err != nil {
			return nil, err
		}
		b = encoder.EncodeAll(b[batchHead:], slices.Clone(b[:batchHead]))
		b[batchAttributes] = byte(codecs[codec])
		binary.BigEndian.PutUint32(b[batchLength:], uint32(len(b)-12))
	}
	binary.BigEndian.PutUint16(b[batchEpoch:], 0xffff)
	setTimestamp(b, startOfRun)
	setSequence(b, -1)
	return b, nil
}

// writer is the only producer of a pinned topic. Each request has the same records for every partition.
type writer struct {
	*conn
	req     *kmsg.ProduceRequest
	records []byte
	batch   int64
	end     int64 // of every partition, after the requests that were sent
}

// newWriter returns a writer whose first request is replicated.
func newWriter(s *side, c *conn) (*writer, error) {
	records, err := s.encode()
	if err != nil {
		return nil, err
	}
	rt := kmsg.ProduceRequestTopic{Topic: s.data.name}
	for p := range s.partitions {
		rt.Partitions = append(rt.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: records})
	}
	w := &writer{conn: c, records: records, batch: int64(s.batch)}
	w.req = &kmsg.ProduceRequest{Version: versions[s.format].produce, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{rt}}
	resp, err := call[*kmsg.ProduceResponse](c, w.req)
	if err != nil {
		return nil, err
	}
	w.end = resp.Topics[0].Partitions[0].BaseOffset + w.batch
	return w, nil
}

// write sends n requests at once, and verifies the offsets in their responses.
func (w *writer) write(n int, acks int16) error {
	w.req.Acks = acks
	for range n {
		err := w.send(w.req)
		if err != nil {
			return err
		}
	}
	if acks == 0 {
		w.end += int64(n) * w.batch // the next response confirms it
		return nil
	}
	for range n {
		resp, err := response[*kmsg.ProduceResponse](w.conn, w.req)
		if err != nil {
			return err
		}
		partitions := resp.Topics[0].Partitions
		err = expect("partitions written", len(partitions), len(w.req.Topics[0].Partitions))
		for _, p := range partitions {
			err = errors.Join(err, expect("offset written", p.BaseOffset, w.end))
		}
		if err != nil {
			return err
		}
		w.end += w.batch
	}
	return nil
}

// writing measures op, which writes. A last request with acks=all makes the round include all replication.
func (b *bench) writing(s *side, w *writer, op func() (int, error)) (result, error) {
	return s.metered(func() (int64, error) {
		n, err := b.loop(1, func(int) (int, error) { return op() })
		if err != nil {
			return 0, err
		}
		return n, w.write(1, -1)
	})
}

// produceAcks1 counts requests. Each of those with acks=1 follows the given number with acks=0.
func produceAcks1(unacknowledged int) step {
	return withConn(func(_ context.Context, b *bench, s *side, c *conn) (result, error) {
		w, err := newWriter(s, c)
		if err != nil {
			return result{}, err
		}
		return b.writing(s, w, func() (int, error) {
			return unacknowledged + 1, errors.Join(w.write(unacknowledged, 0), w.write(1, 1))
		})
	})
}

// fillWith writes n requests, and waits until consumers can read them.
func fillWith(n int) step {
	return preparation(func(_ context.Context, s *side, c *conn) error {
		const atOnce = 100
		w, err := newWriter(s, c)
		for left := n - 2; left > 0 && err == nil; left -= atOnce {
			err = w.write(min(left, atOnce), 1)
		}
		if err != nil {
			return err
		}
		return w.write(1, -1)
	})
}

// reader consumes partition 0 of a pinned topic in format 0 or 1.
type reader struct {
	*conn
	req           *kmsg.FetchRequest
	offset        *int64 // in req
	format, codec int8
}

func newReader(s *side, c *conn, offset int64) *reader {
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.FetchOffset, rp.PartitionMaxBytes = offset, requestBytes
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.MaxWaitMillis, req.MinBytes = versions[s.format].fetch, -1, 30_000, 1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: s.data.name, Partitions: []kmsg.FetchRequestTopicPartition{rp}}}
	return &reader{conn: c, req: req, offset: &req.Topics[0].Partitions[0].FetchOffset, format: s.format, codec: codecs[s.codec]}
}

func (r *reader) request() error { return r.send(r.req) }

// read receives the response to request, and returns the number of new messages in it.
func (r *reader) read() (int, error) {
	resp, err := response[*kmsg.FetchResponse](r.conn, r.req)
	if err != nil {
		return 0, err
	}
	from := *r.offset
	*r.offset, err = endOfMessages(resp.Topics[0].Partitions[0].RecordBatches, from, r.format, r.codec)
	return int(*r.offset - from), err
}

// endOfMessages returns the offset after the last whole message of a set that was fetched from an
// offset. It fails unless there is progress, all have the format and codec, and no uncompressed one is missing.
func endOfMessages(set []byte, from int64, format, codec int8) (int64, error) {
	end := from
	for len(set) > entryAttributes {
		size := 12 + int(binary.BigEndian.Uint32(set[batchLength:]))
		if size > len(set) {
			break // truncated message
		}
		offset := int64(binary.BigEndian.Uint64(set))
		if gotFormat, gotCodec := int8(set[entryMagic]), int8(set[entryAttributes]&7); gotFormat != format || gotCodec != codec {
			return 0, fmt.Errorf("offset %d has format %d and codec %d, not %d and %d", offset, gotFormat, gotCodec, format, codec)
		}
		if codec == 0 && offset != end {
			return 0, fmt.Errorf("got offset %d, want %d", offset, end)
		}
		end, set = offset+1, set[size:]
	}
	if end <= from {
		return 0, fmt.Errorf("a fetch from offset %d returned no new message", from)
	}
	return end, nil
}

// readBacklog reads the partition from start to end, repeatedly, and counts messages.
var readBacklog = withConn(func(ctx context.Context, b *bench, s *side, c *conn) (result, error) {
	end, err := s.count(ctx, s.data.name)
	if err != nil {
		return result{}, err
	}
	r := newReader(s, c, 0)
	return b.repeat(s, 1, func(int) (int, error) {
		*r.offset %= end
		err := r.request()
		if err != nil {
			return 0, err
		}
		return r.read()
	})
})

// writeAndRead sends one request at a time while consumers wait, and counts the messages that all have received.
var writeAndRead = withConn(func(ctx context.Context, b *bench, s *side, c *conn) (result, error) {
	w, err := newWriter(s, c)
	if err != nil {
		return result{}, err
	}
	readers := make([]*reader, s.groups)
	for i := range readers {
		own, err := s.dial(ctx, s.Brokers[0])
		if err != nil {
			return result{}, err
		}
		readers[i] = newReader(s, own, w.end)
	}
	return b.repeat(s, 1, func(int) (_ int, err error) {
		for _, r := range readers {
			err = errors.Join(err, r.request())
		}
		err = errors.Join(err, w.write(1, 1))
		for _, r := range readers {
			if err != nil {
				return 0, err
			}
			_, err = r.read()
			err = errors.Join(err, expect("end of the messages read", *r.offset, w.end))
		}
		return s.batch, err
	})
})

// latest is the timestamp that asks for the end of a log.
const latest = -1

func listOffsets(version int16, topics []string, partitions []int32, timestamp int64) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = version, -1
	for _, name := range topics {
		rt := kmsg.ListOffsetsRequestTopic{Topic: name}
		for _, p := range partitions {
			rp := kmsg.NewListOffsetsRequestTopicPartition()
			rp.Partition, rp.Timestamp, rp.MaxNumOffsets = p, timestamp, 1
			rt.Partitions = append(rt.Partitions, rp)
		}
		req.Topics = append(req.Topics, rt)
	}
	return req
}

// askOldLogEnd repeats ListOffsets v0.
var askOldLogEnd = withConn(func(ctx context.Context, b *bench, s *side, c *conn) (result, error) {
	end, err := s.count(ctx, s.data.name)
	if err != nil {
		return result{}, err
	}
	return ask(b, s, c, listOffsets(0, []string{s.data.name}, sequence(1), latest), func(resp *kmsg.ListOffsetsResponse) error {
		if got := resp.Topics[0].Partitions[0].OldStyleOffsets; !slices.Equal(got, []int64{end}) {
			return fmt.Errorf("got the offsets %v, want %d", got, end)
		}
		return nil
	})
})

// The dataset of seekByTime has batches of 16 KB that are a millisecond apart. Those that are sought
// are all in the first segment, which the others close.
const (
	timedBatches      = 7000
	soughtBatches     = 6000
	timedSegmentBytes = "100000000"
)

var fillByTime = preparation(func(_ context.Context, s *side, c *conn) error {
	w, err := newWriter(s, c)
	for n := int64(1); n < timedBatches && err == nil; n++ {
		setTimestamp(w.records, startOfRun+n)
		setSequence(w.records, -1)
		err = w.write(1, 1)
	}
	if err != nil {
		return err
	}
	return w.write(1, -1)
})

var seekByTime = withConn(func(_ context.Context, b *bench, s *side, c *conn) (result, error) {
	return b.repeat(s, 1, func(int) (int, error) {
		n := rand.Int64N(soughtBatches)
		resp, err := call[*kmsg.ListOffsetsResponse](c, listOffsets(listOffsetsVersion, []string{s.data.name}, sequence(1), startOfRun+n))
		if err != nil {
			return 0, err
		}
		return 1, expect("offset by time", resp.Topics[0].Partitions[0].Offset, n*int64(s.batch))
	})
})
