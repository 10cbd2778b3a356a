package transport

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/partition"
)

func TestTryFlushLeavesTheRestToFlush(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	far, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()

	out := Outbox{Socket: NewSocket(near, nil, time.Hour), Pool: memory.NewSemaphore(1)}
	var sent []byte
	for flushed := true; flushed; flushed = out.TryFlush() { // nobody reads, so the socket fills up
		response := bytes.Repeat([]byte{byte(len(sent)), 1, 2}, 33333)
		sent = append(sent, response...)
		out.Append(func(b []byte, p []partition.Piece) ([]byte, []partition.Piece) { return append(b, response...), p })
	}
	flushed := make(chan error)
	go func() { flushed <- out.Flush() }()
	got := make([]byte, len(sent))
	if _, err := io.ReadFull(far, got); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("the client has received other bytes than were sent: %v", err)
	}
	if err := <-flushed; err != nil {
		t.Error(err)
	}
}
