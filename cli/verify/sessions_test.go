package verify

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// ZooKeeper opcodes.
const (
	opCreate, opExists, opGetData, opSetData, opMulti, opSetWatches = 1, 3, 4, 5, 14, 101
)

// scriptedReply is the fake server's reaction to one request.
type scriptedReply struct {
	event  bool // send a watch event before the reply
	code   int32
	body   []byte
	hangUp bool // close the connection instead of replying
}

// script lists the replies to each opcode in order. The last one repeats, and unlisted opcodes get an
// empty reply.
type script map[int32][]scriptedReply

func encode(fields ...any) (b []byte) {
	for _, f := range fields {
		if text, ok := f.(string); ok {
			b, f = binary.BigEndian.AppendUint32(b, uint32(len(text))), []byte(text)
		}
		b, _ = binary.Append(b, binary.BigEndian, f)
	}
	return b
}

func (s script) serve(t *testing.T, root string) (address string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	var mu sync.Mutex
	next := func(op int32) (say scriptedReply) {
		mu.Lock()
		defer mu.Unlock()
		if left := s[op]; len(left) > 0 {
			say, s[op] = left[0], left[min(1, len(left)-1):]
		}
		return say
	}
	talk := func(conn net.Conn) {
		defer conn.Close()
		send := func(fields ...any) { conn.Write(encode(string(encode(fields...)))) }
		for size, first := uint32(0), true; binary.Read(conn, binary.BigEndian, &size) == nil; first = false {
			frame := make([]byte, size)
			if _, err := io.ReadFull(conn, frame); err != nil {
				return
			}
			if first {
				send(int32(0), int32(time.Hour.Milliseconds()), int64(7), "password")
				continue
			}
			say := next(int32(binary.BigEndian.Uint32(frame[4:])))
			if say.event {
				send(int32(-1), int64(-1), int32(0), zk.EventNodeDataChanged, int32(3), root)
			}
			if say.hangUp {
				return
			}
			send(frame[:4], int64(1), say.code, say.body)
		}
	}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go talk(conn)
		}
	}()
	return l.Addr().String()
}

// Each check of ZooKeeper's guarantees detects a server that violates it, and accepts similar but
// legal behaviour.
func TestZooKeeperViolationsAreDetected(t *testing.T) {
	stat := func(version int32) scriptedReply { return scriptedReply{body: encode(zk.Stat{Version: version})} }
	data := func(version int32) scriptedReply { return scriptedReply{body: encode("", zk.Stat{Version: version})} }
	multi := func(twin, own int32) scriptedReply {
		return scriptedReply{body: encode(int32(opSetData), false, int32(0), zk.Stat{Version: twin}, int32(opSetData), false, int32(0), zk.Stat{Version: own}, int32(-1), true, int32(-1))}
	}
	withEvent := func(s scriptedReply) scriptedReply { s.event = true; return s }
	noNode, badVersion, exists, hangUp := scriptedReply{code: -101}, scriptedReply{code: -103}, scriptedReply{code: -110}, scriptedReply{hangUp: true}

	watch := func(l *load, s *session) { sessions{l}.watchOnce(s) }
	write := func(twin string) func(*load, *session) {
		return func(l *load, s *session) {
			zs, z, seen := &znodes{load: l}, &znode{path: "/z", twin: twin}, &sightings{}
			zs.write(s, z, seen)
			zs.write(s, z, seen)
		}
	}
	writeAndVerify := func(l *load, s *session) {
		zs := &znodes{load: l, all: []*znode{{path: "/z"}}}
		zs.write(s, zs.all[0], &sightings{})
		if err := zs.readFinal(l.writers.ctx, s); err != nil {
			t.Error(err)
		}
		var v Verdict
		zs.verifyWrites(&v)
		l.ledger.faults = v.Faults
	}
	die := func(ago time.Duration) func(*load, *session) {
		return func(l *load, s *session) {
			s.Exists("/e") // establishes the session
			sessions{l}.holdEphemeral(s, "/e", time.Now().Add(-ago), true)
		}
	}
	untilFault := func(l *load, _ *session) {
		l.writers.wg.Go(sessions{l}.holdEphemerals)
		for len(l.ledger.verdict().Faults) == 0 && clock.Sleep(l.writers.ctx, time.Millisecond) {
		}
		l.writers.end()
	}
	for _, c := range []struct {
		name, rule string
		client     func(*load, *session)
		script
	}{
		{"an event in time", "", watch, script{opGetData: {data(1), data(1), withEvent(data(2))}}},
		{"an event on the next connection", "", watch, script{opGetData: {data(1), hangUp, data(2)}, opSetWatches: {withEvent(scriptedReply{})}}},
		{"an event, and then a server that is behind", "", watch, script{opGetData: {data(1), withEvent(hangUp), data(1)}}},
		{"no event", "change before its event", watch, script{opGetData: {data(1), data(2)}}},
		{"a spurious event", "event without a change", watch, script{opGetData: {data(1), withEvent(data(1))}}},
		{"watches are not restored after a reconnect", "event lost", watch, script{opGetData: {data(1), hangUp, data(2)}}},
		{"a read returns an older version", "went back", write(""), script{opGetData: {data(2), data(1)}, opSetData: {badVersion}}},
		{"a read misses the session's own write", "went back", write(""), script{opGetData: {data(1)}, opSetData: {stat(2)}}},
		{"a read predates the znode's creation", "went back", write(""), script{opGetData: {data(0), noNode}, opSetData: {badVersion}, opCreate: {exists}}},
		{"an atomic multi", "", write("/twin"), script{opGetData: {data(0), data(1)}, opMulti: {multi(1, 1), multi(2, 2)}}},
		{"a rejected multi is partly applied", "torn multi", write("/twin"), script{opGetData: {data(0), data(1)}, opMulti: {multi(1, 1), multi(3, 2)}}},
		{"the last write stays", "", writeAndVerify, script{opGetData: {data(0), data(1)}, opSetData: {stat(1)}}},
		{"the last write is lost", "no order of writes", writeAndVerify, script{opGetData: {data(0)}, opSetData: {stat(1)}}},
		{"the znode is lost", "no order of writes", writeAndVerify, script{opGetData: {data(0), noNode}, opSetData: {stat(1)}}},
		{"a live session loses its ephemeral znode", "ephemeral lost", die(0), script{opSetData: {noNode}}},
		{"a session expires after its timeout", "", die(time.Hour), script{opSetData: {badVersion}, opExists: {noNode}}},
		{"a session ends with its connection", "session ended early", die(time.Hour), script{opSetData: {stat(1)}, opExists: {stat(1), stat(1), noNode}}},
		{"a sequence number is reused", "sequence went back", untilFault, script{opCreate: {{body: encode("/e-0000000001")}}, opSetData: {stat(1)}, opExists: {stat(1)}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			l := newLoad(ctx, Options{})
			address := c.serve(t, l.znodeRoot())
			l.o.ZooKeeper = address + "," + address // the client sleeps after trying every address
			s, err := l.dialZooKeeper()
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			c.client(l, s)
			var rules []string
			for _, f := range l.ledger.verdict().Faults {
				rules = append(rules, f.Rule)
			}
			if got := fmt.Sprint(slices.Compact(rules)); got != "["+c.rule+"]" || ctx.Err() != nil {
				t.Errorf("%v, want %q; %v", l.ledger.verdict().Faults, c.rule, ctx.Err())
			}
		})
	}
}
