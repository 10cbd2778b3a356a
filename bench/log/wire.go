package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The versions that both systems serve.
const (
	produceVersion     = 9
	fetchVersion       = 12
	listOffsetsVersion = 7
)

// conn is a minimal broker connection, which leaves most of the shared CPU to the brokers. One
// goroutine may send while another receives.
type conn struct {
	net.Conn
	in     *bufio.Reader
	format *kmsg.RequestFormatter
	out    []byte
	buf    []byte
	detach func() bool // from the context that closes the connection
}

// dial connects to a broker that leads partitions of the topic.
func (t topic) dial(ctx context.Context, addr string) (*conn, error) {
	var d net.Dialer
	nc, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if t.tls != nil {
		nc = tls.Client(nc, t.tls)
	}
	c := &conn{Conn: nc, in: bufio.NewReaderSize(nc, 64<<10), format: kmsg.NewRequestFormatter(kmsg.FormatterClientID("bench"))}
	c.detach = context.AfterFunc(ctx, func() { _ = nc.Close() }) // unblocks pending reads
	return c, nil
}

// Close closes the connection before its context ends.
func (c *conn) Close() error {
	c.detach()
	return c.Conn.Close()
}

func (c *conn) send(req kmsg.Request) error {
	c.out = c.format.AppendRequest(c.out[:0], req, 0)
	_, err := c.Write(c.out)
	return err
}

// receive reads one response. Its byte slices are valid until the next call.
func (c *conn) receive(resp kmsg.Response) error {
	var size [4]byte
	if _, err := io.ReadFull(c.in, size[:]); err != nil {
		return err
	}
	n := int(binary.BigEndian.Uint32(size[:]))
	if n > cap(c.buf) {
		c.buf = make([]byte, n)
	}
	c.buf = c.buf[:n]
	if _, err := io.ReadFull(c.in, c.buf); err != nil {
		return err
	}
	head := 4 // correlation id
	if resp.IsFlexible() {
		head++ // no tags
	}
	return resp.ReadFrom(c.buf[head:])
}

func (c *conn) roundTrip(req kmsg.Request, resp kmsg.Response) error {
	if err := c.send(req); err != nil {
		return err
	}
	return c.receive(resp)
}

// Byte offsets of the fields of a record batch (magic 2).
const (
	batchLength     = 8
	batchCRC        = 17
	batchCovered    = 21 // the CRC covers everything from here on
	batchAttributes = 22 // the lower byte
	batchDelta      = 23
	batchFirstTime  = 27
	batchMaxTime    = 35
	batchProducer   = 43
	batchEpoch      = 51
	batchSequence   = 53
	batchCount      = 57
	batchHead       = 61

	isTransactional = 1 << 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// newBatch returns an idempotent producer's batch of random values.
func newBatch(records, size int, producer int64) []byte {
	return batchOf(slices.Collect(slices.Chunk(randomBytes(records*size), size)), producer)
}

// batchOf returns an uncompressed batch. setSequence completes it.
func batchOf(values [][]byte, producer int64) []byte {
	b := make([]byte, batchHead)
	b[entryMagic] = 2
	binary.BigEndian.PutUint32(b[batchDelta:], uint32(len(values)-1))
	setTimestamp(b, time.Now().UnixMilli())
	binary.BigEndian.PutUint64(b[batchProducer:], uint64(producer))
	binary.BigEndian.PutUint32(b[batchCount:], uint32(len(values)))
	for i, value := range values {
		body := []byte{0, 0} // attributes, timestamp delta
		body = binary.AppendVarint(body, int64(i))
		body = binary.AppendVarint(body, -1) // no key
		body = binary.AppendVarint(body, int64(len(value)))
		body = append(append(body, value...), 0)
		b = append(binary.AppendVarint(b, int64(len(body))), body...)
	}
	binary.BigEndian.PutUint32(b[batchLength:], uint32(len(b)-12))
	return b
}

// setTimestamp gives all records of a batch one timestamp. It leaves the CRC to setSequence.
func setTimestamp(b []byte, millis int64) {
	binary.BigEndian.PutUint64(b[batchFirstTime:], uint64(millis))
	binary.BigEndian.PutUint64(b[batchMaxTime:], uint64(millis))
}

// setSequence updates a batch's base sequence and CRC in place.
func setSequence(b []byte, sequence int32) {
	binary.BigEndian.PutUint32(b[batchSequence:], uint32(sequence))
	binary.BigEndian.PutUint32(b[batchCRC:], crc32.Checksum(b[batchCovered:], castagnoli))
}

// producerID allocates a producer ID.
func (c *conn) producerID() (int64, error) {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = 2, 60_000, -1, -1
	resp := kmsg.NewPtrInitProducerIDResponse()
	resp.Version = req.Version
	for {
		if err := c.roundTrip(req, resp); err != nil || resp.ErrorCode == 0 {
			return resp.ProducerID, err
		}
		if resp.ErrorCode != 14 && resp.ErrorCode != 15 { // COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE
			return 0, fmt.Errorf("InitProducerId: error %d", resp.ErrorCode)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// awaitLeadership repeats the first produce request until every partition accepts it. A broker may
// learn of its leadership later than its clients.
func (c *conn) awaitLeadership(req *kmsg.ProduceRequest) error {
	for {
		resp := kmsg.NewPtrProduceResponse()
		resp.Version = req.Version
		if err := c.roundTrip(req, resp); err != nil {
			return err
		}
		if !slices.ContainsFunc(resp.Topics[0].Partitions, func(p kmsg.ProduceResponseTopicPartition) bool { return p.ErrorCode != 0 }) {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
}
