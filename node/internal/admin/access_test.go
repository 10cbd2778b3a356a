package admin

import (
	"testing"

	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/internal/tlsfiles"
	"github.com/barnabas-mq/barnabas/node/config"
)

// Where clients have to show who they are, in whichever way, the admin port wants to know it as well.
func TestAdminPortFollowsTheListeners(t *testing.T) {
	for _, c := range []struct {
		name     string
		listener config.Listener
		closed   bool
	}{
		{"plain", config.Listener{}, false},
		{"TLS", config.Listener{TLS: &tlsfiles.Config{}}, false},
		{"TLS that takes certificates", config.Listener{TLS: &tlsfiles.Config{ClientAuth: "requested"}}, false},
		{"TLS that wants certificates", config.Listener{TLS: &tlsfiles.Config{ClientAuth: "required"}}, true},
		{"logins", config.Listener{SASL: &config.SASL{}}, true},
	} {
		cfg := config.Config{Listeners: []config.Listener{{}, c.listener}}
		if closed := Access(cfg, nil, nil) != nil; closed != c.closed {
			t.Errorf("%s: closed %v", c.name, closed)
		}
	}
}

// Where nobody can show who he is, the web console changes things only if the port is for this machine, or the configuration says so.
func TestWhetherTheConsoleChangesThings(t *testing.T) {
	for _, c := range []struct {
		listen string
		said   *bool
		access *console.Access
		want   bool
	}{
		{"127.0.0.1:8080", nil, nil, true}, {"[::1]:8080", nil, nil, true}, {"localhost:8080", nil, nil, true},
		{":8080", nil, nil, false}, {"0.0.0.0:8080", nil, nil, false}, {"10.1.2.3:8080", nil, nil, false}, {"kafka1:8080", nil, nil, false},
		{":8080", nil, &console.Access{}, true}, {":8080", new(true), nil, true}, {"127.0.0.1:8080", new(false), &console.Access{}, false},
	} {
		cfg := config.Config{AdminListen: c.listen, ConsoleChanges: c.said}
		if got := changesByConsole(cfg, c.access); got != c.want {
			t.Errorf("%s, logins %v, said %v: %v", c.listen, c.access != nil, c.said, got)
		}
	}
}
