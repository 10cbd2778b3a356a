package zkcompat_test

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// Without a quorum, a client gets a read-only session if both it and the server allow that. The
// connection closes when the session times out or the quorum returns.
func TestReadOnlyWithoutAQuorum(t *testing.T) {
	t.Parallel()
	clk := &bootClock{at: time.Hour}
	b := newBackend(t)
	s, addr := serve(t, b, func(c *zkcompat.Config) { c.ReadOnly, c.Clock = true, clk })
	_, strict := serve(t, b, func(c *zkcompat.Config) { c.Clock = clk })
	allowReadOnly := jute.ConnectRequest{TimeoutMs: 10_000, Password: make([]byte, 16), HasReadOnly: true, ReadOnly: true}
	writer := connect(t, addr, allowReadOnly)
	writer.create("/there", "", 0)

	clk.add(time.Minute) // the Raft leader acknowledges nothing
	if session(t, addr).resp.ReadOnly || connect(t, strict, allowReadOnly).resp.ReadOnly {
		t.Error("got a read-only session although the client or the server did not opt in")
	}
	again := allowReadOnly
	again.SessionID, again.Password = writer.resp.SessionID, writer.resp.Password
	if dialRaw(t, addr).handshake(again) == nil {
		t.Error("a regular session was resumed without a quorum")
	}
	reader := connect(t, addr, allowReadOnly)
	if !reader.resp.ReadOnly {
		t.Fatalf("%+v", reader.resp)
	}
	reader.must(jute.OpGetData, &jute.PathWatch{Path: "/there"})
	for _, op := range []jute.Op{jute.OpCreate, jute.OpCreate2, jute.OpContainer, jute.OpCreateTTL, jute.OpDelete, jute.OpDropUnowned, jute.OpSetData,
		jute.OpSetACL, jute.OpRaiseCounter, jute.OpMulti, jute.OpSync, jute.OpReconfig} {
		if m, _ := reader.call(op, nil); m.Err != jute.NotReadOnly {
			t.Errorf("%v: %v", op, m.Err)
		}
	}

	clk.add(time.Minute)
	if closed, _ := reader.closed(time.Minute); !closed {
		t.Error("a silent read-only session did not expire")
	}
	reader = connect(t, addr, allowReadOnly)
	s.AckTouches(s.Touches())
	if closed, _ := reader.closed(time.Minute); !closed || connect(t, addr, allowReadOnly).resp.ReadOnly {
		t.Error("read-only mode continued after the quorum returned")
	}
}
