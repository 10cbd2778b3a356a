package operations

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The only replica that runs lacks the last record. Only --unclean gives that record up.
func TestOnlyAnUncleanElectionDropsRecords(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "t", 1, 2, map[string]*string{"min.insync.replicas": new("1")})
		replicas := harness.AwaitInSync(t, c.Brokers(), "t")["t"].Partitions[0].Replicas
		ahead, behind := c.Node(int(replicas[0])), c.Node(int(replicas[1]))
		o := operator{t, c.Node(1 + 2 + 3 - ahead.ID - behind.ID)} // the node without a replica
		awaitLeader := func(want int) {
			t.Helper()
			testtool.Eventually(t, harness.StartLimit, func() error { return checkLeader(t, o.n, want) })
		}
		o.run("common\n", "produce -t t", "")
		behind.Kill()
		o.run("lost\n", "produce -t t", "")
		ahead.Kill()
		behind.Start()
		awaitLeader(-1)

		o.await("topic elect t:0 --unclean --dry-run", fmt.Sprint("among brokers ", behind.ID))
		o.refused("topic elect t:0", "")
		if err := checkLeader(t, o.n, -1); err != nil {
			t.Fatal(err)
		}
		o.run("", "topic elect t:0 --unclean", "elected")
		awaitLeader(behind.ID)
		o.run("next\n", "produce -t t", "")

		ahead.Start()
		harness.AwaitInSync(t, c.Brokers(), "t")
		o.await("topic elect t:0", "")
		awaitLeader(ahead.ID)
		// A new leader lists no offsets until its high watermark has caught up.
		o.await("consume -t t --from-beginning -n 2", "common\nnext\n")
	})
}

// checkLeader checks which leader a node reports for partition 0 of the topic t. -1 means none.
func checkLeader(t *testing.T, n *harness.Node, want int) error {
	client := harness.Client(t, []string{n.Kafka})
	defer client.Close()
	topics, err := kadm.NewClient(client).ListTopics(t.Context(), "t")
	if err != nil {
		return err
	}
	if got := topics["t"].Partitions[0].Leader; int(got) != want {
		return fmt.Errorf("the leader is %d, want %d", got, want)
	}
	return nil
}

func TestCleanupDeletesOnlyWhatMatchesAndIsIdle(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{})
		o := operator{t, c.Node(1)}
		o.run("", "topic create t -p 1", "created")
		admin := kadm.NewClient(harness.Client(t, c.Brokers()))
		session := fixture.DialZK(t, c.ZooKeeper())
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range []string{"old", "other"} {
			o.run("", "group reset-offsets "+name+" -t t --to earliest", "")
			_, _, err := harness.Client(t, c.Brokers(), kgo.TransactionalID(name)).ProducerID(t.Context())
			must(err)
			for _, path := range []string{"/" + name, "/" + name + "/child"} {
				_, err = session.Create(path, nil, 0, zk.WorldACL(zk.PermAll))
				must(err)
			}
		}
		time.Sleep(10 * time.Millisecond) // longer than --idle below

		groups := func() []string {
			listed, err := admin.ListGroups(t.Context())
			must(err)
			return listed.Groups()
		}
		transactionalIDs := func() []string {
			listed, err := admin.ListTransactions(t.Context(), nil, nil)
			must(err)
			return listed.TransactionalIDs()
		}
		znodesWithAChild := func() (names []string) {
			for _, name := range []string{"old", "other"} {
				exists, _, err := session.Exists("/" + name + "/child")
				must(err)
				if exists {
					names = append(names, name)
				}
			}
			return names
		}
		for args, list := range map[string]func() []string{
			"groups old":            groups,
			"transactional-ids old": transactionalIDs,
			"znodes /old":           znodesWithAChild,
		} {
			cleanup := func(flags string, want ...string) {
				t.Helper()
				o.run("", "cluster cleanup "+args+" "+flags, "")
				if got := list(); !slices.Equal(got, want) {
					t.Errorf("cluster cleanup %s %s leaves %q, want %q", args, flags, got, want)
				}
			}
			cleanup("--idle 1h", "old", "other")
			o.await("cluster cleanup "+args+" --idle 1ms --dry-run", "would delete 1")
			cleanup("--idle 1ms --dry-run", "old", "other")
			cleanup("--idle 1ms", "other")
		}
	})
}

// Two deleted topics and a live one have the same name. --id selects which replaces the live one.
func TestUndeleteReplacesATopicWithTheOneOfItsID(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Properties: map[string]string{"log.segment.delete.delay.ms": "3600000"}})
		o := operator{t, c.Node(1)}
		create := func(record string) (topicID string) {
			o.run("", "topic create t -p 1", "created")
			o.run(record+"\n", "produce -t t", "")
			described := fixture.AwaitCLI(t, ", id ", "topic", "describe", "t", "-b", o.n.Kafka)
			_, rest, _ := strings.Cut(described, ", id ")
			return strings.Fields(rest)[0]
		}
		first := create("first")
		o.run("", "topic delete t", "deleted")
		second := create("second")
		o.run("", "topic delete t", "deleted")
		create("third")

		o.run("", "topic undelete t --replace --id="+first, "")
		o.run("", "consume -t t --from-beginning -n 1", "first")
		o.run("", "topic undelete t --replace --id="+second, "")
		o.run("", "consume -t t --from-beginning -n 1", "second")
	})
}
