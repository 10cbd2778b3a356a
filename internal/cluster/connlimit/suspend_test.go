package connlimit

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestSuspendClosesConnectionsAndRefusesNewOnes(t *testing.T) {
	tcp, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", testtool.FreePort(t))) // reserved while it is closed
	if err != nil {
		t.Fatal(err)
	}
	l := New(Config{Max: 1, PerIP: 1, Log: slog.Default()})
	ln := l.Listener(tcp)
	defer ln.Close()
	ended := make(chan error, 1)
	go func() {
		c, err := ln.Accept()
		for ; err == nil; c, err = ln.Accept() {
			_, _ = c.Write([]byte{1})
		}
		ended <- err
	}()
	connect := func() (c net.Conn) {
		testtool.Eventually(t, time.Minute, func() (err error) {
			c, err = net.Dial("tcp", tcp.Addr().String())
			return err
		})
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
	if _, err := net.Dial("tcp", tcp.Addr().String()); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("dial while suspended: %v, want a refusal", err)
	}
	l.Suspend(false)
	expect(connect(), nil)
	l.Suspend(true)
	ln.Close()
	if err := <-ended; !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after Close: %v", err)
	}
}
