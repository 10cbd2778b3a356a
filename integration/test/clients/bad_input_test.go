package clients

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// Malformed requests get a protocol error or a closed connection. New clients are served, and a
// concurrent producer loses no acknowledged record.
func TestBadRequests(t *testing.T) {
	fixture.RunOnTarget(t, func(t *testing.T, to fixture.Target) { sendBadInput(t, to, func(string) {}) })
}

// badInput is one kind of input for the leader of partition 0 of the topic "sound".
type badInput struct {
	name string
	send func(t *testing.T, leader string)
}

// sendBadInput sends each kind beside a producer. It calls inspect at the start and after each kind.
func sendBadInput(t *testing.T, to fixture.Target, inspect func(after string), more ...badInput) {
	configs := map[string]*string{"max.message.bytes": new("1000000")}
	harness.CreateTopic(t, to.Brokers, "sound", 3, to.Replicas, configs)
	leader := to.LeaderOf(t, "sound", 0)
	var h check.History
	producer := harness.Produce(t, to.Brokers, "sound", &h, harness.ProducerOptions{Interval: 50 * time.Millisecond})
	producer.AwaitAcks(t, 50)
	inspect("the start")

	for _, part := range append([]badInput{
		{"frames", badFrames}, {"requests", badRequests}, {"batches", badBatches},
		{"topics", func(t *testing.T, _ string) { badTopics(t, to) }},
		{"corrupt requests", corruptRequests},
		{"ZooKeeper", func(t *testing.T, _ string) { badZooKeeper(t, to) }},
	}, more...) {
		part.send(t, leader)
		if part.name == "frames" && to.Cluster != nil {
			// About 280 connections were closed. Each cause is logged, at most once per connection.
			if lines := to.Cluster.NodeAt(leader).Logged("connection closed"); lines < 5 || lines > 300 {
				t.Errorf("%d log lines report closed connections, want 5 to 300", lines)
			}
		}
		inspect(part.name)
	}

	producer.AwaitAcks(t, 50)
	if failed := producer.Stop(t); len(failed) > 0 {
		t.Errorf("%d valid records failed, first: %v", len(failed), failed[0])
	}
	final := harness.ReadAll(t, to.Brokers, "sound", "final")
	h.Fail(t, final, check.NoLoss(h.Acks(), final))
}

// wantServed fails the test unless a new connection gets a Metadata response.
func wantServed(t *testing.T, addr, after string) {
	t.Helper()
	request, response := kmsg.NewPtrMetadataRequest(), kmsg.NewPtrMetadataResponse()
	request.Topics = []kmsg.MetadataRequestTopic{}
	if err := fixture.DialRaw(t, addr).RoundTrip(request, response); err != nil {
		t.Fatalf("after %s the next client is not served: %v", after, err)
	}
}

func sized(n uint32, body string) []byte {
	return append(binary.BigEndian.AppendUint32(nil, n), body...)
}

