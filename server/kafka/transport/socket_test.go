package transport

import (
	"net"
	"runtime"
	"testing"
)

type discardingConn struct{ net.Conn }

func (discardingConn) Write(b []byte) (int, error) { return len(b), nil }

func TestTLSResponsesReuseTheirBuffer(t *testing.T) {
	const responses = 1000
	socket := &Socket{Conn: discardingConn{}}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range responses {
		if err := socket.sendRecords(net.Buffers{[]byte("response")}); err != nil {
			t.Fatal(err)
		}
	}
	runtime.ReadMemStats(&after)
	if n := (after.TotalAlloc - before.TotalAlloc) / responses; n > tlsRecord/2 { // the race detector drops a quarter of pooled items
		t.Errorf("a small response allocates %d bytes", n)
	}
}
