package kafka

import (
	"bytes"
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// replayConn is a connection that returns fixed bytes and then EOF.
type replayConn struct {
	in  *bytes.Reader
	out int
}

func (t *replayConn) Read(b []byte) (int, error)         { return t.in.Read(b) }
func (t *replayConn) Write(b []byte) (int, error)        { t.out += len(b); return len(b), nil }
func (t *replayConn) Close() error                       { return nil }
func (t *replayConn) LocalAddr() net.Addr                { return &net.TCPAddr{} }
func (t *replayConn) RemoteAddr() net.Addr               { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }
func (t *replayConn) SetDeadline(time.Time) error        { return nil }
func (t *replayConn) SetReadDeadline(_ time.Time) error  { return nil }
func (t *replayConn) SetWriteDeadline(_ time.Time) error { return nil }

var _ net.Conn = (*replayConn)(nil)

func newFuzzServer(t testing.TB) *Server {
	meta := newMeta(t)
	meta.register(t, 1, "127.0.0.1:9092")
	meta.mustApply(t, createT())
	meta.err = errors.New("nothing changes while fuzzing")
	s, err := New(Config{ID: 1}, Deps{Views: meta, Proposer: meta, Partitions: newPartitions(meta), Groups: meta, Quorum: fakeQuorum, LogEnds: newPartitions(meta).ends})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// FuzzConnection feeds arbitrary bytes through framing, decoding, the handlers and encoding.
func FuzzConnection(f *testing.F) {
	s := newFuzzServer(f)
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Add(append(frameHeader(8+5, 18, 127), 0, 3, 'c', 'l', 'i'))
	f.Add(frameOf(produceOne(7, -1, "t", 0, batch(f, "one")), 1))
	f.Add(frameOf(fetchOne(3, "t", 0, 10, 1), 1))
	for _, l := range goldenLines(f) {
		if _, ok := s.apis[l.key]; ok && l.kind == "request" {
			f.Add(frameOf(l.message().(kmsg.Request), 1))
			m := l.message().(kmsg.Request)
			if err := m.ReadFrom(l.bytes); err != nil {
				f.Fatal(err)
			}
			f.Add(frameOf(m, 1))
		}
	}
	for i := range s.handlers.apis { // newest versions, which have tags
		f.Add(frameOf(s.handlers.apis[i].newRequest(s.handlers.apis[i].max), 1))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		newConn(s, &replayConn{in: bytes.NewReader(data)}, Listener{Name: "PLAINTEXT"}).serve(context.Background())
		if s.budget.Used() != 0 {
			t.Fatalf("%d bytes of frame memory were not released", s.budget.Used())
		}
	})
}

// FuzzProduceCheck verifies that checkProduce accepts every decodable request within the limits.
func FuzzProduceCheck(f *testing.F) {
	for _, v := range []int16{0, 3, 9} {
		f.Add(v, produceOne(v, 1, "t", 0, []byte("records")).AppendTo(nil))
	}
	f.Fuzz(func(t *testing.T, version int16, body []byte) {
		if version < 0 || version > produceAPI.max {
			return
		}
		req := kmsg.NewPtrProduceRequest()
		req.Version = version
		if req.ReadFrom(body) == nil && len(body) < maxProduceParts {
			if err := checkProduce(version, body); err != nil {
				t.Fatalf("checkProduce rejected a decodable request: %v", err)
			}
		}
	})
}

// FuzzHandlers passes every decodable body to its handler. The response must be decodable too.
func FuzzHandlers(f *testing.F) {
	s := newFuzzServer(f)
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // so that no handler blocks
	for _, l := range goldenLines(f) {
		if _, ok := s.apis[l.key]; ok && l.kind == "request" {
			f.Add(l.key, l.version, append([]byte{0, 1, 'c'}, l.bytes...))
		}
	}
	for i := range s.handlers.apis {
		req := s.handlers.apis[i].newRequest(s.handlers.apis[i].max)
		b := []byte{0, 1, 'c'}
		if req.IsFlexible() {
			b = append(b, 0)
		}
		f.Add(s.handlers.apis[i].key, s.handlers.apis[i].max, req.AppendTo(b))
	}
	f.Add(int16(0), int16(7), append([]byte{0, 1, 'c'}, produceOne(7, 1, "t", 0, batch(f, "x")).AppendTo(nil)...))
	f.Add(int16(1), int16(2), append([]byte{0, 1, 'c'}, fetchOne(2, "t", 0, 1, 1).AppendTo(nil)...))
	f.Fuzz(func(t *testing.T, key, version int16, body []byte) {
		a, ok := s.apis[key]
		if !ok || version < 0 || version > a.max {
			return
		}
		cl := &call{api: a, version: version, corr: 7, listener: "PLAINTEXT", responseMemory: transport.Loan{Pool: s.unsent}}
		req, err := decode(a, &transport.Frame{Key: key, Version: version, Body: body}, cl)
		if err != nil {
			return
		}
		resp := a.start(ctx, s.handlers, cl, req).run(ctx)
		if resp == nil {
			if p, ok := req.(*kmsg.ProduceRequest); !ok || p.Acks != 0 {
				t.Fatalf("no answer to %s v%d", a.name, version)
			}
			return
		}
		head, pieces, _ := appendResponse(nil, nil, cl, resp)
		out := bytes.Join(partition.Buffers(head, pieces), nil)[8:]
		if resp.IsFlexible() && key != apiVersionsKey {
			out = out[1:]
		}
		if err := req.ResponseKind().ReadFrom(out); err != nil {
			t.Fatalf("the answer to %s v%d cannot be read: %v", a.name, version, err)
		}
	})
}