func badFrames(t *testing.T, addr string) {
	noise := make([]byte, 4096)
	r := check.Rand(t)
	for i := range noise {
		noise[i] = byte(r.Uint32())
	}
	noise[0] |= 0x80 // as a size: negative
	for name, bytes := range map[string][]byte{
		"noise":                            noise,
		"a request of HTTP":                []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
		"a TLS hello":                      []byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"),
		"a frame of 2 GB":                  sized(0x7fffffff, "\x00\x03\x00\x00"),
		"a frame of -1":                    sized(0xffffffff, ""),
		"a frame of 3 bytes":               sized(3, "\x00\x03\x00"),
		"a frame of zero bytes":            sized(0, ""),
		"an unknown API key":               sized(10, "\x27\x0f\x00\x00\x00\x00\x00\x01\x00\x00"),
		"a client id past the frame":       sized(10, "\x00\x03\x00\x00\x00\x00\x00\x01\x7f\xff"),
		"an array past the frame":          sized(14, "\x00\x03\x00\x00\x00\x00\x00\x01\x00\x00\x7f\xff\xff\xff"),
		"an unknown version of Metadata":   sized(14, "\x00\x03\x00\x63\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00"),
		"a negative version of Metadata":   sized(14, "\x00\x03\xff\xff\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00"),
		"an unknown version of Produce":    sized(14, "\x00\x00\x00\x63\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00"),
		"a request that only brokers send": sized(14, "\x00\x04\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00"),
	} {
		for range 20 {
			c := fixture.DialRaw(t, addr)
			c.Send(bytes)
			c.WantClosed(name)
		}
		wantServed(t, addr, name)
	}
	odd := fixture.DialRaw(t, addr) // Kafka disconnects; decoding a null array, as franz-go does, is harmless
	odd.Send(sized(14, "\x00\x03\x00\x00\x00\x00\x00\x01\x00\x00\xff\xff\xff\xfb"))
	if _, err := odd.Frame(); err != nil && !fixture.IsClosed(err) {
		t.Errorf("an array of minus five is neither answered nor refused: %v", err)
	}
	for range 20 { // disconnect in the middle of a frame
		c := fixture.DialRaw(t, addr)
		c.Send(sized(100, strings.Repeat("x", 50)))
		c.Close()
	}
	wantServed(t, addr, "truncated frames")
	if os.Getenv("BARNABAS_REFERENCE") != "" {
		return // Kafka allocates the declared size and would exhaust its small heap
	}
	var idle []*fixture.RawConn
	for range 100 { // a declared size must not be allocated before the body arrives
		c := fixture.DialRaw(t, addr)
		c.Send(sized(90<<20, "\x00\x00\x00\x03"))
		idle = append(idle, c)
	}
	wantServed(t, addr, "100 frames of 90 MB announced")
	for _, c := range idle {
		c.Close()
	}
}

func badRequests(t *testing.T, addr string) {
	c := fixture.DialRaw(t, addr)
	c.Send(sized(14, "\x00\x12\x00\x63\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00"))
	answer, err := c.Frame()
	if err != nil || len(answer) < 6 || int16(binary.BigEndian.Uint16(answer[4:])) != kerr.UnsupportedVersion.Code {
		t.Errorf("ApiVersions of an unknown version: % x, %v; want error 35 in version 0", answer, err)
	}
	wantServed(t, addr, "an unknown version of ApiVersions")

	fetch, fetched := kmsg.NewPtrFetchRequest(), kmsg.NewPtrFetchResponse()
	fetch.SetVersion(4)
	fetch.ReplicaID, fetch.MaxBytes = -1, 1<<20
	ft, fp := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	ft.Topic, fp.Partition, fp.PartitionMaxBytes = "sound", 99, 1<<20
	past := fp
	past.Partition, past.FetchOffset = 0, 1<<40
	ft.Partitions = append(ft.Partitions, fp, past)
	fetch.Topics = append(fetch.Topics, ft)
	if err := c.RoundTrip(fetch, fetched); err != nil {
		t.Fatal(err)
	}
	for _, p := range fetched.Topics[0].Partitions {
		want := map[int32]*kerr.Error{99: kerr.UnknownTopicOrPartition, 0: kerr.OffsetOutOfRange}[p.Partition]
		wantCode(t, fmt.Sprintf("Fetch of partition %d", p.Partition), p.ErrorCode, want)
	}

	list, listed := kmsg.NewPtrListOffsetsRequest(), kmsg.NewPtrListOffsetsResponse()
	list.SetVersion(1)
	list.ReplicaID = -1
	lt, lp := kmsg.NewListOffsetsRequestTopic(), kmsg.NewListOffsetsRequestTopicPartition()
	lt.Topic, lp.Partition, lp.Timestamp = "sound", 99, -1
	lt.Partitions = append(lt.Partitions, lp)
	list.Topics = append(list.Topics, lt)
	if err := c.RoundTrip(list, listed); err != nil {
		t.Fatal(err)
	}
	wantCode(t, "ListOffsets of partition 99", listed.Topics[0].Partitions[0].ErrorCode, kerr.UnknownTopicOrPartition)
}

