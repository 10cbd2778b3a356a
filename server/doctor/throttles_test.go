package doctor

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestCheckupOfThrottles(t *testing.T) {
	set := func(typ, name, key, value string) *pb.Command {
		return &pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: typ, Name: name, ZnodeVersion: -1,
			Entries: []*pb.ConfigEntry{{Name: key, Value: value}}}}}
	}
	list := func(side, value string) *pb.Command {
		return set("topics", "t", side+".replication.throttled.replicas", value)
	}
	rate := func(side, broker string) *pb.Command {
		return set("brokers", broker, side+".replication.throttled.rate", "1")
	}
	const none, warning, note = noFindings, "care Throttles:", "note Throttles:"
	for name, c := range map[string]struct {
		want     string
		commands []*pb.Command
	}{
		"left on a leader":      {warning, []*pb.Command{list("leader", "0:1"), rate("leader", "1")}},
		"left on a follower":    {warning, []*pb.Command{list("follower", "0:2"), rate("follower", "2")}},
		"a cluster-wide rate":   {warning, []*pb.Command{list("leader", "0:1"), rate("leader", state.AllBrokers)}},
		"a list without a rate": {none, []*pb.Command{list("leader", "0:1")}},
		"a rate without a list": {note, []*pb.Command{rate("leader", "1")}},
		"a permanent throttle":  {none, []*pb.Command{list("leader", "*"), rate("leader", state.AllBrokers)}},
	} {
		s := newState(t, append([]*pb.Command{topic("t", 1, 2)}, c.commands...)...)
		assertFound(t, name, Input{View: s.View(), Begun: time.Now()}, c.want)

		// A command that has just changed a setting is between two batches of moves.
		latest := c.commands[0]
		entry, err := proto.Marshal(&pb.Entry{WallMs: time.Now().UnixMilli(), Commands: []*pb.Command{latest}})
		if err != nil {
			t.Fatal(err)
		}
		s.Apply(2, 1, entry)
		row, _ := s.View().Config(latest.GetSetConfig().Type, latest.GetSetConfig().Name)
		for age, want := range map[time.Duration]bool{0: false, throttleGrace: c.want != none} {
			a := &advice{view: s.View(), begun: time.UnixMilli(row.Stat.Mtime).Add(age)}
			a.throttles()
			if found := len(a.all) > 0; found != want {
				t.Errorf("%s, %v after a change: %v", name, age, a.all)
			}
		}
	}
}
