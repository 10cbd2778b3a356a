package clientports

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// viewWithListeners returns metadata with one broker for each security protocol.
func viewWithListeners(t *testing.T, protocols ...string) *state.View {
	t.Helper()
	entry := &pb.Entry{Commands: []*pb.Command{
		{Version: 1, Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}},
	}}
	for i, protocol := range protocols {
		entry.Commands = append(entry.Commands, &pb.Command{Version: 1, Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
			DirectoryId: fmt.Sprint("d", i), Nonce: "n", WantedId: int32(i), MinLevel: 1, MaxLevel: state.MaxLevel,
			Endpoints: []*pb.Endpoint{{Listener: "CLIENTS", Protocol: protocol, Host: "h", Port: 9092 + int32(i)}},
		}}})
	}
	data, err := proto.Marshal(entry)
	if err != nil {
		t.Fatal(err)
	}
	s := state.New()
	s.Apply(1, 1, data)
	return s.View()
}

func TestKafkaAuthenticates(t *testing.T) {
	sasl, plain := config.Listener{SASL: &config.SASL{}}, config.Listener{}
	controller := config.Config{ControllerOnly: true, Listeners: []config.Listener{plain}}
	for _, c := range []struct {
		name    string
		cfg     config.Config
		brokers []string
		want    bool
	}{
		{"a secured broker", config.Config{Listeners: []config.Listener{sasl}}, nil, true},
		{"a broker with a plaintext listener", config.Config{Listeners: []config.Listener{sasl, plain}}, []string{"SASL_SSL"}, false},
		{"a controller of secured brokers", controller, []string{"SASL_PLAINTEXT", "SASL_SSL", "SSL"}, true},
		{"a controller with one plaintext broker", controller, []string{"SASL_SSL", "PLAINTEXT"}, false},
		{"a controller of brokers that need no certificate", config.Config{ControllerOnly: true, BrokersAdmitAnonymous: true}, []string{"SSL"}, false},
		{"a controller without brokers", controller, nil, false},
	} {
		if got := KafkaAuthenticates(&c.cfg, viewWithListeners(t, c.brokers...)); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}

func TestSetACLInForce(t *testing.T) {
	turnedOff := []config.Setting{{Name: "zookeeper.set.acl", Value: "false", Given: true}}
	for _, c := range []struct {
		name    string
		cfg     config.Config
		brokers string
		want    bool
	}{
		{"turned on", config.Config{ZooKeeperSetACL: true}, "PLAINTEXT", true},
		{"a controller of secured brokers", config.Config{ControllerOnly: true}, "SASL_SSL", true},
		{"a controller of open brokers", config.Config{ControllerOnly: true}, "PLAINTEXT", false},
		{"turned off on a controller", config.Config{ControllerOnly: true, Settings: turnedOff}, "SASL_SSL", false},
	} {
		if got := SetACLInForce(&c.cfg, viewWithListeners(t, c.brokers)); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}
