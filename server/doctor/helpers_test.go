package doctor

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// newState returns a healthy cluster of two brokers, after it has applied more.
func newState(t *testing.T, more ...*pb.Command) *state.State {
	t.Helper()
	commands := []*pb.Command{{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}}}
	for b := int32(1); b <= 2; b++ {
		commands = append(commands, &pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
			DirectoryId: fmt.Sprint("d", b),
			Nonce:       "n",
			WantedId:    b,
			MinLevel:    1,
			MaxLevel:    state.MaxLevel,
			Build:       "v1",
			Zookeeper:   &pb.Endpoint{Host: "127.0.0.1", Port: 2181},
			Endpoints:   []*pb.Endpoint{{Listener: "PLAINTEXT", Host: fmt.Sprintf("kafka%d.example", b), Port: 9092}},
		}}})
	}
	commands = append(commands, &pb.Command{Term: 1, Body: &pb.Command_TermStarted{TermStarted: &pb.TermStarted{Broker: 1}}})
	commands = append(commands, more...)
	for _, c := range commands {
		c.Version = 1
	}
	entry, err := proto.Marshal(&pb.Entry{Commands: commands})
	if err != nil {
		t.Fatal(err)
	}
	s := state.New()
	s.Apply(1, 1, entry)
	return s
}

func topic(name string, replicas ...int32) *pb.Command {
	return &pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: name, TopicId: []byte((name + "0123456789abcdef")[:16]), Assignments: []*pb.Assignment{{Replicas: replicas}}}}}
}

// noFindings is the text that assertFound sees if the checks find nothing.
const noFindings = "(no findings)"

// assertFound runs the checks, and returns their findings as lines "severity where: what". These must contain
// each wanted text.
func assertFound(t *testing.T, name string, in Input, wanted ...string) string {
	t.Helper()
	var lines []string
	for _, f := range Check(in) {
		lines = append(lines, f.Severity+" "+f.Where+": "+f.What)
	}
	got := cmp.Or(strings.Join(lines, "\n"), noFindings)
	for _, want := range wanted {
		if !strings.Contains(got, want) {
			t.Errorf("%s: want %q in:\n%s", name, want, got)
		}
	}
	return got
}
