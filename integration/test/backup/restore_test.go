package backup

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// startSecured starts one node with an authorizer, and returns its additional SCRAM listener.
func startSecured(t *testing.T, store properties) (c *cluster, saslAddr string) {
	c = prepare(t, harness.Options{}, store)
	host, _, _ := strings.Cut(c.Node(1).Kafka, ":")
	saslAddr = fmt.Sprint(host, ":", testtool.FreePort(t))
	listeners := c.Node(1).Property("listeners") + ",SASL_PLAINTEXT://" + saslAddr
	c.Node(1).Configure(properties{"listeners": listeners, "advertised.listeners": listeners, "sasl.enabled.mechanisms": "SCRAM-SHA-512",
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"})
	c.startNodes()
	return c, saslAddr
}

// TestBackupAndRestore covers each kind of state once. It is part of `make test`.
func TestBackupAndRestore(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t).settings()
		lost, _ := startSecured(t, store)
		lost.createTopic(orders, "retention.ms=987654321")
		lost.createTopic("empty")
		lost.createTopic("purged")
		lost.produce("purged", 4)
		lost.produce(orders, 3)
		plain := lost.produce(orders, 10)
		lost.awaitRound()
		lost.begin("open", orders)
		lost.begin("aborted", orders)(kgo.TryAbort)
		committed := lost.begin("committed", orders)(kgo.TryCommit)
		lost.commit("billing", orders, offsets{4, 5, 6})
		for _, line := range []string{"topic trim orders --to 3", "topic trim purged --to latest", "acl allow User:alice write topic orders",
			"quota set --client-id reports consumer_byte_rate=1048576", "config set group billing consumer.session.timeout.ms=50000",
			"config set broker all log.retention.ms=876543210"} {
			lost.run(line)
		}
		if out, err := fixture.RunCLI(t, "alice's password\n", lost.arguments("user set alice")...); err != nil {
			t.Fatal(err, out)
		}
		session := fixture.DialZK(t, lost.ZooKeeper())
		for path, flags := range map[string]int32{"/settings": zk.FlagPersistent, "/lock": zk.FlagEphemeral} {
			_, err := session.Create(path, []byte("data"), flags, zk.WorldACL(zk.PermAll))
			must(t, err)
		}
		listings := map[string]string{}
		for _, line := range []string{"acl list", "user list", "quota list", "config get topic orders", "config get group billing"} {
			listings[line] = lost.run(line)
		}
		lost.awaitRound()
		lost.run("backup verify")
		lost.destroy()

		restored, saslAddr := startSecured(t, store)
		restored.awaitState(backupapi.Foreign)
		restored.takeOver()
		restored.requireRecords(orders, plain, committed)
		restored.requireRecords("empty")
		restored.requireCommitted("billing", orders, offsets{4, 5, 6})
		if starts, ends := restored.starts("purged"), restored.ends("purged"); starts != (offsets{4, 4, 4}) || ends != starts {
			t.Errorf("the purged topic spans %v to %v, want it empty at offset 4", starts, ends)
		}
		for line, want := range listings {
			if got := restored.run(line); got != want {
				t.Errorf("barnabas %s:\n%s\nwant:\n%s", line, got, want)
			}
		}
		fixture.WantContains(t, restored.run("config get broker all"), "876543210")
		fixture.WantContains(t, restored.run("cluster retention"), "paused")
		session = fixture.DialZK(t, restored.ZooKeeper())
		if data, _, err := session.Get("/settings"); err != nil || string(data) != "data" {
			t.Errorf("persistent znode: %q, %v", data, err)
		}
		if exists, _, err := session.Exists("/lock"); err != nil || exists {
			t.Errorf("ephemeral znode: exists %t, %v", exists, err)
		}

		alice := restored.client(kgo.SeedBrokers(saslAddr), kgo.SASL(scram.Auth{User: "alice", Pass: "alice's password"}.AsSha512Mechanism()))
		added := newRecords(orders, 2, 100)
		must(t, alice.ProduceSync(limited(t), added...).FirstErr())
		restored.requireRecords(orders, plain, committed, added, restored.begin("open", orders)(kgo.TryCommit))
	})
}

// A take-over at an earlier time starts a new history, which later restores follow. The points of
// the abandoned history stay restorable.
func TestRestoreAtAChosenTime(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t).settings()
		first := start(t, 1, store)
		first.createTopic(orders)
		kept := first.produce(orders, 5)
		first.backUp()
		chosen := time.Now().Format(time.RFC3339Nano)
		first.awaitRound() // a round that began before the chosen time must not include what follows
		abandoned := first.produce(orders, 5)
		newest := first.backUp()
		first.destroy()

		second := start(t, 3, store)
		second.refuses("cluster restore --take-over --at 2020-01-01T00:00:00Z", "no .*point", "backup list|oldest")
		second.run("cluster restore --take-over --at " + chosen)
		added := second.produce(orders, 8)
		second.requireRecords(orders, kept, added)
		second.backUp()
		second.run("topic restore orders --as abandoned --at " + newest.Name)
		second.requireRecords("abandoned", kept, abandoned)
		second.backUp()
		second.run("backup verify")
		second.destroy()

		third := drill(t, store)
		third.requireRecords(orders, kept, added)
		third.requireRecords("abandoned", kept, abandoned)
	})
}

