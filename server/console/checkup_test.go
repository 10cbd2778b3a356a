package console

import (
	"context"
	"fmt"
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/admin"
)

func TestCheckupProvesAWrite(t *testing.T) {
	n := newNode(t)
	assertPage(t, "committed", serve(t, n, nil)("/v1/checkup", ""), 200, `"metadataWrite":"committed"`, `"found":[]`)

	// The stall is detected only while the write is pending, so health must be collected after it.
	n = newNode(t)
	n.probe = func() error {
		n.reports[1] = Report{Broker: 2, Reasons: []admin.Reason{{Name: "disk", Detail: "/data is stalled"}}}
		return context.DeadlineExceeded
	}
	assertPage(t, "hung", serve(t, n, nil)("/v1/checkup", ""), 200, `"metadataWrite":"failed"`, `"bad","where":"Metadata"`, `"Broker 2","what":"disk: /data is stalled."`)
}

func TestCheckupShowsConfigurationWarnings(t *testing.T) {
	n := newNode(t)
	n.reports[1].Warnings = []string{"some.key=100% is not in force"}
	assertPage(t, "warning", serve(t, n, nil)("/v1/checkup", ""), 200, `"care","where":"Broker 2","what":"configuration: some.key=100% is not in force."`)
}

func TestCheckupShowsFailingCompactions(t *testing.T) {
	n := newNode(t)
	n.reports[1].Uncleanable = []string{"Compaction of t-0 keeps failing."}
	assertPage(t, "warning", serve(t, n, nil)("/v1/checkup", ""), 200, `"care","where":"Broker 2","what":"Compaction of t-0 keeps failing."`)
}

func TestCheckupOfRacksAndListeners(t *testing.T) {
	broker := func(b int32, rack, listener string) *pb.Command {
		return &pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: fmt.Sprint("d", b), Nonce: "m", WantedId: b, Build: "v1", MinLevel: 1, MaxLevel: 1,
			Rack: rack, Zookeeper: &pb.Endpoint{Host: "127.0.0.1", Port: 2181}, Endpoints: []*pb.Endpoint{{Listener: listener, Host: fmt.Sprint("kafka", b), Port: 9092}}}}}
	}
	east1, east2 := broker(1, "east", "PLAINTEXT"), broker(2, "east", "PLAINTEXT")
	for want, commands := range map[string][]*pb.Command{
		`"found":[]`: {east1, east2, topic("near", 1, 2)},
		"1 partition with all replicas in one rack, unavailable if that rack fails: near-0 (east).": {
			east1, east2, broker(3, "west", "PLAINTEXT"), topic("near", 1, 2), topic("spread", 1, 3), topic("single", 1)},
		`"care","where":"Listeners"`: {broker(2, "", "SSL")},
		`"note","where":"Listeners"`: {broker(1, "", "SSL"), broker(2, "", "SSL")},
	} {
		assertPage(t, want, serve(t, newNode(t, commands...), nil)("/v1/checkup", ""), 200, want)
	}
}
