package migration

import (
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

var demo = flag.Bool("demo", false, "print each step and the first host's output, and leave out the kills and the bad input")

func TestKafka111(t *testing.T) {
	migrate(t, reference.Layout{Release: "1.1.1", Brokers: 3}, false)
}

// scenario is one migration: adoption, rollback, and a second adoption.
type scenario struct {
	*clients
	began   time.Time
	binary  string
	nodes   []*testtool.Process
	records map[position]record // expected of history
	facts   map[string]string   // expected of metadata

	copiedFiles bool                             // adopt gets --zookeeper-files
	adapt       func(*reference.Host, *exec.Cmd) // unless nil, changes each barnabas command
}

func migrate(t *testing.T, layout reference.Layout, secure bool, properties ...string) {
	s := &scenario{binary: harness.Binary(t, false), began: time.Now()}
	s.clients = newCluster(t, layout, secure, properties...).declareClients()
	s.say("Starting %d brokers of Kafka %s with ZooKeeper, and the clients", len(s.Brokers), s.Release)
	s.declareHistory()
	s.declareDiverged()
	s.startKafka()
	s.seedHistory()
	s.fillWith("diverged", 1, kgo.NoCompression())
	s.start()
	var open *kgo.Client
	if s.hasTransactions() {
		open = s.openTransaction("across")
	}
	s.awaitProgress()

	s.say("Checking, preparing and rehearsing while Kafka serves")
	s.prepare()
	s.run(s.Hosts, "rehearse", "--peers")
	s.refusalsWhileKafkaRuns()
	s.remember()
	member := s.javaMember()
	s.divergeReplica()

	s.say("Stopping Kafka and ZooKeeper, and adopting their files")
	s.StopKafka(syscall.SIGTERM, s.Brokers...)
	sums := s.adopt()
	s.verify("barnabas")
	s.run(s.Hosts, "verify")
	s.verifyAdoption(member, open)

	s.say("Creating a topic and committing offsets, then rolling back")
	s.changeMetadata()
	s.remember()
	s.run(s.Brokers[:1], "rollback", "--dry-run")
	s.stopBarnabas()
	s.report(differences(sums, s.checksums()))
	s.say("All %d files of Kafka and ZooKeeper are unchanged", len(sums))
	s.legacy.Kill()
	s.stopFranz()
	s.rollBack()
	s.say("Restarting the 0.8 clients and franz-go, as a rollback requires")
	s.startLegacy()
	s.startFranz()
	s.verify("Kafka")

	s.say("Killing Kafka and ZooKeeper, and adopting again")
	s.prepare()
	s.noteCommits()
	checkSession := s.holdLock()
	s.StopKafka(syscall.SIGKILL, s.Brokers...)
	s.StopZooKeeper()
	sums = s.adopt()
	checkSession()
	s.awaitProgress()
	s.run(s.Hosts, "verify")
	s.report(differences(sums, s.checksums()))

	s.say("Deleting Kafka's files")
	s.finish()
	s.verify("barnabas")
}

func (s *scenario) say(format string, args ...any) {
	s.t.Helper()
	line := fmt.Sprintf("[%3.0f s] %s", time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
	if *demo {
		fmt.Println(line)
	} else {
		s.t.Log(line)
	}
}

// remember records what the next server must show.
func (s *scenario) remember() {
	s.records, s.facts = s.history(), s.metadata()
	s.noteCommits()
}

func (s *scenario) verify(server string) {
	s.t.Helper()
	s.awaitProgress()
	s.say("Every client has resumed on %s", server)
	s.awaitInSync()
	s.report(differences(s.facts, s.metadata()))
	s.verifyHistory()
	s.say("%d older records are identical; %s", len(s.records), s.audit())
}

func (s *scenario) verifyHistory() {
	s.t.Helper()
	now := s.history()
	s.report(differences(s.records, now))
	if len(now) != len(s.records) {
		s.t.Log("records have appeared that the previous server did not have")
		s.report(differences(now, s.records))
	}
}

// modernClient returns a client with the newest protocol, for barnabas only. The caller closes it.
func (c *cluster) modernClient() *kgo.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1))
	c.must(err)
	return client
}

// javaMember returns the member id of the Java consumer.
func (c *cluster) javaMember() (id string) {
	if !c.hasGroups() {
		return ""
	}
	admin := kadm.NewClient(c.client())
	defer admin.Close()
	c.eventually(func() error {
		groups, err := admin.DescribeGroups(c.context(), "java-consumer")
		if members := groups["java-consumer"].Members; len(members) == 1 {
			id = members[0].MemberID
			return nil
		}
		return fmt.Errorf("want one member: %+v, %v", groups, err)
	})
	return id
}

// verifyAdoption checks the state that running clients do not reveal.
func (s *scenario) verifyAdoption(member string, open *kgo.Client) {
	if now := s.javaMember(); now != member {
		s.t.Errorf("the Java consumer was member %s and had to join again as %s", member, now)
	}
	conn := s.zookeeper()
	defer conn.Close()
	znode, _, err := conn.Get(s.Chroot + "/consumers/idle-both/offsets/codecs/0")
	if offset := s.committed("idle-both", "codecs", 0); offset != 5 || string(znode) != "29" {
		s.t.Errorf("a group with offsets in both stores is at %d and %q (%v), want 5 and 29 as on Kafka", offset, znode, err)
	}
	if state, err := s.partitionState(conn, "events", 0); err != nil || state.LeaderEpoch <= firstLeaderEpoch {
		s.t.Errorf("the leader epoch went back: %+v, %v", state, err)
	}
	if s.security != nil {
		s.verifySecurity()
	}
	s.verifyDivergedReplica()
	for i := range 12 { // with a reused producer id, the record would be rejected or dropped as a duplicate
		client, r := s.modernClient(), &kgo.Record{Topic: "events", Value: fmt.Appendf(nil, "new-%d-once", i)}
		s.must(client.ProduceSync(s.context(), r).FirstErr())
		client.Close()
		if got := s.read("events")[position{"events", 0, r.Offset}]; got.value != string(r.Value) {
			s.t.Errorf("a new idempotent producer's record %s is not at offset %d: %v", r.Value, r.Offset, got)
		}
	}
	if open != nil {
		s.must(open.EndTransaction(s.context(), kgo.TryCommit))
		s.eventually(func() error {
			if n := len(s.read("pending")); n != 120 {
				return fmt.Errorf("%d records are visible, want the 120 of two committed transactions", n)
			}
			return nil
		})
		open.Close()
	}
}

// changeMetadata makes changes that a rollback must take along.
func (s *scenario) changeMetadata() {
	client := s.modernClient()
	defer client.Close()
	created, err := kadm.NewClient(client).CreateTopic(s.context(), 2, int16(min(len(s.Brokers), 3)), map[string]*string{"retention.ms": new("86400000")}, "created")
	s.must(errors.Join(err, created.Err))
	s.topics["created"] = s.spread(2)
	s.fill(client, "created", "new", 3)
	s.commit("idle-kafka", 41)
	s.setZnodes(object{s.Chroot + "/consumers/idle-zookeeper/offsets/codecs/0": 43, "/application/settings": object{"colour": "blue"}})
}