func wantCode(t *testing.T, what string, got int16, want ...*kerr.Error) {
	t.Helper()
	for _, w := range want {
		if got == w.Code {
			return
		}
	}
	if os.Getenv("BARNABAS_REFERENCE") != "" && got == kerr.UnknownServerError.Code {
		return // Kafka's code for an unexpected exception
	}
	t.Errorf("%s: error %d (%v), want %v", what, got, kerr.ErrorForCode(got), want)
}

func badBatches(t *testing.T, addr string) {
	small := [][]byte{[]byte("v")}
	flip := func(b []byte, at int) []byte { b = bytes.Clone(b); b[at] ^= 1; return b }
	for name, c := range map[string]struct {
		partition int32
		records   []byte
		want      []*kerr.Error
	}{
		"a valid batch":                   {0, fixture.Batch(small, nil), []*kerr.Error{{Code: 0}}},
		"a partition that does not exist": {99, fixture.Batch(small, nil), []*kerr.Error{kerr.UnknownTopicOrPartition}},
		"a negative partition":            {-1, fixture.Batch(small, nil), []*kerr.Error{kerr.UnknownTopicOrPartition}},
		"a wrong checksum":                {0, flip(fixture.Batch(small, nil), 17), []*kerr.Error{kerr.CorruptMessage}},
		"a flipped bit in a record":       {0, flip(fixture.Batch(small, nil), 65), []*kerr.Error{kerr.CorruptMessage}},
		"an oversized batch":              {0, fixture.Batch([][]byte{make([]byte, 1_100_000)}, nil), []*kerr.Error{kerr.MessageTooLarge}},
		"an unknown magic":                {0, fixture.Batch(small, func(b *kmsg.RecordBatch) { b.Magic = 9 }), []*kerr.Error{kerr.CorruptMessage, kerr.InvalidRecord, kerr.UnsupportedForMessageFormat}},
		"a batch cut short":               {0, fixture.Batch(small, nil)[:40], []*kerr.Error{kerr.CorruptMessage, kerr.InvalidRecord}},
		"a wrong record count":            {0, fixture.Batch(small, func(b *kmsg.RecordBatch) { b.NumRecords = 1000; b.LastOffsetDelta = 999 }), []*kerr.Error{kerr.CorruptMessage, kerr.InvalidRecord}},
		"an unknown codec":                {0, fixture.Batch(small, func(b *kmsg.RecordBatch) { b.Attributes = 7 }), []*kerr.Error{kerr.CorruptMessage, kerr.InvalidRecord, kerr.UnsupportedCompressionType}},
		"bytes that are not gzip":         {0, fixture.Batch(small, func(b *kmsg.RecordBatch) { b.Attributes = 1 }), []*kerr.Error{kerr.CorruptMessage, kerr.InvalidRecord}},
	} {
		response := kmsg.NewPtrProduceResponse()
		if err := fixture.DialRaw(t, addr).RoundTrip(fixture.ProduceRequest("sound", c.partition, c.records), response); err != nil {
			if !targetIsKafka111(t) || !fixture.IsClosed(err) {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		wantCode(t, name, response.Topics[0].Partitions[0].ErrorCode, c.want...)
		wantServed(t, addr, name)
	}
}

// targetIsKafka111 reports whether the target is Kafka 1.1.1, which drops the connection where
// later ones answer.
func targetIsKafka111(t *testing.T) bool {
	t.Helper()
	return os.Getenv("BARNABAS_REFERENCE") == "1.1.1"
}

func badTopics(t *testing.T, to fixture.Target) {
	controller := to.Bootstrap
	if to.Cluster != nil {
		controller = to.Cluster.Node(harness.Controller(t, to.Brokers)).Kafka
	}
	text := kmsg.StringPtr
	for name, c := range map[string]struct {
		topic  string
		config map[string]*string
		parts  int32
		want   []*kerr.Error
	}{
		"a slash in the name":       {"a/b", nil, 1, []*kerr.Error{kerr.InvalidTopicException}},
		"an empty name":             {"", nil, 1, []*kerr.Error{kerr.InvalidTopicException}},
		"dots":                      {"..", nil, 1, []*kerr.Error{kerr.InvalidTopicException}},
		"a name of 250 characters":  {strings.Repeat("x", 250), nil, 1, []*kerr.Error{kerr.InvalidTopicException}},
		"a name that is not ASCII":  {"täuschend", nil, 1, []*kerr.Error{kerr.InvalidTopicException}},
		"a topic that exists":       {"sound", nil, 1, []*kerr.Error{kerr.TopicAlreadyExists}},
		"no partitions":             {"none", nil, 0, []*kerr.Error{kerr.InvalidPartitions}},
		"a wrong configuration":     {"wrong", map[string]*string{"retention.ms": text("soon")}, 1, []*kerr.Error{kerr.InvalidConfig}},
		"a configuration too small": {"wrong", map[string]*string{"segment.bytes": text("-7")}, 1, []*kerr.Error{kerr.InvalidConfig}},
		"an unknown policy":         {"wrong", map[string]*string{"cleanup.policy": text("shred")}, 1, []*kerr.Error{kerr.InvalidConfig}},
		"an unknown key":            {"wrong", map[string]*string{"no.such.key": text("1")}, 1, []*kerr.Error{kerr.InvalidConfig}},
	} {
		request, response := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewPtrCreateTopicsResponse()
		request.SetVersion(2)
		request.TimeoutMillis = 10_000
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = c.topic, c.parts, to.Replicas
		for k, v := range c.config {
			kv := kmsg.NewCreateTopicsRequestTopicConfig()
			kv.Name, kv.Value = k, v
			topic.Configs = append(topic.Configs, kv)
		}
		request.Topics = append(request.Topics, topic)
		if err := fixture.DialRaw(t, controller).RoundTrip(request, response); err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		wantCode(t, name, response.Topics[0].ErrorCode, c.want...)
	}
	request, response := kmsg.NewPtrMetadataRequest(), kmsg.NewPtrMetadataResponse()
	request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: text("auto/created")})
	if err := fixture.DialRaw(t, controller).RoundTrip(request, response); err != nil {
		t.Fatal(err)
	}
	wantCode(t, "Metadata of an illegal name", response.Topics[0].ErrorCode, kerr.InvalidTopicException)
}

