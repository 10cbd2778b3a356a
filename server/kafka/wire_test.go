package kafka

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// client is a raw Kafka connection, without version negotiation or retries.
type client struct {
	t    testing.TB
	c    net.Conn
	in   *bufio.Reader
	corr int32

	kafka *reference.Server // nil if the server is barnabas
}

func (f *fixture) dial(t testing.TB) *client {
	t.Helper()
	if f.inMemory {
		c := f.pipe(t, Listener{Name: "PLAINTEXT"})
		return &client{t: t, c: c, in: bufio.NewReader(c)}
	}
	return dial(t, f.addr)
}

// pipe returns an unbuffered in-memory connection to the broker.
func (f *fixture) pipe(t testing.TB, as Listener) net.Conn {
	near, far := net.Pipe()
	t.Cleanup(func() { _ = near.Close() })
	f.admit(far, as)
	return near
}

func dial(t testing.TB, addr string) *client {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return &client{t: t, c: c, in: bufio.NewReader(c)}
}

func (c *client) write(b []byte) {
	c.t.Helper()
	if _, err := c.c.Write(b); err != nil {
		c.t.Fatal(err)
	}
}

// frameOf is a framed request as a client with the id "cli" sends it.
func frameOf(req kmsg.Request, corr int32) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("cli")).AppendRequest(nil, req, corr)
}

func (c *client) send(req kmsg.Request) int32 {
	c.t.Helper()
	c.corr++
	c.write(frameOf(req, c.corr))
	return c.corr
}

// frame reads one response: correlation id and what follows.
func (c *client) frame() (int32, []byte, error) {
	_ = c.c.SetReadDeadline(time.Now().Add(time.Minute))
	var size [4]byte
	if _, err := io.ReadFull(c.in, size[:]); err != nil {
		return 0, nil, err
	}
	b := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c.in, b); err != nil {
		return 0, nil, err
	}
	if len(b) < 4 {
		return 0, nil, fmt.Errorf("a response of %d bytes", len(b))
	}
	return int32(binary.BigEndian.Uint32(b)), b[4:], nil
}

// receive reads and decodes the response to req.
func (c *client) receive(req kmsg.Request) kmsg.Response {
	c.t.Helper()
	_, body, err := c.frame()
	if err != nil {
		c.t.Fatalf("response to %s v%d: %v", kmsg.NameForKey(req.Key()), req.GetVersion(), err)
	}
	resp := req.ResponseKind()
	if resp.IsFlexible() && req.Key() != apiVersionsKey {
		body = body[1:]
	}
	if err := resp.ReadFrom(body); err != nil {
		c.t.Fatalf("response to %s v%d: %v (% x)", kmsg.NameForKey(req.Key()), req.GetVersion(), err, body)
	}
	return resp
}

// roundTrip sends a request and returns its response.
func roundTrip[R kmsg.Response](c *client, req kmsg.Request) R {
	c.t.Helper()
	defer c.resolveTopicIDs(req)()
	c.send(req)
	return c.receive(req).(R)
}

// resolveTopicIDs fills in topic IDs from Metadata if the request version uses them. The returned
// function clears them, so that the request can be sent to another cluster.
func (c *client) resolveTopicIDs(req kmsg.Request) (forget func()) {
	c.t.Helper()
	var given []*[16]byte
	give := func(since int16, name string, tid *[16]byte) {
		if req.GetVersion() < since || name == "" || *tid != [16]byte{} {
			return
		}
		m := kmsg.NewPtrMetadataRequest()
		m.Version, m.Topics = 12, []kmsg.MetadataRequestTopic{{Topic: &name}}
		*tid = roundTrip[*kmsg.MetadataResponse](c, m).Topics[0].TopicID
		given = append(given, tid)
	}
	switch r := req.(type) {
	case *kmsg.ProduceRequest:
		for i := range r.Topics {
			give(13, r.Topics[i].Topic, &r.Topics[i].TopicID)
		}
	case *kmsg.FetchRequest:
		for i := range r.Topics {
			give(13, r.Topics[i].Topic, &r.Topics[i].TopicID)
		}
		for i := range r.ForgottenTopics {
			give(13, r.ForgottenTopics[i].Topic, &r.ForgottenTopics[i].TopicID)
		}
	case *kmsg.OffsetCommitRequest:
		for i := range r.Topics {
			give(10, r.Topics[i].Topic, &r.Topics[i].TopicID)
		}
	case *kmsg.OffsetFetchRequest:
		for i := range r.Groups {
			for j := range r.Groups[i].Topics {
				give(10, r.Groups[i].Topics[j].Topic, &r.Groups[i].Topics[j].TopicID)
			}
		}
	}
	return func() {
		for _, tid := range given {
			*tid = [16]byte{}
		}
	}
}

// expectClosed checks that the broker closes the connection without a response.
func (c *client) expectClosed() {
	c.t.Helper()
	if _, b, err := c.frame(); err == nil {
		c.t.Fatalf("got a response (% x), want a closed connection", b)
	}
}

func versions(max int16) []int16 {
	var out []int16
	for v := int16(0); v <= max; v++ {
		out = append(out, v)
	}
	return out
}
