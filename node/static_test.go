package node

import (
	"testing"

	"github.com/barnabas-mq/barnabas/node/config"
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
		got := static(c)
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
	got := static(c)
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
	got := static(c)
	for key, want := range map[string]string{"listeners": "PLAINTEXT://:9000", "advertised.listeners": "PLAINTEXT://kafka1:9000",
		"message.max.bytes": "1048588", "compression.type": "lz4", "delegation.token.secret.key": ""} {
		if got[key] != want {
			t.Errorf("%s is %q, want %q", key, got[key], want)
		}
	}
}
