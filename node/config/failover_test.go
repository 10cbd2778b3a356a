package config

import (
	"slices"
	"strconv"
	"testing"
	"time"
)

func TestHeartbeatTimeoutFollowsTheSessionTimeout(t *testing.T) {
	const sessionKey = "broker.session.timeout.ms"
	for _, tc := range []struct {
		given, inherited map[string]string
		heartbeat, retry int64
	}{
		{heartbeat: 800},
		{given: map[string]string{sessionKey: "2000"}, heartbeat: 800},
		{given: map[string]string{sessionKey: "6000"}, heartbeat: 4000, retry: 800},
		{given: map[string]string{sessionKey: "18000"}, heartbeat: 4000, retry: 800},
		{given: map[string]string{sessionKey: "4000"}, heartbeat: 2400, retry: 800},
		{given: map[string]string{sessionKey: "6000", heartbeatTimeoutKey: "800"}, heartbeat: 800},
		{given: map[string]string{heartbeatTimeoutKey: "3000"}, heartbeat: 3000},
		{inherited: map[string]string{sessionKey: "6000"}, heartbeat: 4000, retry: 800},
		{given: map[string]string{heartbeatTimeoutKey: "500"}, inherited: map[string]string{sessionKey: "6000"}, heartbeat: 500},
	} {
		c, err := Parse(tc.given, "host")
		if err == nil {
			c, err = c.WithDefaults(tc.inherited)
		}
		if err != nil {
			t.Fatal(err)
		}
		if f := c.Failover; f.HeartbeatTimeout != time.Duration(tc.heartbeat)*time.Millisecond || f.RetryTimeout.Milliseconds() != tc.retry {
			t.Errorf("%+v: %+v", tc, f)
		}
		s := c.Settings[slices.IndexFunc(c.Settings, func(s Setting) bool { return s.Name == heartbeatTimeoutKey })]
		wantDefault := s.Value // DescribeConfigs reports it as the value
		if s.Given {
			wantDefault = "800"
		}
		if s.Value != strconv.FormatInt(tc.heartbeat, 10) || s.Default != wantDefault {
			t.Errorf("%+v: %+v", tc, s)
		}
	}
}
