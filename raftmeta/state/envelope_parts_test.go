package state

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// cut splits a large CreateZnode command into three parts.
func cut(t *testing.T, id uint64, path string) []*pb.Command {
	c := create(path, string(bytes.Repeat([]byte{'x'}, 2*partSize)))
	c.Version = CommandVersion
	raw, err := proto.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	parts := Cut(id, raw)
	if len(parts) != 3 {
		t.Fatalf("%d parts of %d bytes", len(parts), len(raw))
	}
	return parts
}

// A split command applies with its last part, even across a snapshot, and has the same result as
// the unsplit one.
func TestCommandInParts(t *testing.T) {
	f := newFixture(t)
	exists := func() bool { _, ok := f.s.View().Znode("/large"); return ok }
	for i, p := range cut(t, 7, "/large") {
		if exists() {
			t.Fatalf("the znode exists before part %d", i)
		}
		if r := f.ok(p); exists() && r.Path != "/large" {
			t.Errorf("result of the last part: %v", r)
		}
		f.s = roundTrip(t, f.s)
	}
	if z, ok := f.s.View().Znode("/large"); !ok || len(z.Data) != 2*partSize {
		t.Fatal("the command was not fully applied")
	}
	var last *pb.Result
	for _, p := range cut(t, 8, "/large") {
		last = f.do(p)[0]
	}
	if last.Code != pb.Code_NODE_EXISTS || f.s.parts.size() != 0 {
		t.Errorf("duplicate create: result %v, %d parts still buffered", last, f.s.parts.size())
	}
}

// A command with a missing part has no effect. The next split command discards its buffered parts.
func TestMissingParts(t *testing.T) {
	a, b := cut(t, 1, "/a"), cut(t, 2, "/b")
	started := &pb.Command{Body: &pb.Command_TermStarted{TermStarted: &pb.TermStarted{Broker: 1}}}
	for name, order := range map[string][]*pb.Command{
		"first part missing":        {a[1], a[2]},
		"middle part missing":       {a[0], a[2]},
		"part of another command":   {a[0], b[1], a[2]},
		"duplicate part":            {a[0], a[0], a[2]},
		"new term before last part": {a[0], a[1], started, a[2]},
		"last parts missing":        {a[0], a[1], b[0], b[1], a[0], a[1]},
	} {
		f := newFixture(t)
		f.broker(1, "nonce")
		for _, c := range order {
			if c == started {
				f.term++
			}
			f.do(c)
			if n := f.s.parts.size(); n >= len(a) {
				t.Errorf("%s: %d parts are buffered, more than one incomplete command has", name, n)
			}
		}
		if _, ok := f.s.View().Znode("/a"); ok {
			t.Errorf("%s: the incomplete command was applied", name)
		}
		for _, p := range b {
			f.ok(p)
		}
		if _, ok := f.s.View().Znode("/b"); !ok {
			t.Errorf("%s: the next command was not applied", name)
		}
	}
	f := newFixture(t)
	f.s.meta.Level = PartsLevel - 1
	f.want(pb.Code_LEVEL, a[0])
}
