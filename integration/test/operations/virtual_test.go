package operations

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	boltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// storedTerm returns the Raft term in the stable.db of a stopped node.
func storedTerm(t *testing.T, n *harness.Node) uint64 {
	t.Helper()
	content, err := vfs.ReadFile(n.FS(), filepath.Join(fixture.RaftDir(n), "stable.db"))
	file := filepath.Join(t.TempDir(), "stable.db")
	if err == nil {
		err = os.WriteFile(file, content, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	db, err := boltdb.NewBoltStore(file)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	var vote struct{ Term uint64 }
	value, err := db.Get([]byte("TermAndVote"))
	if err == nil {
		err = json.Unmarshal(value[crc32.Size:], &vote)
	}
	if err != nil {
		t.Fatalf("stable.db of node %d: %v", n.ID, err)
	}
	return vote.Term
}

// All nodes lose power repeatedly. Both log directories keep their records and stable.db keeps the
// term, although no node writes to a real disk.
func TestLogDirsAndVotesSurvivePowerCuts(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 3, Struck: true})
		startAll := func() {
			for _, n := range c.Nodes {
				n.Start()
			}
			c.AwaitServing()
		}
		for _, n := range c.Nodes {
			n.Configure(map[string]string{"log.dirs": n.LogDirs()[0] + "," + filepath.Join(filepath.Dir(n.Config), "second")})
		}
		startAll()
		harness.CreateTopic(t, c.Brokers(), "t", 4, 3, nil)
		var h check.History
		p := harness.Produce(t, c.Brokers(), "t", &h, harness.ProducerOptions{Interval: 50 * time.Millisecond})
		terms := map[int]uint64{}
		for cut := range 3 {
			p.AwaitAcks(t, p.Acked()+100)
			for _, n := range c.Nodes {
				n.Kill()
			}
			for _, n := range c.Nodes {
				term := storedTerm(t, n)
				if term <= terms[n.ID] {
					t.Errorf("cut %d: node %d has term %d, and had %d before the last election", cut, n.ID, term, terms[n.ID])
				}
				terms[n.ID] = term
			}
			startAll()
		}
		p.Stop(t)
		final := harness.ReadAll(t, c.Brokers(), "t", "reader")
		h.Fail(t, final, check.NoLoss(h.Acks(), final))
		for _, n := range c.Nodes {
			for _, dir := range n.LogDirs() {
				if got := countReplicas(t, n, dir, "t"); got != 2 {
					t.Errorf("%s holds %d of the four replicas, want 2", dir, got)
				}
				if real, _ := os.ReadDir(dir); len(real) > 0 { // it need not exist
					t.Errorf("node %d wrote %v to the real %s", n.ID, real, dir)
				}
			}
		}
	})
}

// An operator's routine works with subcommands that run in this process, also concurrently.
func TestSubcommandsInVirtualTime(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 4, Joined: true})
		brokers, admin, zooKeeper := " -b "+c.Bootstrap(), " -a "+c.Node(1).Admin, " -z "+c.ZooKeeper()
		run := func(input, line, want string) {
			t.Helper()
			if out, err := fixture.RunCLI(t, input, strings.Fields(line)...); err != nil || !strings.Contains(out, want) {
				t.Errorf("barnabas %s: %v, want %q in:\n%.2000s", line, err, want, out)
			}
		}
		run("", "cluster init --if-not-exists"+admin, "already")
		run("", "topic create orders --partitions 4 --replication-factor 2 --config file.delete.delay.ms=3600000"+brokers, "orders")
		run("first\n", "produce --topic orders"+brokers, "")
		run("", "group reset-offsets billing --topic orders --to earliest --yes"+brokers, "orders")
		run("", "topic reassign orders --replication-factor 3 --yes"+brokers, "")
		run("", "cluster remove 4 --yes"+brokers, "4")
		run("", "topic delete orders"+brokers, "orders")
		run("", "topic undelete orders"+brokers, "orders")
		replicas := harness.AwaitInSync(t, c.Brokers()[:3], "orders")["orders"].Partitions[0].Replicas
		if got := fmt.Sprint(replicas); len(replicas) != 3 || strings.Contains(got, "4") {
			t.Errorf("the replicas are %s, want brokers 1 to 3", got)
		}
		var all sync.WaitGroup
		for line, want := range map[string]string{
			"consume --topic orders --offset earliest --count 1" + brokers:              "first",
			"consume --topic orders --from-beginning --count 1 --group old" + zooKeeper: "first",
			"cluster status" + brokers:          c.Node(3).Kafka,
			"cluster doctor" + admin:            "",
			"cluster health --insync" + admin:   "",
			"cluster level --dry-run" + admin:   "level",
			"cluster backup -" + admin:          "bytes of metadata",
			"topic describe orders" + brokers:   "file.delete.delay.ms",
			"zk ls /brokers/topics" + zooKeeper: "orders",
		} {
			all.Go(func() { run("", line, want) })
		}
		all.Wait()
	})
}
