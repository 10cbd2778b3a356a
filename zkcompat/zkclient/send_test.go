package zkclient

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestLargeRequestOverSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		go func() {
			defer client.Close()
			if err := (&Conn{nc: client}).send(func(b []byte) []byte { return append(b, make([]byte, 1<<20)...) }); err != nil {
				t.Error(err)
			}
		}()
		for err := error(nil); err == nil; time.Sleep(time.Second) {
			_, err = io.CopyN(io.Discard, server, 8<<10)
		}
	})
}
