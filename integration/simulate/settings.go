package main

import (
	"strconv"
	"time"
)

// The broker settings that change what a cluster promises.
const (
	sessionTimeoutKey   = "broker.session.timeout.ms"
	heartbeatTimeoutKey = "cluster.heartbeat.timeout.ms"
	lagTimeKey          = "replica.lag.time.max.ms"
	strictMinISRKey     = "strict.min.isr.enable"
)

var defaultTimeouts = map[string]time.Duration{sessionTimeoutKey: 2 * time.Second, heartbeatTimeoutKey: 800 * time.Millisecond, lagTimeKey: 10 * time.Second}

func (c config) timeout(key string) time.Duration {
	if ms, err := strconv.Atoi(c.Settings[key]); err == nil { // the nodes reject any other value
		return time.Duration(ms) * time.Millisecond
	}
	return defaultTimeouts[key]
}

// slack is how much longer a failover may take than with the default timeouts. A voter notices a silent
// Raft leader within three heartbeat timeouts, and the successor then waits for the session timeout.
func (c config) slack() time.Duration {
	raised := func(key string) time.Duration { return max(0, c.timeout(key)-defaultTimeouts[key]) }
	return 3*raised(heartbeatTimeoutKey) + raised(sessionTimeoutKey) + raised(lagTimeKey)
}

func (c config) keepsEligibleReplicas() bool { return c.Settings[strictMinISRKey] != "false" }

// drawSettings draws the defaults of an adopted cluster (docs/reference/migration-defaults.md), and the
// timeouts of one whose machines pause (docs/guide/production.md).
func (d *drawer) drawSettings() {
	settings := map[string]string{}
	if d.Config.Level == 0 && d.oneIn(3) {
		settings[strictMinISRKey] = "false"
		switch pick(d, "0.10", "1.1", "2.8") {
		case "0.10":
			d.Config.Unclean = true
		case "2.8":
			settings[lagTimeKey] = "30000"
		}
	}
	if d.oneIn(4) {
		settings[sessionTimeoutKey], settings[heartbeatTimeoutKey] = "9000", pick(d, "3000", "6000")
	}
	if len(settings) > 0 {
		d.Config.Settings = settings
	}
}
