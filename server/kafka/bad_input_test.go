package kafka

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// batch is one magic 2 batch of records without compression.
func batch(t testing.TB, values ...string) []byte {
	t.Helper()
	var rs []record.Record
	for _, v := range values {
		rs = append(rs, record.Record{Timestamp: 5, Value: []byte(v)})
	}
	return batchOf(t, record.None, rs...)
}

// batchOf is one magic 2 batch of the records.
func batchOf(t testing.TB, codec record.Codec, rs ...record.Record) []byte {
	t.Helper()
	for i := range rs {
		rs[i].Offset = id.Offset(i)
	}
	h := record.PlainHeader()
	h.Codec = codec
	b, err := record.NewCodecs(0).Build(nil, h, rs)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func produceOne(version, acks int16, topic string, partition int32, records []byte) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = version, acks, 5000
	rt := kmsg.NewProduceRequestTopic()
	rt.Topic = topic
	rp := kmsg.NewProduceRequestTopicPartition()
	rp.Partition, rp.Records = partition, records
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	return req
}

func produceResult(c *client, req *kmsg.ProduceRequest) kmsg.ProduceResponseTopicPartition {
	c.t.Helper()
	return roundTrip[*kmsg.ProduceResponse](c, req).Topics[0].Partitions[0]
}

// assertServing checks that the broker still serves a new connection.
func (f *fixture) assertServing(t testing.TB) {
	t.Helper()
	c := f.dial(t)
	defer func() { _ = c.c.Close() }()
	req := kmsg.NewPtrApiVersionsRequest()
	if got := roundTrip[*kmsg.ApiVersionsResponse](c, req); len(got.ApiKeys) != len(f.handlers.apis) {
		t.Fatalf("the next client is not served: %+v", got)
	}
}

// frameHeader encodes the start of a request: size, API key, version and correlation ID 9.
func frameHeader(size uint32, key, version int16) []byte {
	b := binary.BigEndian.AppendUint32(nil, size)
	b = binary.BigEndian.AppendUint16(b, uint16(key))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	return binary.BigEndian.AppendUint32(b, 9)
}

func TestMalformedFrameClosesConnectionAndLogsOnce(t *testing.T) {
	client := append([]byte{0, 3}, "cli"...)
	whole := frameOf(produceOne(7, 1, "t", 0, []byte("x")), 1)
	cases := []struct {
		name string
		send []byte
		half bool // half-close the connection after sending
		want string
	}{
		{"two gigabytes announced", append(frameHeader(1<<31-1, 0, 7), client...), false, "at most 104857600"},
		{"a large admin frame", append(frameHeader(64<<20, 19, 5), client...), false, "at most 4194304"},
		{"negative size", frameHeader(1<<31, 0, 7), false, "invalid request size"},
		{"tiny size", frameHeader(7, 0, 7), false, "invalid request size"},
		{"HTTP", []byte("GET / HTTP/1.1\r\nHost: kafka\r\n\r\n"), false, "API key 12064 is not supported"},
		{"TLS hello", append([]byte{0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3}, make([]byte, 500)...), false, "security.protocol=PLAINTEXT"},
		{"unknown key", append(frameHeader(13, 999, 0), client...), false, "API key 999 is not supported"},
		{"negative key", append(frameHeader(13, -5, 0), client...), false, "API key -5 is not supported"},
		{"unknown version", append(frameHeader(13, 0, 99), client...), false, "Produce version 99 is not supported; use 0 to 13"},
		{"negative version", append(frameHeader(13, 3, -1), client...), false, "Metadata version -1 is not supported"},
		{"truncated", whole[:len(whole)-3], true, "middle of a request"},
		{"truncated head", frameHeader(100, 0, 7)[:6], true, "middle of a request"},
		{"truncated body", func() []byte {
			b := bytes.Clone(whole[:len(whole)-4])
			binary.BigEndian.PutUint32(b, uint32(len(b)-4))
			return b
		}(), false, "cannot be decoded: truncated request"},
		{"client id longer than the frame", append(frameHeader(10, 3, 1), 0x7f, 0xff), false, "cannot be decoded"},
		{"array of two billion", append(append(frameHeader(17, 3, 1), client...), 0x7f, 0xff, 0xff, 0xff), false, "cannot be decoded: truncated field"},
		{"header tags without end", append(append(frameHeader(18, 3, 9), client...), 0xff, 0xff, 0xff, 0xff, 0x0f), false, "cannot be decoded"},
	}
	f := start(t, nil)
	for _, tc := range cases {
		t.Run(tc.name, func(t *testing.T) {
			f.logs.take()
			c := f.dial(t)
			c.write(tc.send)
			if tc.half {
				if err := c.c.(*net.TCPConn).CloseWrite(); err != nil {
					t.Fatal(err)
				}
			}
			c.expectClosed()
			waitFor(t, func() bool { return f.Connections() == 0 })
			got := f.logs.take()
			if len(got) != 1 || !strings.Contains(got[0], tc.want) || !strings.Contains(got[0], c.c.LocalAddr().String()) {
				t.Errorf("want one line with %q and the address, got %q", tc.want, got)
			}
			if strings.Contains(string(tc.send), "cli") && !strings.Contains(got[0], "client=cli") {
				t.Errorf("the line does not name the client: %q", got)
			}
			f.assertServing(t)
		})
	}
}

