package ztree_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

func TestWritesThatBypassTheCoordinator(t *testing.T) {
	const coordinator, stored, refused = "coordinator", "stored", "refused"
	filter := []byte(`{"version":1,"subscription":{"t.*":1},"pattern":"white_list","timestamp":"1"}`)
	writes := []struct {
		write            ztree.Write
		shared, separate string
	}{
		{ztree.Write{Op: jute.OpCreate, Path: "/consumers/g/ids/a", Data: filter, Ephemeral: true}, coordinator, stored},
		{ztree.Write{Op: jute.OpCreate, Path: "/consumers/g/ids/a", Data: filter}, stored, stored},
		{ztree.Write{Op: jute.OpSetData, Path: "/consumers/g/ids/persistent", Data: filter}, stored, stored},
		{ztree.Write{Op: jute.OpSetData, Path: "/consumers/g/ids/ephemeral", Data: filter}, coordinator, stored},
		{ztree.Write{Op: jute.OpCreate, Path: "/consumers/g/owners/t/0", Ephemeral: true}, coordinator, stored},
		{ztree.Write{Op: jute.OpCreate, Path: "/consumers/g/owners/t/0"}, coordinator, stored},
		{ztree.Write{Op: jute.OpSetACL, Path: "/consumers/g/offsets/t/0"}, refused, stored},
	}
	s := state.New()
	apply := func(c *pb.Command) *pb.Result {
		c.Version = state.CommandVersion
		entry, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{c}})
		if err != nil {
			t.Fatal(err)
		}
		r := s.Apply(s.View().Index()+1, 1, entry).Settled[0].Result
		if r.Code != pb.Code_OK {
			t.Fatalf("%v: %v", c, r)
		}
		return r
	}
	route := func(w ztree.Write) string {
		switch plan := ztree.New(s.View()).Plan(w, nil); {
		case plan.Command == nil:
			return refused
		case plan.Coordinator:
			return coordinator
		}
		return stored
	}
	check := func(when string, w ztree.Write, want string) {
		if got := route(w); got != want {
			t.Errorf("%s, %+v: %s, want %s", when, w, got, want)
		}
	}
	apply(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}})
	session := apply(&pb.Command{Body: &pb.Command_CreateSession{CreateSession: &pb.CreateSession{TimeoutMs: 1, Password: make([]byte, 16)}}})
	for _, path := range []string{"", "/ids", "/ids/persistent", "/ids/ephemeral"} {
		apply(&pb.Command{Origin: &pb.Origin{Session: session.Value, AttachEpoch: session.Epoch},
			Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g" + path, Ephemeral: path == "/ids/ephemeral"}}})
	}
	for _, c := range writes {
		check("with shared sides", c.write, c.shared)
	}
	apply(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: state.GroupConfigs, Name: "g",
		Entries: []*pb.ConfigEntry{{Name: "legacy.sides", Value: "separate"}}}}})
	for _, c := range writes {
		check("with separate sides", c.write, c.separate)
	}
}
