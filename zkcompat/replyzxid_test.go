package zkcompat_test

import (
	"context"
	"encoding/binary"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func inMulti(r rawRequest) rawRequest {
	return rawRequest{jute.OpMulti, &jute.Multi{Parts: []jute.Part{{Op: r.op, Record: r.rec.(jute.Record)}}}}
}

// checkOwnZxid compares the header of the reply to a setData, alone or in a multi, with its Stat.
func checkOwnZxid(t *testing.T, op jute.Op, reply message) {
	t.Helper()
	stat := reply.body
	if op == jute.OpMulti {
		stat = stat[9:]
	}
	if mzxid := int64(binary.BigEndian.Uint64(stat[8:])); reply.Zxid != mzxid {
		t.Errorf("the reply to %v has zxid %#x, and the write %#x", op, reply.Zxid, mzxid)
	}
}

func TestWriteRepliesCarryTheirOwnZxid(t *testing.T) {
	n := newFakeLog(t, 1).node(t, 0)
	pause := make(chan chan struct{}, 1) // the next proposal sends on this twice before it returns
	// Another client's write is applied after each proposal, before that returns its result.
	n.Intercept(func(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
		result := n.f.apply(c)
		_, err := n.Commit(ctx, &statepb.Command{Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{Path: "/other", Version: -1}}})
		select {
		case paused := <-pause:
			paused <- struct{}{}
			paused <- struct{}{}
		default:
		}
		return result, err
	})
	_, addr := serve(t, n.b, nil)
	c := session(t, addr)
	c.create("/other", "", 0)
	c.create("/x", "", 0)
	set := setRequest("/x", "", -1)
	for _, r := range []rawRequest{set, inMulti(set)} {
		paused := make(chan struct{})
		pause <- paused
		c.send(r.op, r.rec)
		<-paused
		c.sendXid(jute.XidPing, jute.OpPing, nil)
		ping := c.next()
		<-paused
		reply := c.next()
		checkOwnZxid(t, r.op, reply)
		if ping.Zxid > reply.Zxid {
			t.Errorf("the zxid fell from %#x to %#x after a ping", ping.Zxid, reply.Zxid)
		}
	}
}

func TestPipelinedRepliesCarryTheirOwnZxid(t *testing.T) {
	s := newBurstServer(t, state.MinServedLevel, nil)
	s.client.create("/x", "", 0)
	set, refused := setRequest("/x", "", -1), setRequest("/x", "", 99)
	requests := []rawRequest{refused, set, inMulti(set), refused, inMulti(set), set}
	for i, reply := range s.burst(t, requests...) {
		if requests[i] != refused {
			checkOwnZxid(t, requests[i].op, reply)
		}
	}
}
