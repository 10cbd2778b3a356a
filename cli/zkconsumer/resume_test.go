package zkconsumer

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestResponsesWaitForSetWatches(t *testing.T) {
	const getData, setWatches = 4, 101
	for name, c := range map[string]struct {
		session uint64
		then    uint32 // opcode sent 1 ms after the first response is available
		want    time.Duration
	}{
		"a new session":           {0, getData, 0},
		"resumed with watches":    {7, setWatches, time.Millisecond},
		"resumed without watches": {7, getData, setWatchesTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				near, server := net.Pipe()
				defer near.Close()
				go func() { _, _ = io.Copy(io.Discard, server) }()
				client, _ := watchesFirst(func(string, string, time.Duration) (net.Conn, error) { return near, nil }, time.Second)("", "", 0)
				request := func(op uint32) []byte { return binary.BigEndian.AppendUint32(make([]byte, 8), op) }
				began := time.Now()
				ask := func(frame []byte) time.Duration {
					_, _ = client.Write(frame)
					go func() { _, _ = server.Write([]byte{0}) }()
					if _, err := client.Read(make([]byte, 1)); err != nil {
						t.Fatal(err)
					}
					return time.Since(began)
				}
				if took := ask(binary.BigEndian.AppendUint64(make([]byte, 20), c.session)); took != 0 {
					t.Errorf("the connect response was delayed by %v", took)
				}
				time.AfterFunc(time.Millisecond, func() { _, _ = client.Write(request(c.then)) })
				for range 2 {
					if took := ask(request(getData)); took != c.want {
						t.Errorf("a response arrived after %v, want %v", took, c.want)
					}
				}
			})
		})
	}
}

// A frozen server accepts connections but never responds. Resuming a session must time out early, so
// that the client can reach another server before the session expires.
func TestNoSessionWaitsForAFrozenServer(t *testing.T) {
	const connectTimeout, readTimeout = time.Second, time.Minute
	for session, wants := range map[uint64][]time.Duration{0: {readTimeout}, 7: {connectTimeout, readTimeout}} { // for the connect request, and for later ones
		synctest.Test(t, func(t *testing.T) {
			near, server := net.Pipe()
			defer near.Close()
			go func() { _, _ = io.Copy(io.Discard, server) }()
			client, _ := watchesFirst(func(string, string, time.Duration) (net.Conn, error) { return near, nil }, connectTimeout)("", "", 0)
			_, _ = client.Write(binary.BigEndian.AppendUint64(make([]byte, 20), session))
			for _, want := range wants {
				began := time.Now()
				_ = client.SetReadDeadline(began.Add(readTimeout))
				if _, err := client.Read(make([]byte, 1)); err == nil || time.Since(began) != want {
					t.Errorf("session %d: %v after %v, want a timeout after %v", session, err, time.Since(began), want)
				}
			}
		})
	}
}
