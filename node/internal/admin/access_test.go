package admin

import (
	"testing"

	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/internal/tlsfiles"
	"github.com/barnabas-mq/barnabas/node/config"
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
		access     *console.Access
		want       bool
	}{
		{"127.0.0.1:8080", nil, nil, true}, {"[::1]:8080", nil, nil, true}, {"localhost:8080", nil, nil, true},
		{":8080", nil, nil, false}, {"0.0.0.0:8080", nil, nil, false}, {"10.1.2.3:8080", nil, nil, false}, {"kafka1:8080", nil, nil, false},
		{":8080", nil, &console.Access{}, true}, {":8080", new(true), nil, true}, {"127.0.0.1:8080", new(false), &console.Access{}, false},
	} {
		cfg := config.Config{AdminListen: c.listen, ConsoleChanges: c.configured}
		if got := consoleAllowsChanges(cfg, c.access); got != c.want {
			t.Errorf("%s, access control %v, configured %v: %v", c.listen, c.access != nil, c.configured, got)
		}
	}
}
