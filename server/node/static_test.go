package node

import (
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting/settingtest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Defaults must not count as set, or Kafka's tools would list them as overrides of every topic.
func TestStaticShowsWhatWasSet(t *testing.T) {
	for want, given := range map[string]map[string]string{
		"":          {},
		"536870912": {"log.segment.bytes": "536870912"},
	} {
		c, err := config.Parse(given, "localhost")
		if err != nil {
			t.Fatal(err)
		}
		got := staticSettings(c)
		if got["log.segment.bytes"] != want || got["log.retention.bytes"] != "" {
			t.Errorf("%v: %v", given, got)
		}
	}
}

// Every topic default in the broker's configuration is reported.
func TestStaticShowsEachDefaultOfTopics(t *testing.T) {
	given := map[string]string{"log.cleanup.policy": "compact,delete", "log.cleaner.delete.retention.ms": "1001", "log.index.interval.bytes": "1002",
		"log.cleaner.max.compaction.lag.ms": "1003", "message.max.bytes": "1004", "log.message.timestamp.after.max.ms": "1005",
		"log.message.timestamp.before.max.ms": "1006", "log.message.timestamp.type": "LogAppendTime", "log.cleaner.min.cleanable.ratio": "0.7",
		"log.cleaner.min.compaction.lag.ms": "1", "log.retention.bytes": "1008", "log.retention.ms": "1009", "log.segment.bytes": "1010",
		"log.roll.jitter.ms": "1011", "log.roll.ms": "1012", "log.segment.delete.delay.ms": "1013", "unclean.leader.election.enable": "true"}
	c, err := config.Parse(given, "localhost")
	if err != nil {
		t.Fatal(err)
	}
	got := staticSettings(c)
	for key, want := range given {
		if got[key] != want {
			t.Errorf("%s is %q, and shown as %q", key, want, got[key])
		}
	}
}

func TestStaticShowsListenersAndExplicitDefaultsButNoSecrets(t *testing.T) {
	c, err := config.Parse(map[string]string{"port": "9000", "advertised.host.name": "kafka1", "message.max.bytes": "1048588", "compression.type": "lz4",
		"delegation.token.secret.key": "a long enough secret for tokens"}, "localhost")
	if err != nil {
		t.Fatal(err)
	}
	got := staticSettings(c)
	for key, want := range map[string]string{"listeners": "PLAINTEXT://:9000", "advertised.listeners": "PLAINTEXT://kafka1:9000",
		"message.max.bytes": "1048588", "compression.type": "lz4", "delegation.token.secret.key": ""} {
		if got[key] != want {
			t.Errorf("%s is %q, want %q", key, got[key], want)
		}
	}
}

// The broker describes staticSettings(c). Partitions act on topicDefaults(c), and other components on
// fields of c. All must have the value in the file.
func TestFileValuesAreDescribedAndInForce(t *testing.T) {
	// These keep the extremes of other keys valid.
	companions := map[string]string{"max.connections.per.ip.overrides": "127.0.0.1:9"}
	for _, protocol := range []string{"consumer", "share", "streams"} {
		companions["group."+protocol+".heartbeat.interval.ms"] = "1"
		companions["group."+protocol+".session.timeout.ms"] = "2147483647"
	}
	for key, def := range setting.InFile() {
		for _, value := range settingtest.FileExtremes(def) {
			switch { // a heartbeat interval must be below the session timeout
			case strings.HasSuffix(key, ".heartbeat.interval.ms") && value != "1":
				value = "2147483646"
			case strings.HasSuffix(key, ".session.timeout.ms") && value == "1":
				value = "2"
			}
			given := map[string]string{key: value}
			for k, v := range companions {
				if k != key {
					given[k] = v
				}
			}
			c, err := config.Parse(given, "localhost")
			if err != nil {
				t.Errorf("%s=%s: %v", key, value, err)
				continue
			}
			described := setting.Sources{File: staticSettings(c)}.Text(def)
			inForce, ok := topicDefaults(c)[key]
			if !ok {
				inForce = fieldOf(t, c, def, value)
			}
			if described != value || inForce != value {
				t.Errorf("%s=%s is described as %s, and %s is in force", key, value, described, inForce)
			}
		}
	}
}

// fieldOf returns the field that holds a group or broker setting. given stands in for a duration
// that is saturated at 292 years.
func fieldOf(t *testing.T, c config.Config, def *setting.Definition, given string) string {
	g := c.Groups
	switch field := map[*setting.Definition]any{
		setting.ConsumerHeartbeatIntervalMs: g.ConsumerHeartbeat, setting.ConsumerSessionTimeoutMs: g.ConsumerSession,
		setting.ShareHeartbeatIntervalMs: g.ShareHeartbeat, setting.ShareSessionTimeoutMs: g.ShareSession, setting.ShareRecordLockDurationMs: g.ShareLock,
		setting.ShareDeliveryCountLimit: g.ShareDeliveries, setting.SharePartitionMaxRecordLocks: g.ShareLocks,
		setting.StreamsHeartbeatIntervalMs: g.StreamsHeartbeat, setting.StreamsSessionTimeoutMs: g.StreamsSession,
		setting.StreamsInitialRebalanceDelayMs: g.StreamsDelay, setting.StreamsNumStandbyReplicas: g.StreamsStandbys,
		setting.LogCleanerBackoffMs: c.Log.Cleaner.Every, setting.LogCleanerDedupeBufferSize: c.Log.Cleaner.MemoryBytes,
		setting.LogCleanerIOMaxBytesPerSecond: c.Log.Cleaner.BytesPerSecond, setting.LogCleanerThreads: c.Log.Cleaner.Threads,
		setting.MaxConnections: c.Network.MaxConnections, setting.MaxConnectionsPerIP: c.Network.MaxConnectionsPerIP,
		setting.MaxConnectionsPerIPOverrides: "127.0.0.1:" + strconv.Itoa(c.Network.PerIPOverrides["127.0.0.1"]),
		setting.MaxMetadataBytes:             c.Topics.MaxMetadataBytes, setting.MaxProducerStateBytes: c.Transactions.MaxProducerBytes,
		setting.ProducerIDExpirationMs: c.Transactions.ProducerExpiry, setting.TransactionalIDExpirationMs: c.Transactions.IDExpiry,
		setting.SlowBrokerDemotionEnable: !c.Failover.NoDemotion,
		setting.ZooKeeperMaxBytes:        c.ZooKeeperMaxBytes, setting.ZooKeeperMaxClientCnxns: c.Network.ZooKeeperPerIP,
	}[def].(type) {
	case nil:
		t.Errorf("no field is listed for %s", def.Name)
		return ""
	case time.Duration:
		if field == math.MaxInt64 && given == strconv.Itoa(math.MaxInt64) {
			return given
		}
		return strconv.FormatInt(field.Milliseconds(), 10)
	default:
		return fmt.Sprint(field)
	}
}

func TestLongDurationsAreExact(t *testing.T) {
	c, err := config.Parse(map[string]string{"log.retention.hours": "2147483647", "log.message.timestamp.difference.max.ms": "10000000000000"}, "localhost")
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]string{"log.retention.ms": "7730941129200000", "log.message.timestamp.after.max.ms": "10000000000000"} {
		if got := topicDefaults(c)[key]; got != want {
			t.Errorf("%s is %s, want %s", key, got, want)
		}
	}
}

