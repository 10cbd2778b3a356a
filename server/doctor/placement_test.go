package doctor

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestCheckupOfRacksAndListeners(t *testing.T) {
	broker := func(b int32, rack, listener string) *pb.Command {
		return &pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: fmt.Sprint("d", b), Nonce: "m", WantedId: b, Build: "v1", MinLevel: 1, MaxLevel: state.MaxLevel,
			Rack: rack, Zookeeper: &pb.Endpoint{Host: "127.0.0.1", Port: 2181}, Endpoints: []*pb.Endpoint{{Listener: listener, Host: fmt.Sprint("kafka", b), Port: 9092}}}}}
	}
	east1, east2 := broker(1, "east", "PLAINTEXT"), broker(2, "east", "PLAINTEXT")
	for want, commands := range map[string][]*pb.Command{
		noFindings: {east1, east2, topic("near", 1, 2)},
		"1 partition with all replicas in one rack, unavailable if that rack fails: near-0 (east).": {
			east1, east2, broker(3, "west", "PLAINTEXT"), topic("near", 1, 2), topic("spread", 1, 3), topic("single", 1)},
		"care Listeners:": {broker(2, "", "SSL")},
		"note Listeners:": {broker(1, "", "SSL"), broker(2, "", "SSL")},
	} {
		assertFound(t, want, Input{View: newState(t, commands...).View()}, want)
	}
}