func waitFor(t testing.TB, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the condition was not met within a minute")
		}
	}
}

// liveHeap returns the heap size in bytes after a garbage collection.
func liveHeap() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func TestDeclaredFrameSizeIsNotPreallocated(t *testing.T) {
	f := start(t, nil)
	before := liveHeap()
	for range 200 {
		c := f.dial(t)
		c.write(frameHeader(100<<20, 0, 7))    // 20 GB announced in all,
		c.write(bytes.Repeat([]byte{0}, 1000)) // and a little sent
	}
	waitFor(t, func() bool { return f.Connections() == 200 })
	f.assertServing(t)
	if grown := int64(liveHeap()) - int64(before); grown > 64<<20 {
		t.Errorf("200 connections that announced 100 MiB each hold %d MiB", grown>>20)
	}
}

// TestHostileArraysStaySmall sends the bodies that decode to the most memory per byte.
func TestHostileArraysStaySmall(t *testing.T) {
	f := start(t, func(c *Config) { c.NoAutoCreate = true })
	body := func(key, version int16, prefix []byte, fill int) []byte {
		b := append(frameHeader(0, key, version), 0, 3, 'c', 'l', 'i')
		b = append(b, prefix...)
		b = append(b, make([]byte, fill)...)
		binary.BigEndian.PutUint32(b, uint32(len(b)-4))
		return b
	}
	count := func(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }
	frames := [][]byte{
		body(3, 1, count(500<<10), 1<<20-100),                                        // Metadata of empty names
		body(1, 0, append(make([]byte, 12), count(600<<10)...), 4<<20-100),           // Fetch of empty topics
		body(0, 2, append([]byte{0, 1, 0, 0, 0, 1}, count(10<<20)...), 100<<20-1000), // Produce of empty topics
		body(19, 0, count(190<<10), 4<<20-100),
	}
	peak := func() uint64 { var m runtime.MemStats; runtime.ReadMemStats(&m); return m.HeapSys - m.HeapReleased }
	before := peak()
	for _, b := range frames {
		c := f.dial(t)
		_, _ = c.c.Write(b)
		_, _, _ = c.frame()
		_ = c.c.Close()
	}
	f.assertServing(t)
	if grown := int64(peak()) - int64(before); grown > 700<<20 {
		t.Errorf("hostile bodies took %d MiB", grown>>20)
	}
}

