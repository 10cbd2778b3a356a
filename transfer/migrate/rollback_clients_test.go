package migrate

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func TestDryRunNamesClients(t *testing.T) {
	known := &topicuse.Clients{Complete: true}
	for _, c := range []topicuse.Client{
		{Client: "go\n", Library: "kgo 1.20.0"},
		{Client: "c", Library: "librdkafka 2.10.0"},
		{Client: "python", Library: "confluent-kafka-python 2.16.1-rdkafka-2.16.1"},
		{Client: "node", Library: "confluent-kafka-javascript 1.3.0-librdkafka-2.10.0"},
		{Client: "unknown"},
		{Client: "zk", Needs: "Fetch 0, ZooKeeper"},
		{Client: "monthly", Library: "apache-kafka-java 4.0.0", LastSeen: time.Now().Add(-500 * time.Hour)},
		{Client: "safe-c", Library: "librdkafka 2.9.1"},
		{Client: "safe-java", Library: "apache-kafka-java 3.9.1"},
		{Client: "safe-old", Needs: "Produce 0"},
		{Client: "safe-ended", Library: "kgo 1.20.0", LastSeen: time.Now().Add(-time.Hour)},
		{Client: "safe-tool", Library: "kgo 1.20.0", Tool: true},
	} {
		if c.LastSeen.IsZero() {
			c.LastSeen = time.Now()
		}
		c.Host = "h"
		known.Clients = append(known.Clients, c)
	}
	check := func(release kafkameta.Release, listErr error, texts ...string) {
		t.Helper()
		r := &RollbackReport{Release: release, Restart: []string{kafkameta.RestartZooKeeperClients}}
		for _, k := range kafkameta.LibraryRestarts(release) {
			r.Restart = append(r.Restart, k.Kind)
		}
		r.NameClients(t.Context(), func(context.Context, string, []string) (*topicuse.Clients, error) { return known, listErr })
		for _, text := range texts {
			text, absent := strings.CutPrefix(text, "!")
			if strings.Contains(r.String(), text) == absent {
				t.Errorf("%q is there: %v\n%s", text, absent, r)
			}
		}
		if err := r.Findings.Err(); err != nil {
			t.Error(err)
		}
	}
	check("0.8.2", nil, `learned from barnabas: "go\n" at h ("kgo 1.20.0")`, `no brokers: "c" at h`, `"python"`, `"node"`,
		`than 0.8.2: "monthly"`, `than 0.8.2: "unknown" at h`+"\n", `clients are: "zk" at h`+"\n", "!safe", "!such as")
	check("3.9", nil, "!monthly")
	check("0.8.2", errors.New("refused"), "no node has listed its clients", "refused", "such as franz-go", "such as Java 4.0", "!python")
	known.Coverage = topicuse.Coverage{Brokers: []topicuse.BrokerStatus{{ID: 2, Problem: "is down"}}}
	check("0.8.2", nil, "Broker 2 is down", "such as franz-go", `"python"`)
}