func TestKeysThatWereIgnoredNeverStopTheStart(t *testing.T) {
	for _, key := range []string{"log.flush.interval.messages", "log.flush.interval.ms", "log.index.size.max.bytes", "log.message.downconversion.enable"} {
		def, _ := setting.Dynamic(key)
		for _, value := range []string{"", "-1", "often", "${file:/a:b}"} {
			c, err := config.Parse(map[string]string{key: value}, "localhost")
			if err != nil || len(c.Notes) != 1 || c.Notes[0].Key != key || topicDefaults(c)[key] != def.Default {
				t.Errorf("%s=%s: error %v, notes %v", key, value, err, c.Notes)
			}
		}
	}
}

func TestIgnoredDynamicSettingsAreLogged(t *testing.T) {
	im := state.NewImporter(state.ImportHeader{ClusterID: "imported"})
	for _, err := range []error{
		im.AddConfig("brokers", "1", map[string]string{"listener.name.external.max.connections": "5", "log.retention.ms": "5"}),
		im.AddConfig("brokers", "2", map[string]string{"log.retention.hours": "5"}),
		im.AddConfig("topics", "a", map[string]string{"segment.ms": "0"}),
		im.AddConfig("topics", "b", map[string]string{"segment.ms": "0"}),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	logIgnoredSettings(slog.New(slog.NewTextHandler(&out, nil)), im.Finish().View(), 1)
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 2 || !strings.Contains(lines[0], "key=listener.name.external.max.connections") || !strings.Contains(lines[1], "topics=2 key=segment.ms") {
		t.Error(out.String())
	}
}
