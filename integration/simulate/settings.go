package main

import (
	"maps"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// The broker settings that change what a cluster promises.
const (
	sessionTimeoutKey   = "broker.session.timeout.ms"
	heartbeatTimeoutKey = "cluster.heartbeat.timeout.ms"
	lagTimeKey          = "replica.lag.time.max.ms"
	strictMinISRKey     = "strict.min.isr.enable"
	uncleanKey          = "unclean.leader.election.enable"
)

// baseTimeouts are those of a history that sets none, and the simulator's limits assume them. They are the defaults,
// except that the session timeout is the shortest, so that short faults cause failovers.
var baseTimeouts = map[string]time.Duration{sessionTimeoutKey: 2 * time.Second, heartbeatTimeoutKey: 800 * time.Millisecond, lagTimeKey: 10 * time.Second}

// migratedReleases have different defaults.
var migratedReleases = []string{"0.8.2.2", "1.1.1", "3.9.1"}

// keptDefaults returns the settings that a migration from c.Adopted gives the nodes.
func (c config) keptDefaults() map[string]string {
	release, err := kafkameta.ParseRelease(c.Adopted)
	if !c.isMigrated() || err != nil { // adapt rejects an invalid release
		return map[string]string{}
	}
	return release.Defaults()
}

// setting returns the value that the history gives a key, or "".
func (c config) setting(key string) string {
	value, set := c.Settings[key]
	if !set && c.isMigrated() {
		return c.keptDefaults()[key]
	}
	return value
}

// properties returns the configuration of every node.
func (h history) properties() map[string]string {
	c := h.Config
	all := c.keptDefaults()
	maps.Copy(all, map[string]string{
		sessionTimeoutKey:     strconv.FormatInt(c.timeout(sessionTimeoutKey).Milliseconds(), 10),
		"min.insync.replicas": strconv.Itoa(c.Shapes[0].MinISR),
		// Roll segments, compact and take snapshots often enough to coincide with faults.
		"log.roll.ms": "60000", "metadata.log.max.record.bytes.between.snapshots": "65536",
		// Repeated faults must not keep a node demoted for longer than a recovery may take.
		"slow.broker.probation.max.ms": "40000",
	})
	// The workloads delete topics and tolerate no loss. The probed topics have their own setting.
	delete(all, "delete.topic.enable")
	delete(all, uncleanKey)
	if c.Plaintext {
		all["barnabas.cluster.secret"] = ""
	}
	maps.Copy(all, c.Settings)
	return all
}

func (c config) timeout(key string) time.Duration {
	if ms, err := strconv.Atoi(c.setting(key)); err == nil { // the nodes reject any other value
		return time.Duration(ms) * time.Millisecond
	}
	return baseTimeouts[key]
}

// slack is how much longer a failover may take than with baseTimeouts. A voter notices a silent
// Raft leader within three heartbeat timeouts, and the successor then waits for the session timeout.
func (c config) slack() time.Duration {
	raised := func(key string) time.Duration { return max(0, c.timeout(key)-baseTimeouts[key]) }
	return 3*raised(heartbeatTimeoutKey) + raised(sessionTimeoutKey) + raised(lagTimeKey)
}

func (c config) keepsEligibleReplicas() bool { return c.setting(strictMinISRKey) != "false" }

// drawMigration makes the cluster a migrated one (docs/reference/migration-defaults.md).
func (d *drawer) drawMigration() {
	c := &d.Config
	c.Adopted = pick(d, migratedReleases...)
	c.Level = 0 // a migration founds the cluster at the highest
	c.Unclean = c.setting(uncleanKey) == "true"
	c.Imported = d.oneIn(3)
}

// drawSettings draws a migrated cluster, or else some of its settings and the timeouts of a cluster
// whose machines pause (docs/guide/production.md).
func (d *drawer) drawSettings() {
	if d.Seed > fixedSeeds && d.oneIn(2) {
		d.drawMigration()
		return
	}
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
	} else if d.Seed > fixedSeeds && d.oneIn(2) {
		settings[sessionTimeoutKey] = "6000" // the default
	}
	if len(settings) > 0 {
		d.Config.Settings = settings
	}
}
