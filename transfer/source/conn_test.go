package source

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestReadsTimeOutOnlyWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		go func() {
			for range 100 {
				time.Sleep(9 * time.Second)
				_, _ = far.Write([]byte{0})
			}
		}()
		conn := &idleTimeoutConn{Conn: near}
		if err := conn.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(conn); len(got) != 100 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	})
}