func TestUnknownApiVersionsVersionIsAnswered(t *testing.T) {
	f := start(t, nil)
	c := f.dial(t)
	// ApiVersions v127, with a body in an unknown format.
	c.write(append(append(frameHeader(8+5+9, 18, 127), 0, 3, 'c', 'l', 'i'), "something"...))
	corr, body, err := c.frame()
	if err != nil || corr != 9 {
		t.Fatal(corr, err)
	}
	want := []byte{0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, byte(apiVersionsAPI.max)}
	if !bytes.Equal(body, want) {
		t.Errorf("got % x, want % x", body, want)
	}
	for _, v := range []int16{0, 3, 1, 4, 2} { // the connection stays usable
		req := kmsg.NewPtrApiVersionsRequest()
		req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = v, "test", "1.0"
		if got := roundTrip[*kmsg.ApiVersionsResponse](c, req); got.ErrorCode != 0 || len(got.ApiKeys) != len(f.handlers.apis) {
			t.Errorf("v%d: %+v", v, got)
		}
	}
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = 3, "bad name", "1.0"
	if got := roundTrip[*kmsg.ApiVersionsResponse](c, req); got.ErrorCode != 42 {
		t.Errorf("a software name with a space: %+v", got)
	}
	if got := f.logs.take(); len(got) != 0 {
		t.Errorf("log: %q", got)
	}
}

func TestInvalidRequestsGetKafkaErrorCodes(t *testing.T) {
	f := start(t, nil)
	c := f.dial(t)
	if got := createTopic(c, 5, "t", 2, 1, nil); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	good := batch(t, "one", "two")
	wrongCRC := bytes.Clone(good)
	wrongCRC[len(wrongCRC)-1] ^= 1
	short := good[:len(good)-1]
	large := batch(t, strings.Repeat("x", 2<<20))
	countWrong := bytes.Clone(good)
	binary.BigEndian.PutUint32(countWrong[57:], 1000)
	binary.BigEndian.PutUint32(countWrong[17:], crc32.Checksum(countWrong[21:], crc32.MakeTable(crc32.Castagnoli)))
	for _, tc := range []struct {
		name      string
		topic     string
		partition int32
		records   []byte
		want      int16
	}{
		{"no such partition", "t", 7, good, 3},
		{"negative partition", "t", -1, good, 3},
		{"no such topic", "nope", 0, good, 3},
		{"illegal topic", "a/b", 0, good, 3},
		{"wrong CRC", "t", 0, wrongCRC, 2},
		{"truncated batch", "t", 0, short, 2},
		{"too large", "t", 0, large, 10},
		{"wrong record count", "t", 0, countWrong, 2},
		{"no records", "t", 0, nil, 2},
		{"garbage", "t", 0, []byte("this is no batch at all, whatever it is"), 2},
	} {
		got := produceResult(c, produceOne(7, -1, tc.topic, tc.partition, bytes.Clone(tc.records)))
		if tc.want == 2 && (got.ErrorCode == 87 || got.ErrorCode == 43) {
			t.Errorf("%s: code %d is unknown to Produce v7", tc.name, got.ErrorCode)
		}
		if got.ErrorCode == 0 || tc.want != 2 && got.ErrorCode != tc.want || got.BaseOffset != -1 {
			t.Errorf("%s: %+v, want error %d", tc.name, got, tc.want)
		}
	}
	if got := produceResult(c, produceOne(7, -1, "t", 0, bytes.Clone(good))); got.ErrorCode != 0 || got.BaseOffset != 0 {
		t.Errorf("a good batch after the bad ones: %+v", got)
	}
	for name, want := range map[string]int16{"": 17, ".": 17, "a b": 17, strings.Repeat("n", 250): 17, "ä": 17} {
		if got := createTopic(c, 4, name, 1, 1, nil); got.ErrorCode != want {
			t.Errorf("create %q: %+v", name, got)
		}
		req := kmsg.NewPtrMetadataRequest()
		req.Version, req.Topics, req.AllowAutoTopicCreation = 8, []kmsg.MetadataRequestTopic{{Topic: &name}}, true
		if got := roundTrip[*kmsg.MetadataResponse](c, req).Topics[0]; got.ErrorCode != want {
			t.Errorf("metadata of %q: %+v", name, got)
		}
	}
	for value, name := range map[string]string{
		"soon": "retention.ms", "-2": "retention.ms", "maybe": "preallocate", "shred": "cleanup.policy", "2": "min.cleanable.dirty.ratio",
		"1": "no.such.config", "NaN": "min.cleanable.dirty.ratio", "99999999999": "segment.bytes",
	} {
		got := createTopic(c, 5, "bad", 1, 1, map[string]string{name: value})
		if got.ErrorCode != 40 || got.ErrorMessage == nil || !strings.Contains(*got.ErrorMessage, name) || got.Configs == nil {
			t.Errorf("%s=%s: %+v", name, value, got)
		}
	}
	for _, tc := range []struct {
		partitions int32
		rf         int16
		want       int16
	}{{0, 1, 37}, {-2, 1, 37}, {1 << 30, 1, 37}, {1, 0, 38}, {1, 2, 38}, {1, -3, 38}} {
		if got := createTopic(c, 4, "bad", tc.partitions, tc.rf, nil); got.ErrorCode != tc.want {
			t.Errorf("%d partitions, %d replicas: %+v", tc.partitions, tc.rf, got)
		}
	}
	if _, ok := f.meta.View().Topic("bad"); ok {
		t.Error("a refused topic exists")
	}
}

