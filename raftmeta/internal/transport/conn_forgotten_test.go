package transport

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestTimeoutClosesOnlyThePeersOlderConnections(t *testing.T) {
	layer := newStreamLayer(Options{})
	open := func(peer raft.ServerAddress, used int64) *conn {
		raw, _ := net.Pipe()
		tracked, err := layer.track(raw, peer, nil)
		if err != nil {
			t.Fatal(err)
		}
		c := tracked.(*conn)
		c.progress = time.Unix(used, 0)
		return c
	}
	older, timedOut, newer, otherPeers := open("a", 1), open("a", 2), open("a", 3), open("b", 1)
	timedOut.closeOlder()
	for c, wantClosed := range map[*conn]bool{older: true, newer: false, otherPeers: false} {
		if closed := c.Conn.SetDeadline(time.Time{}) != nil; closed != wantClosed {
			t.Errorf("the connection to %s that was used at %d is closed: %t", c.peer, c.progress.Unix(), closed)
		}
	}
}

func TestOnlyThePeersIdleStreamsExpire(t *testing.T) {
	layer := newStreamLayer(Options{})
	for _, c := range []struct {
		peer          raft.ServerAddress
		idle, expires bool
	}{{"a", true, true}, {"a", false, false}, {"b", true, false}} {
		raw, other := net.Pipe()
		tracked, err := layer.track(raw, c.peer, nil)
		if err != nil {
			t.Fatal(err)
		}
		tracked.(*conn).idle = c.idle
		layer.expireIdleStreams("a")
		go other.Write([]byte{1}) // the read returns this unless its deadline has passed
		_, err = tracked.Read(make([]byte, 1))
		if errors.Is(err, os.ErrDeadlineExceeded) != c.expires {
			t.Errorf("%+v: %v", c, err)
		}
		_ = other.Close()
	}
}