// corruptRequests sends each supported API version with random truncation and corruption.
func corruptRequests(t *testing.T, addr string) {
	versions := kmsg.NewPtrApiVersionsResponse()
	if err := fixture.DialRaw(t, addr).RoundTrip(kmsg.NewPtrApiVersionsRequest(), versions); err != nil {
		t.Fatal(err)
	}
	r := check.Rand(t)
	for _, api := range versions.ApiKeys {
		for v := api.MinVersion; v <= api.MaxVersion; v++ {
			for range 4 {
				sendCorrupt(t, addr, r, api.ApiKey, v)
			}
		}
		wantServed(t, addr, fmt.Sprintf("damaged requests of key %d", api.ApiKey))
	}
}

func sendCorrupt(t *testing.T, addr string, r *rand.Rand, key, version int16) {
	t.Helper()
	request := kmsg.RequestForKey(key)
	if request == nil || isDestructive(key) {
		return
	}
	request.SetVersion(version)
	raw := kmsg.NewRequestFormatter(kmsg.FormatterClientID("damaged")).AppendRequest(nil, request, 1)[4:]
	raw = append(raw, make([]byte, r.IntN(8))...)
	if r.IntN(2) == 0 && len(raw) > 8 {
		raw = raw[:8+r.IntN(len(raw)-8)]
	}
	for range r.IntN(4) {
		if at := 8 + r.IntN(max(1, len(raw)-8)); at < len(raw) {
			raw[at] = byte(r.Uint32())
		}
	}
	c := fixture.DialRaw(t, addr)
	defer c.Close()
	c.Send(append(binary.BigEndian.AppendUint32(nil, uint32(len(raw))), raw...))
	_ = c.SetReadDeadline(time.Now().Add(20 * time.Millisecond)) // a response, a disconnect and a timeout are all valid
	_, _ = c.Frame()
}

