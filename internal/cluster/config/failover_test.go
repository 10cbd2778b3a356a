package config

import (
	"testing"
	"time"
)

// A longer heartbeat timeout would disconnect ZooKeeper clients whenever the controller pauses.
func TestHeartbeatTimeoutIsIndependentOfTheSessionTimeout(t *testing.T) {
	const sessionKey = "broker.session.timeout.ms"
	for _, tc := range []struct {
		given, inherited map[string]string
		want             time.Duration
	}{
		{given: map[string]string{sessionKey: "18000"}, want: 800 * time.Millisecond},
		{inherited: map[string]string{sessionKey: "6000"}, want: 800 * time.Millisecond},
		{given: map[string]string{"cluster.heartbeat.timeout.ms": "3000"}, inherited: map[string]string{sessionKey: "6000"}, want: 3 * time.Second},
	} {
		c, err := Parse(tc.given, "host")
		if err == nil {
			c, err = c.WithDefaults(tc.inherited)
		}
		if err != nil {
			t.Fatal(err)
		}
		if c.Failover.HeartbeatTimeout != tc.want {
			t.Errorf("%+v: %+v", tc, c.Failover)
		}
	}
}
