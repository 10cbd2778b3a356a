package zkmeta

import (
	"github.com/barnabas-mq/barnabas/internal/kafkarelease"
	"github.com/barnabas-mq/barnabas/internal/setting"
)

// DetectRelease returns the oldest release that fits the znodes and a broker's properties.
func (c *Cluster) DetectRelease(properties map[string]string) (r kafkarelease.Release, evidence string) {
	r, evidence = c.OldestRelease, c.Evidence
	for _, key := range []string{"inter.broker.protocol.version", setting.MessageFormatVersion.Broker} {
		if given, err := kafkarelease.ParseRelease(properties[key]); err == nil && r.Before(given) {
			r, evidence = given, key+" is "+properties[key]
		}
	}
	return r, evidence
}

func (c *Cluster) atLeast(r kafkarelease.Release, evidence string) {
	if c.OldestRelease.Before(r) {
		c.OldestRelease, c.Evidence = r, evidence
	}
}

// detectRelease looks for the znodes that brokers create when they start.
func (p *parser) detectRelease() {
	for path, since := range map[string]kafkarelease.Release{"/isr_change_notification": "0.9.0.1", "/cluster/id": "0.10.1", ProducerIDsPath: "0.11.0",
		"/log_dir_event_notification": "1.0", "/kafka-acl-extended": "2.0", "/feature": "2.7", "/config/ips": "2.8"} {
		if p.exists(path) {
			p.atLeast(since, path+" exists")
		}
	}
	if p.exists("/log_dir_event_notification") && p.exists("/config/brokers") {
		p.atLeast("1.1", "/log_dir_event_notification and /config/brokers exist")
	}
	var feature struct{ Version int }
	if p.decode("/feature", &feature) && feature.Version >= 2 {
		p.atLeast("3.3", "/feature has version 2")
	}
}