// isDestructive reports whether a corrupt request of this API could stop a broker or delete test
// data.
func isDestructive(key int16) bool {
	name := kmsg.NameForKey(key)
	return strings.HasPrefix(name, "Delete") || name == "ControlledShutdown" || name == "StopReplica" || name == "LeaderAndISR" || name == "UpdateMetadata"
}

func badZooKeeper(t *testing.T, to fixture.Target) {
	if to.ZooKeeper == "" {
		return // Kafka 4.4 has none
	}
	addr, _, _ := strings.Cut(to.ZooKeeper, ",")
	connect := func() *fixture.RawConn {
		c := fixture.DialRaw(t, addr)
		body := append(make([]byte, 12), 0, 0, 0x27, 0x10) // protocol 0, zxid 0, timeout 10 s
		body = append(body, make([]byte, 8)...)            // session 0
		body = append(binary.BigEndian.AppendUint32(body, 16), make([]byte, 16)...)
		c.Send(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
		if answer, err := c.Frame(); err != nil || len(answer) < 36 {
			t.Fatalf("no session: % x, %v", answer, err)
		}
		return c
	}
	serves := func(after string) {
		t.Helper()
		c := connect()
		c.Send(sized(8, "\xff\xff\xff\xfe\x00\x00\x00\x0b")) // ping
		if answer, err := c.Frame(); err != nil || len(answer) != 16 {
			t.Fatalf("after %s a ping is answered % x, %v", after, answer, err)
		}
		c.Close()
	}
	for name, bytes := range map[string][]byte{
		"a frame of 2 GB":           sized(0x7fffffff, "\x00\x00\x00\x01"),
		"a negative frame":          sized(0xfffffff0, ""),
		"a create cut off":          sized(12, "\x00\x00\x00\x01\x00\x00\x00\x01\x00\x00\x00\x50"),
		"a path of a gigabyte":      sized(12, "\x00\x00\x00\x01\x00\x00\x00\x04\x40\x00\x00\x00"),
		"a path of minus seven":     sized(13, "\x00\x00\x00\x01\x00\x00\x00\x04\xff\xff\xff\xf9\x00"),
		"a request without a body":  sized(8, "\x00\x00\x00\x01\x00\x00\x00\x01"),
		"a request of four bytes":   sized(4, "\x00\x00\x00\x01"),
		"setWatches past the frame": sized(20, "\xff\xff\xff\xf8\x00\x00\x00\x65\x00\x00\x00\x00\x00\x00\x00\x00\x7f\xff\xff\xff"),
	} {
		for range 10 {
			c := connect()
			c.Send(bytes)
			_ = c.SetReadDeadline(time.Now().Add(2 * time.Minute))
			if answer, err := c.Frame(); err == nil && !zkError(answer) {
				t.Errorf("%s is answered % x", name, answer)
			} else if err != nil && !fixture.IsClosed(err) {
				t.Errorf("%s: neither answered nor closed: %v", name, err)
			}
			c.Close()
		}
		serves(name)
	}
	for name, bytes := range map[string][]byte{
		"noise before the session":     []byte("\x80\x81\x82\x83\x84\x85\x86\x87\x88\x89\x8a\x8b"),
		"a first frame of 2 GB":        sized(0x7fffffff, "x"),
		"a connect request of 3 bytes": sized(3, "abc"),
		"a password past the frame":    append(sized(28, string(make([]byte, 24))), 0x7f, 0xff, 0xff, 0xff),
	} {
		c := fixture.DialRaw(t, addr)
		c.Send(bytes)
		c.WantClosed(name)
		serves(name)
	}
}

// zkError reports whether a reply's header (xid, zxid, error) holds an error.
func zkError(answer []byte) bool {
	return len(answer) >= 16 && binary.BigEndian.Uint32(answer[12:]) != 0
}
