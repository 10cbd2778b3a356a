package state

import (
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const testIdleMs = 5000

// later applies commands after both clocks have advanced by more than testIdleMs, and returns the
// code of the last.
func (f *fixture) later(cmds ...*pb.Command) pb.Code {
	for _, c := range cmds {
		c.Version = CommandVersion
	}
	data, err := proto.Marshal(&pb.Entry{ClockStepMs: 2 * testIdleMs, WallMs: f.s.View().WallMs() + 2*testIdleMs, Commands: cmds})
	if err != nil {
		f.t.Fatal(err)
	}
	f.index++
	settled := f.s.Apply(f.index, f.term, data).Settled
	f.s = roundTrip(f.t, f.s)
	return settled[len(cmds)-1].Result.Code
}

func TestCleanupKeepsWhatWasJustUsed(t *testing.T) {
	group := func(name string) *pb.Command {
		return &pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: name, IdleMs: testIdleMs}}}
	}
	znode := func(path string) *pb.Command {
		c := del(path, -1)
		c.GetDeleteZnode().IdleMs = testIdleMs
		return c
	}
	for name, commands := range map[string][]*pb.Command{
		"commit":                {commit("g", "t", 0, 2), group("g")},
		"position in a znode":   {set("/consumers/g/own/position", "2", -1), group("g")},
		"new znode":             {create("/consumers/g/other", ""), group("g")},
		"deleted znode":         {del("/consumers/g/own/position", -1), group("g")},
		"data of the directory": {set("/consumers/g", "x", -1), group("g")},
		"share offset reset":    {resetShare(), group("s")},
		"written znode":         {set("/app/queue/item", "x", -1), znode("/app/queue/item")},
		"emptied queue":         {del("/app/queue/item", -1), znode("/app/queue")},
	} {
		t.Run(name, func(t *testing.T) {
			f := consumedTopic(t, newestLevel)
			for _, path := range []string{"/consumers/g/own", "/consumers/g/own/position", "/app", "/app/queue", "/app/queue/item"} {
				f.ok(create(path, ""))
			}
			if code := f.later(commands...); code != pb.Code_STALE {
				t.Errorf("right after the use: %v", code)
			}
			if code := f.later(commands[1]); code != pb.Code_OK {
				t.Errorf("after the idle time: %v", code)
			}
		})
	}

	f := consumedTopic(t, newestLevel)
	protected := create("/consumers/g/own", "")
	protected.GetCreateZnode().Acl = []*pb.Acl{{Perms: 31, Scheme: "ip", Id: "10.0.0.1"}}
	for _, c := range []*pb.Command{protected, create("/consumers/g/own/position", ""), create("/app", ""), create("/app/run", "")} {
		f.ok(c)
	}
	if code := f.later(group("g")); code != pb.Code_STALE {
		t.Errorf("a group with protected znodes: %v", code)
	}
	if code := f.later(znode("/app/run"), znode("/app")); code != pb.Code_OK {
		t.Errorf("a directory that the cleanup itself emptied: %v", code)
	}
}

func resetShare() *pb.Command {
	return &pb.Command{Body: &pb.Command_SetShareOffsets{SetShareOffsets: &pb.SetShareOffsets{Group: "s", Offsets: []*pb.ShareOffset{{Topic: "t", Offset: 1}}}}}
}
