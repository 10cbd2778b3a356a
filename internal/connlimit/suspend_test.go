package connlimit

import (
	"io"
	"net"
	"testing"
	"time"
)

func TestSuspendClosesExistingAndNewConnections(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := New(Config{Max: 1, PerIP: 1})
	ln := l.Listener(tcp)
	defer ln.Close()
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			_, _ = c.Write([]byte{1})
		}
	}()
	connect := func() net.Conn {
		c, err := net.Dial("tcp", tcp.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		_ = c.SetDeadline(time.Now().Add(time.Minute))
		return c
	}
	expect := func(c net.Conn, want error) {
		t.Helper()
		if _, err := c.Read(make([]byte, 1)); err != want {
			t.Fatalf("read: %v, want %v", err, want)
		}
	}
	first := connect()
	expect(first, nil)
	l.Suspend(true)
	expect(first, io.EOF)
	expect(connect(), io.EOF)
	l.Suspend(false)
	expect(connect(), nil)
}