func TestAcksZeroErrorClosesTheConnection(t *testing.T) {
	f := start(t, nil)
	c := f.dial(t)
	if got := createTopic(c, 5, "t", 1, 1, nil); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	c.send(produceOne(7, 0, "t", 0, batch(t, "kept")))
	c.send(produceOne(7, 0, "t", 5, batch(t, "lost")))
	c.expectClosed()
	if got := f.logs.take(); len(got) != 1 || !strings.Contains(got[0], "acks=0 failed: unknown topic") {
		t.Errorf("log: %q", got)
	}
	l, _ := f.parts.log("t", 0)
	if l.end != 1 {
		t.Errorf("end %d", l.end)
	}
}

// Old producers may send a replica count, such as request.required.acks=2. Any count above 1 is
// treated as acks=all.
func TestMoreThanOneAckMeansAll(t *testing.T) {
	f := start(t, nil)
	c := f.dial(t)
	if got := createTopic(c, 5, "t", 1, 1, nil); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	for _, acks := range []int16{1, 2, 3, 32767, -1} {
		for _, version := range []int16{0, 2, 9} {
			if got := produceResult(c, produceOne(version, acks, "t", 0, batch(t, "x"))); got.ErrorCode != 0 {
				t.Errorf("acks %d, version %d: error %d", acks, version, got.ErrorCode)
			}
			f.parts.mu.Lock()
			if all := f.parts.acks == -1; all != (acks != 1) {
				t.Errorf("acks %d is passed on as %d", acks, f.parts.acks)
			}
			f.parts.mu.Unlock()
		}
	}
}

// A connection that stalls in the middle of a frame is closed after FrameTimeout.
func TestSlowSenderIsDisconnected(t *testing.T) {
	f := start(t, func(c *Config) { c.FrameTimeout = time.Second })
	for _, n := range []int{1, 3, 4, 12} {
		c := f.dial(t)
		c.write(frameHeader(1000, 0, 7)[:n])
		c.expectClosed()
		f.assertServing(t)
		if got := f.logs.take(); len(got) != 1 || !strings.Contains(got[0], "timed out reading") {
			t.Errorf("after %d bytes, log: %q", n, got)
		}
	}
}

