package mirroring

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestMetadataFollows(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := start(t, harness.Options{Properties: map[string]string{"log.retention.hours": "1000"}}), start(t, harness.Options{})
		for _, topic := range []string{"orders --config segment.ms=12345678", "orders-eu", "taken"} {
			from.run("topic create --partitions 1 " + topic)
		}
		to.run("topic create taken")
		from.produce("orders", "a", 10)
		for group, offset := range map[string]int64{"billing": 4, "ahead": 99, "private": 1} {
			from.commit(group, "orders", offset)
		}
		from.setShareOffset("queue", "orders", 6)
		createZnode(t, from.ZooKeeper(), "/consumers/legacy/offsets/orders/0", "3")

		create := "mirror create m --from " + from.addr
		to.fails(create+" --topics *", "not a regular expression")
		to.fails(create+" --replication-factor 2", "number of brokers")
		to.fails(create+" --acls", "needs an authorizer")
		to.fails(create+" --from-zookeeper "+to.ZooKeeper(), "belongs to cluster")
		to.fails("mirror create m --from "+to.addr, "this cluster's id")
		to.fails(fmt.Sprint("mirror create m --from 127.0.0.1:", testtool.FreePort(t)), "cannot reach the source")
		to.run(create + " --dry-run")
		to.run(create + " --topics orders,late.{0,3} --topics taken --exclude-groups priv.*")
		to.fails(create, "already exists")
		for group, offset := range map[string]int64{"billing": 4, "ahead": 10, "legacy": 3} {
			to.awaitOffset(group, "orders", offset)
		}
		to.await("group describe queue", `orders +0 +6 `)
		if out := to.run("group list") + to.run("topic list"); strings.Contains(out, "private") || strings.Contains(out, "orders-eu") {
			t.Error("the patterns were ignored")
		}
		to.await("topic describe orders", `(?s)retention.ms\W+3600000000.*segment.ms\W+12345678`)
		sameTopicID(from, to, "orders")
		to.await("cluster doctor", "Mirror m: taken: not copied")
		for path, want := range map[string]string{"/mirrors": "degraded", "/mirrors/m": "orders-0", "/topics/orders": "read-only", "/metrics": `barnabas_mirror_lag_records{mirror="m",topic="orders"} 0`} {
			if !strings.Contains(to.get(path), want) {
				t.Errorf("%s lacks %s", path, want)
			}
		}
		checkReadOnly(to, "orders")
		to.fails("topic trim orders --to 1", "trimmed at its source")
		to.fails("mirror delete m", "read-only topics")
		to.fails("mirror failover m --topics orders,typo", "matches no topic")
		to.fails("mirror promote m --quiet-period 10ms --timeout 1ms", "taken: not copied")

		from.run("topic create late --partitions 1")
		_, err := from.admin.UpdatePartitions(from.ctx(), 2, "orders")
		must(t, err)
		_, err = from.admin.AlterTopicConfigs(from.ctx(), []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: "segment.ms"}}, "orders")
		must(t, err)
		to.awaitEnd("m", "orders", 1, 0)
		to.awaitEnd("m", "late", 0, 0)
		from.commit("billing", "orders", 2)
		to.run("mirror promote m --topics orders --quiet-period 10ms")
		to.awaitOffset("billing", "orders", 2)
		if strings.Contains(to.run("topic describe orders"), "12345678") {
			t.Error("a deleted setting was kept")
		}
		to.produce("orders", "b", 1)
		checkReadOnly(to, "late")
	})
}

func sameTopicID(a, b *site, topic string) {
	x, err1 := a.admin.ListTopics(a.ctx(), topic)
	y, err2 := b.admin.ListTopics(b.ctx(), topic)
	if must(a.t, errors.Join(err1, err2, x.Error(), y.Error())); x[topic].ID != y[topic].ID {
		a.t.Errorf("topic ids %v and %v", x[topic].ID, y[topic].ID)
	}
}

func checkReadOnly(s *site, topic string) {
	for kind, opts := range map[string][]kgo.Opt{
		"idempotent":        nil,
		"0.8":               {kgo.MaxVersions(kversion.V0_8_2())},
		"transactional":     {kgo.TransactionalID("new")},
		"transactional 2.8": {kgo.TransactionalID("old"), kgo.MaxVersions(kversion.V2_8_0())},
	} {
		cl := s.newClient(opts...)
		if strings.HasPrefix(kind, "transactional") {
			must(s.t, cl.BeginTransaction())
		}
		if err := cl.ProduceSync(s.ctx(), records(topic, "x", 1)...).FirstErr(); !errors.Is(err, kerr.InvalidTopicException) {
			s.t.Errorf("%s producer: %v", kind, err)
		}
	}
	if got, err := s.admin.UpdatePartitions(s.ctx(), 9, topic); !strings.Contains(got[topic].ErrMessage, "read-only") {
		s.t.Errorf("adding partitions: %+v, %v", got, err)
	}
}

func TestFaultsAndTheirRemedies(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := start(t, harness.Options{}), start(t, harness.Options{})
		topics := []string{"gone", "again", "overtaken", "healthy"}
		for _, topic := range topics {
			from.run("topic create --partitions 1 " + topic)
			from.produce(topic, "a", 5)
		}
		to.run("mirror create m --from " + from.addr)
		for _, topic := range topics {
			to.awaitEnd("m", topic, 0, 5)
		}
		to.fails("mirror resume m --resync", "nothing to resync")
		to.Nodes[0].Stop()
		_, err := from.admin.DeleteTopics(from.ctx(), "gone", "again")
		must(t, err)
		from.run("topic create again --partitions 1")
		for _, topic := range topics[1:] {
			from.produce(topic, "b", 7)
		}
		_, err = from.admin.DeleteRecords(from.ctx(), kadm.Offsets{"overtaken": {0: {Topic: "overtaken", At: 8}}})
		must(t, err)
		to.Nodes[0].Start()
		to.await("mirror describe m", `(?s)again +0 +recreated.*gone +0 +deleted.*healthy +0 +mirroring +12.*overtaken +0 +retention`)
		to.run("mirror describe m")
		checkAlertMetrics(to)
		to.fails("mirror promote m --dry-run --quiet-period 10ms", "overtaken-0")

		to.run("mirror resume m --resync")
		to.run("mirror failover m --topics gone")
		_, err = to.admin.DeleteTopics(to.ctx(), "again", "healthy")
		must(t, err)
		to.awaitEnd("m", "again", 0, 7)
		to.awaitEnd("m", "healthy", 0, 12)
		to.awaitEnd("m", "overtaken", 0, 12)
		to.run("mirror promote m --quiet-period 10ms")
		to.Nodes[0].Kill() // replays the deletions
		to.Nodes[0].Start()
		to.AwaitServing()
		for topic, n := range map[string]int{"again": 7, "healthy": 12, "overtaken": 4} {
			sameRecords(from, to, topic, n)
		}
		to.read("gone", 5)
	})
}

func checkAlertMetrics(s *site) {
	scrape := s.get("/metrics")
	for _, file := range []string{"docs/monitoring/alarms.yml", "docs/guide/monitoring.md", "docs/guide/mirroring.md"} {
		text, err := os.ReadFile(filepath.Join(testtool.Root(s.t), file))
		must(s.t, err)
		names := regexp.MustCompile(`barnabas_mirror_\w+`).FindAllString(string(text), -1)
		if len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return !strings.Contains(scrape, name+"{") }) {
			s.t.Errorf("%s: not all of %v are exported", file, names)
		}
	}
}
