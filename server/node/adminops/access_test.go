package adminops

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/admin"
)

// The admin port requires authentication if any Kafka listener does.
func TestAdminPortFollowsTheListeners(t *testing.T) {
	for _, c := range []struct {
		name     string
		listener config.Listener
		closed   bool
	}{
		{"plain", config.Listener{}, false},
		{"TLS", config.Listener{TLS: &tlsfiles.Config{}}, false},
		{"optional client certificates", config.Listener{TLS: &tlsfiles.Config{ClientAuth: "requested"}}, false},
		{"required client certificates", config.Listener{TLS: &tlsfiles.Config{ClientAuth: "required"}}, true},
		{"SASL", config.Listener{SASL: &config.SASL{}}, true},
	} {
		cfg := config.Config{Listeners: []config.Listener{{}, c.listener}}
		if closed := Access(cfg, nil, nil) != nil; closed != c.closed {
			t.Errorf("%s: requires authentication: %v", c.name, closed)
		}
	}
}

// Without access control, the console allows changes only on loopback or if configured to.
func TestConsoleChangesDefault(t *testing.T) {
	for _, c := range []struct {
		listen     string
		configured *bool
		access     *admin.Access
		want       bool
	}{
		{"127.0.0.1:8080", nil, nil, true}, {"[::1]:8080", nil, nil, true}, {"localhost:8080", nil, nil, true},
		{":8080", nil, nil, false}, {"0.0.0.0:8080", nil, nil, false}, {"10.1.2.3:8080", nil, nil, false}, {"kafka1:8080", nil, nil, false},
		{":8080", nil, &admin.Access{}, true}, {":8080", new(true), nil, true}, {"127.0.0.1:8080", new(false), &admin.Access{}, false},
	} {
		cfg := config.Config{AdminListen: c.listen, ConsoleChanges: c.configured}
		if got := consoleAllowsChanges(cfg, c.access); got != c.want {
			t.Errorf("%s, access control %v, configured %v: %v", c.listen, c.access != nil, c.configured, got)
		}
	}
}

func TestConsoleAudience(t *testing.T) {
	const (
		scram      = "sasl.enabled.mechanisms=SCRAM-SHA-512 listeners=SASL_PLAINTEXT://:9092"
		controller = "process.roles=controller"
	)
	securedBrokers := state.New()
	entry, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{
		{Version: 1, Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}},
		{Version: 1, Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
			DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel,
			Endpoints: []*pb.Endpoint{{Listener: "SASL_SSL", Host: "h", Port: 9092}}}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	securedBrokers.Apply(1, 1, entry)
	for _, c := range []struct {
		settings string
		want     admin.Audience
	}{
		{"", admin.ThisHost},
		{"admin.listener=:8081 barnabas.console.hosts=kafka.example", admin.ThisHost},
		{"barnabas.console.anonymous=true", admin.AnyHost},
		{"barnabas.console.anonymous=false", admin.ThisHost},
		{scram, admin.LocalPrograms},
		{scram + " barnabas.console.anonymous=true", admin.AnyHost},
		{scram + ",PLAINTEXT://127.0.0.1:9093", admin.LocalPrograms},
		{scram + ",PLAINTEXT://:9093", admin.ThisHost},
		{controller, admin.LocalPrograms},
	} {
		values := map[string]string{}
		for setting := range strings.FieldsSeq(c.settings) {
			key, value, _ := strings.Cut(setting, "=")
			values[key] = value
		}
		cfg, err := config.Parse(values, "host")
		if err != nil {
			t.Fatal(err)
		}
		if got := consoleAudience(&cfg, securedBrokers.View()); got != c.want {
			t.Errorf("%s: audience %d, want %d", c.settings, got, c.want)
		}
	}
}