// A missing object holds the restore while the command is interrupted and then all nodes are killed.
func TestRestoreResumesAfterKills(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t)
		lost := start(t, 3, store.settings(), manualRounds)
		lost.createTopic(orders)
		early := lost.send(newRecords(orders, 150, 10_000))
		lost.backUp()
		lost.begin("open", orders)
		late := lost.produce(orders, 5)
		lost.commit("billing", orders, lost.ends(orders))
		position := lost.committed("billing", orders)
		lost.backUp()
		lost.destroy()
		putBack := store.remove(late[0])

		restored := prepare(t, harness.Options{Nodes: 3, Struck: true}, store.settings())
		restored.startNodes()
		restored.startUntil("cluster restore --take-over", "orders-0", "missing|not exist|not found").Interrupt()
		waiting, producer := newRecords(orders, 1, 100), restored.client()
		var result kgo.FirstErrPromise
		for _, r := range waiting {
			producer.Produce(t.Context(), r, result.Promise())
		}
		restored.restart(nil)
		restored.awaitStatus("a restore in progress", func(s backupapi.Status) bool { return s.RestoringPartitions > 0 })
		putBack()
		restored.takeOver()
		must(t, producer.Flush(limited(t)))
		must(t, result.Err())
		restored.requireRecords(orders, early, late, waiting)
		restored.requireCommitted("billing", orders, position)

		restored.takeOver() // repeating a finished restore changes nothing
		leader := harness.AwaitInSync(t, restored.Brokers(), orders)[orders].Partitions[0].Leader
		restored.Node(int(leader)).Kill()
		restored.requireRecords(orders, early, late, waiting)
		restored.backUp()
		restored.destroy()
		drill(t, store.settings()).requireRecords(orders, early, late, waiting)
	})
}

// While a partition is offline, points are partial and a restore prefers the last complete one.
func TestOfflinePartitionMakesPointsPartial(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t).settings()
		live := start(t, 3, store)
		live.createTopic(orders)
		harness.CreateTopic(t, live.Brokers(), "single", partitions, 1, nil)
		single, before := live.produce("single", 3), live.produce(orders, 3)
		live.backUp()
		live.Node(int(harness.Leaders(t, live.Brokers(), "single")[0])).Kill()
		live.awaitStatus("partial partitions", func(s backupapi.Status) bool { return s.PartialPartitions > 0 })
		after := live.produce(orders, 3)
		var partial backupapi.Point
		eventually(t, func() error {
			var resp backupapi.Response
			out, err := live.try("backup create -o json")
			if json.Unmarshal([]byte(out), &resp) != nil || resp.Point == nil || !resp.Point.Partial {
				return fmt.Errorf("no partial point: %s %v", out, err)
			}
			partial = *resp.Point
			return nil
		})
		live.destroy()

		c := start(t, 1, store)
		fixture.WantContains(t, strings.Join(c.call("cluster restore --drill").Warnings, "\n"), "partial")
		c.requireRecords(orders, before)
		c = start(t, 1, store)
		c.run("cluster restore --drill --at " + partial.Name)
		c.requireRecords(orders, before, after)
		c.requireRecords("single", single)
	})
}

// An unclean election replaces records that are already backed up. Later points follow the new
// log, and the earlier point still has the lost records.
func TestBackupFollowsAnUncleanElection(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := start(t, 3, newDirectory(t).settings())
		harness.CreateTopic(t, c.Brokers(), orders, partitions, 2, map[string]*string{"min.insync.replicas": new("1"), "unclean.leader.election.enable": new("true")})
		write := func(n int) []*kgo.Record {
			return c.send(slices.DeleteFunc(newRecords(orders, n, 100), func(r *kgo.Record) bool { return r.Partition != 0 }))
		}
		common := write(3)
		replicas := harness.AwaitInSync(t, c.Brokers(), orders)[orders].Partitions[0].Replicas
		ahead, behind := c.Node(int(replicas[0])), c.Node(int(replicas[1]))
		behind.Kill()
		lost := write(3)
		before := c.backUp()
		ahead.Kill()
		behind.Start()
		replaced := write(6) // longer, so that the offsets alone do not show the divergence
		c.startNodes()
		c.backUp()

		fixture.WantContains(t, strings.Join(c.call("topic restore orders --as after").Warnings, "\n"), "lost records")
		report, _ := c.try("cluster doctor") // it fails if it has findings
		remedy := regexp.MustCompile("`barnabas (topic restore [^`]+)`").FindStringSubmatch(report)
		if remedy == nil {
			t.Fatalf("the doctor does not offer the lost records: %s", report)
		}
		c.run(remedy[1])
		c.requireRecords("orders-lost", common, lost)
		c.backUp()
		if report, _ := c.try("cluster doctor"); strings.Contains(report, "topic restore") {
			t.Errorf("the finding outlasts its remedy: %s", report)
		}
		c.requireRecords("after", common, replaced)
		c.run("topic restore orders --as before --at " + before.Name)
		c.requireRecords("before", common, lost)
	})
}

func TestShutdownWritesAFinalPoint(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t).settings()
		c := start(t, 1, store, manualRounds)
		c.createTopic(orders)
		c.backUp()
		written := c.produce(orders, 5)
		c.Node(1).Stop()
		drill(t, store).requireRecords(orders, written)
	})
}
