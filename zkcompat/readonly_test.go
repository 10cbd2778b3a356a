package zkcompat_test

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/zkcompat"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
)

func TestReadOnlyWithoutAQuorum(t *testing.T) {
	t.Parallel()
	clk := &bootClock{at: time.Hour}
	b := newFakeLog(t, 1).backend(t)
	s, addr := serve(t, b, func(c *zkcompat.Config) { c.ReadOnly, c.Clock = true, clk })
	_, strict := serve(t, b, func(c *zkcompat.Config) { c.Clock = clk })
	willing := jute.ConnectRequest{TimeoutMs: 10_000, Password: make([]byte, 16), HasReadOnly: true, ReadOnly: true}
	writer := connect(t, addr, willing)
	writer.create("/there", "", 0)

	clk.add(time.Minute) // the Raft leader acknowledges nothing
	if session(t, addr).resp.ReadOnly || connect(t, strict, willing).resp.ReadOnly {
		t.Error("read-only, though the client or the server does not want it")
	}
	again := willing
	again.SessionID, again.Password = writer.resp.SessionID, writer.resp.Password
	if dialRaw(t, addr).handshake(again) == nil {
		t.Error("a regular session was resumed without a quorum")
	}
	reader := connect(t, addr, willing)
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
	reader = connect(t, addr, willing)
	s.AckTouches(s.Touches())
	if closed, _ := reader.closed(time.Minute); !closed || connect(t, addr, willing).resp.ReadOnly {
		t.Error("clients can only read, though there is a quorum again")
	}
}