// Validating an admin request of a few megabytes takes bounded time and memory.
func TestAdminRequestWorkIsBounded(t *testing.T) {
	f := start(t, nil)
	many := createRequest(7)
	for i := range maxTopics + 1 {
		many.Topics = append(many.Topics, topicOf(fmt.Sprint("t", i), 1, 1))
	}
	wide := createRequest(7, topicOf("a", state.MaxPartitions, 1), topicOf("b", 1, 1))
	for _, req := range []*kmsg.CreateTopicsRequest{many, wide} {
		req.ValidateOnly = true
		resp := roundTrip[*kmsg.CreateTopicsResponse](f.dial(t), req)
		for _, topic := range resp.Topics {
			if topic.ErrorCode != kerr.PolicyViolation.Code {
				t.Fatalf("%s of %d topics: error %d", topic.Topic, len(req.Topics), topic.ErrorCode)
			}
		}
	}
	ops := make([]kmsg.IncrementalAlterConfigsRequestResourceConfig, 200_000) // a quadratic duplicate check would take minutes
	value := "1"
	for i := range ops {
		ops[i].Name, ops[i].Value = fmt.Sprintf("%08d", i), &value
	}
	if _, fault := increments(&state.Config{}, configKinds[kmsg.ConfigResourceTypeTopic], ops); fault == nil {
		t.Error("unknown settings are accepted")
	}
}

func TestFrameMemoryIsReleased(t *testing.T) {
	f := start(t, func(c *Config) { c.RequestMaxBytes, c.QueuedMaxBytes = 2<<20, 2<<20 })
	c := f.dial(t)
	if got := createTopic(c, 5, "t", 1, 1, nil); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	big := batch(t, strings.Repeat("x", 900<<10))
	for i := range 5 {
		cut := f.dial(t) // reserves frame memory, then disconnects
		b := frameOf(produceOne(7, 1, "t", 0, big), 1)
		cut.write(b[:len(b)/2])
		_ = cut.c.Close()
		if got := produceResult(c, produceOne(7, 1, "t", 0, bytes.Clone(big))); got.ErrorCode != 0 || got.BaseOffset != int64(i) {
			t.Fatalf("%d: %+v", i, got)
		}
	}
	waitFor(t, func() bool { return f.Connections() == 1 })
	waitFor(t, func() bool { // a response can arrive before its frame's memory is released
		return f.budget.Used() == 0 && f.budget.Waiting() == 0
	})
}

// Stalled clients cannot hold the request memory pool while another large request waits for it.
func TestStalledClientsCannotHoldRequestMemory(t *testing.T) {
	const most = 1 << 20
	large := batch(t, strings.Repeat("x", 1000<<10))
	frame := frameOf(produceOne(7, 1, "t", 0, large), 1)
	half := func(c *client) { c.write(frame[:most/2]) }
	for name, keep := range map[string]func(*client){
		"sender stalls": half,
		"sender trickles": func(c *client) {
			half(c)
			go func() {
				for err := error(nil); err == nil; time.Sleep(100 * time.Millisecond) { // simulates a slow client
					_, err = c.c.Write([]byte{'x'})
				}
			}()
		},
		"earlier requests are pending": func(c *client) {
			for range 2 {
				unanswered := produceOne(7, -1, "t", 0, batch(c.t, "x"))
				unanswered.TimeoutMillis = 3_600_000
				c.send(unanswered)
			}
			c.write(frame)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t, func(c *Config) {
				c.RequestMaxBytes, c.QueuedMaxBytes, c.FrameTimeout, c.MaxInFlight = most, 4*most, time.Hour, 1
			})
			f.meta.mustApply(t, createT())
			f.parts.hold = make(chan struct{})
			for range 4 {
				keep(f.dial(t))
			}
			waitFor(t, func() bool {
				f.parts.mu.Lock()
				defer f.parts.mu.Unlock()
				l, err := f.parts.log("t", 0)
				return err == nil && l.end == 12 || f.budget.Size()-f.budget.Used() < most/2
			})
			if got := produceResult(f.dial(t), produceOne(7, 1, "t", 0, large)); got.ErrorCode != 0 {
				t.Errorf("%+v", got)
			}
		})
	}
}
