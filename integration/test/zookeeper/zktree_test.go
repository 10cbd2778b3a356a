//go:build release

// CI leaves out tests that run broker processes in real time.

package zookeeper

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// The tests in zktree_*.go compare the ZooKeeper tree and the four-letter words of barnabas, field by field, with those of Apache Kafka 1.1.1 and the ZooKeeper 3.4.10
// that it ships with.
//
// TestTreeMatchesKafka compares barnabas with the recordings in testdata. TestRecordingsMatchKafka, built with the tag compat, compares the recordings with a
// live Kafka, and rewrites them with BARNABAS_UPDATE=1.
//
// TestWritesHaveKafkasEffectOrFail and TestRecordedWritesMatchKafka do the same for the outcome of every kind of write under /admin, /config and /brokers, with
// Kafka 1.1.1 and 3.9.1. The tests in zktree_reads_test.go check that a read sees what another node has acknowledged.

// deliberate matches the differences that docs/dev/design/znodes.md explains. A difference reads "name: Kafka's value => ours", with "-" for what is absent.
var deliberate = []string{
	// Broker registrations that Kafka 0.9 can parse.
	`/brokers/ids/1 .version: 4 => 2`,
	`/brokers/ids/1 .endpoints: \["EXTERNAL.* => \["PLAINTEXT://127.0.0.1:PORT0"\]`,
	`/brokers/ids/1 .endpoints: \["PLAINTEXT://127.0.0.1:PORT0","SASL.* => \["SSL://127.0.0.1:PORT0","SASL_PLAINTEXT://127.0.0.1:PORT1"\]`,
	`/brokers/ids/1 .listener_security_protocol_map: {"EXTERNAL.* => {"PLAINTEXT":"PLAINTEXT"}`,
	`/brokers/ids/1 .listener_security_protocol_map: {"PLAINTEXT":"SSL".* => {"SASL_PLAINTEXT":"SASL_PLAINTEXT","SSL":"SSL"}`,
	// Brokers do not send each other messages through znodes.
	`/config/changes/config_change_0+ .* => -`,
	`/(admin/delete_topics|config/changes) stat: .* => version=0 cversion=0` + persistent,
	// Kafka 2.8 added this directory.
	`/config/ips (data|stat): - => .*`,
	`/config stat: .* => version=0 cversion=6` + persistent,
	// These exist from the start, and a chroot is another name of the root.
	`/controller_epoch stat: .* => version=1 cversion=0` + persistent,
	`/(zookeeper)? stat: .* => version=0 cversion=\d+` + persistent,
	`/ data: null => ""`,
	`/zookeeper(/config|/quota)? (data|stat): - => .*`,
	// The formats of ZooKeeper 3.9. Its followers, too, list sessions without their expiry.
	`(mntr zk_version|(srvr|stat) Zookeeper version): .* => N.N.N-barnabas, built on \*`,
	`mntr zk_avg_latency: N => N\.N|(srvr|stat) Latency min/avg/max: N/N/N => N/N\.N/N`,
	`(mntr zk_global_sessions|envi os.memory.(free|total)|dump "Global Sessions\(N\):"|dump 0xN): - => .*`,
	`dump "(Session Sets \(N\):|N expire at \*|\\t0xN)": present => -`,
	// System properties of a JVM.
	`envi (java\..*|user\..*|os.version): present => -`,
}

const persistent = ` aversion=0 ephemeral=false acl=\[{31 world anyone}\]`

func TestTreeMatchesKafka(t *testing.T) {
	matched, compared := map[int]bool{}, 0
	for _, c := range configurations {
		t.Run(c.name, func(t *testing.T) {
			recorded, err := os.ReadFile(c.recording())
			must(t, err)
			node := harness.Prepare(t, harness.Options{Properties: map[string]string{"4lw.commands.whitelist": "*"}}).Nodes[0]
			d := c.at(t, node.ZooKeeper)
			node.Configure(d.serverProperties(t))
			node.Start()
			for _, line := range differences(parseFacts(string(recorded)), d.run(t)) {
				i := slices.IndexFunc(deliberate, func(pattern string) bool { return regexp.MustCompile("^(?:" + pattern + ")$").MatchString(line) })
				matched[i] = true
				if i < 0 {
					t.Error(line)
				}
			}
			compared++
		})
	}
	for i, pattern := range deliberate {
		if compared == len(configurations) && !matched[i] {
			t.Errorf("no longer a difference: %s", pattern)
		}
	}
}
