package zkclient

import (
	"bufio"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// zeros is a request body of that many bytes.
type zeros int

func (n zeros) Append(b []byte) []byte { return append(b, make([]byte, n)...) }

// pipeConn returns an established connection without pings, and the server's unbuffered end.
func pipeConn(t *testing.T) (*Conn, net.Conn) {
	client, server := net.Pipe()
	c := &Conn{session: NewSession(wantedTimeout), nc: client, in: bufio.NewReader(client), readTimeout: wantedTimeout, ended: make(chan struct{})}
	go c.read()
	t.Cleanup(func() { _ = server.Close() })
	return c, server
}

// requestHeaderSize covers the frame length, xid and opcode.
const requestHeaderSize = 12

func reply(server net.Conn, xid int32) {
	b, start := jute.BeginFrame(nil)
	_, _ = server.Write(jute.EndFrame(jute.ReplyHeader{Xid: xid}.Append(b), start)) // Call reports a failure
}

func TestLargeRequestOverSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, server := pipeConn(t)
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			for range 128 {
				time.Sleep(time.Second)
				_, _ = io.CopyN(io.Discard, server, 8<<10)
			}
			reply(server, 1)
		})
		if _, err := c.Call(t.Context(), jute.OpSetData, zeros(1<<20-requestHeaderSize)); err != nil {
			t.Error(err)
		}
	})
}

// A server stops reading requests while its replies are not consumed.
func TestRepliesAreReadWhileAWriteBlocks(t *testing.T) {
	c, server := pipeConn(t)
	var wg sync.WaitGroup
	defer wg.Wait()
	for range 3 {
		wg.Go(func() {
			if _, err := c.Call(t.Context(), jute.OpSetData, zeros(0)); err != nil {
				t.Error(err)
			}
		})
	}
	_, _ = io.CopyN(io.Discard, server, 3*requestHeaderSize-1) // the third write stays blocked
	reply(server, 1)
	reply(server, 2)
	_, _ = io.CopyN(io.Discard, server, 1)
	reply(server, 3)
}
