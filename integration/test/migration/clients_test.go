package migration

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// clients are the applications that run during a migration. Each consumer's group has its name.
type clients struct {
	*cluster
	ledger     *ledger
	stopFranz  func()
	legacy     *testtool.Process
	librdkafka *testtool.Process
}

// declareClients declares the clients' topics and compiles the Java program.
func (c *cluster) declareClients() *clients {
	c.declare("events", c.spread(3), object{"segment.bytes": smallSegments})
	if c.hasTransactions() {
		c.declare("payments", c.spread(3), object{"segment.bytes": smallSegments})
	}
	javac := exec.Command("javac", "-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-nowarn", "-proc:none", "--release", "8", "-d", c.Dir,
		"-cp", filepath.Join(testtool.Need(c.t, testtool.Kafka111), "*"), "testdata/Clients.java")
	if out, err := javac.CombinedOutput(); err != nil {
		c.t.Fatalf("javac: %v\n%s", err, out)
	}
	return &clients{cluster: c, ledger: newLedger()}
}

func (c *clients) start() {
	c.startLegacy()
	c.startFranz()
	switch jars := testtool.Tool("kafka-" + c.Release); {
	case c.hasTransactions():
		c.startJava("java", jars, "idempotent=java-producer", "consumer=java-consumer", "transactional=java-transactional")
	case c.hasGroups():
		c.startJava("java", jars, "producer=java-producer", "consumer=java-consumer")
	}
	c.ledger.expect("librdkafka-producer", 3)
	if c.hasGroups() {
		c.ledger.expect("librdkafka-consumer", 3)
	}
	cmd := exec.Command(testtool.Need(c.t, testtool.Python), "testdata/clients.py", strings.Join(c.Bootstrap(), ","), string(c.Release))
	cmd.Stdout = &lineWriter{ledger: c.ledger}
	c.librdkafka = c.Start(c.Dir, "librdkafka", cmd)
}

// startLegacy starts a producer and two high-level consumers of Kafka 0.8, with offsets in ZooKeeper and in Kafka.
func (c *clients) startLegacy() {
	c.legacy = c.startJava("legacy", testtool.Kafka082, "producer=0.8-producer", "zookeeper=high-level-zookeeper", "kafka=high-level-kafka")
}

func (c *clients) startJava(name string, jars testtool.Tool, roles ...string) *testtool.Process {
	for _, role := range roles {
		_, client, _ := strings.Cut(role, "=")
		c.ledger.expect(client, 3)
	}
	cmd := testtool.JavaCommand(context.Background(), c.t, jars, "Clients", append([]string{strings.Join(c.Bootstrap(), ","), c.Connect()}, roles...)...)
	cmd.Args[slices.Index(cmd.Args, "-cp")+1] += ":" + c.Dir
	cmd.Stdout = &lineWriter{ledger: c.ledger}
	return c.Start(c.Dir, name, cmd)
}

func (c *clients) startFranz() {
	log, err := os.OpenFile(filepath.Join(c.Dir, "franz-go.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	c.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	c.stopFranz = func() { cancel(); wg.Wait(); log.Close() }
	c.t.Cleanup(c.stopFranz)
	run := func(name, topic string, loop func(context.Context, *kgo.Client, string, string), opts ...kgo.Opt) {
		c.ledger.expect(name, int32(len(c.topics[topic])))
		prefix := func() string { return time.Now().Format("15:04:05.000 ") + name + " " }
		client := c.client(append(opts, kgo.WithContext(ctx), kgo.WithLogger(kgo.BasicLogger(log, kgo.LogLevelInfo, prefix)))...)
		wg.Go(func() { loop(ctx, client, name, topic) })
		wg.Go(func() { <-ctx.Done(); client.Close() })
	}
	run("franz-producer", "events", c.produce)
	if c.security != nil {
		run("franz-sasl-ssl", "secured", c.produce, c.asAlice(userPassword)...)
	}
	consumer := []kgo.Opt{kgo.ConsumeTopics("events")}
	if c.hasGroups() {
		consumer = append(consumer, kgo.ConsumerGroup("franz-consumer"), kgo.AutoCommitInterval(500*time.Millisecond),
			kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(time.Second), kgo.Balancers(kgo.RangeBalancer()))
	}
	run("franz-consumer", "events", c.consume, consumer...)
}

func (c *clients) produce(ctx context.Context, client *kgo.Client, name, topic string) {
	for n := int32(0); ctx.Err() == nil; n++ {
		r := &kgo.Record{Topic: topic, Value: fmt.Append(nil, name, "-", time.Now().UnixNano())}
		if topic == "events" {
			r.Partition = n % 3
			if c.hasTransactions() {
				r.Value = append(r.Value, "-once"...)
			}
		}
		if client.ProduceSync(ctx, r).FirstErr() == nil {
			c.ledger.add(fmt.Sprintln("acked", name, topic, r.Partition, r.Offset, string(r.Value)))
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func (c *clients) consume(ctx context.Context, client *kgo.Client, name, topic string) {
	for ctx.Err() == nil {
		for _, r := range client.PollFetches(ctx).Records() {
			c.ledger.add(fmt.Sprintln("read", name, topic, r.Partition, r.Offset, string(r.Value)))
		}
	}
}

// awaitProgress waits until every client has handled new records on each of its partitions.
func (c *clients) awaitProgress() {
	c.t.Helper()
	before := c.ledger.snapshot()
	c.eventually(func() error {
		now := c.ledger.snapshot()
		c.report(now.failures)
		var stalled []stream
		for s, n := range now.progress {
			if n < before.progress[s]+5 {
				stalled = append(stalled, s)
			}
		}
		if len(stalled) > 0 {
			return fmt.Errorf("stalled clients and partitions: %v", stalled)
		}
		return nil
	})
}

// noteCommits makes it a failure for a group to go back below the offsets that it has now.
func (c *clients) noteCommits() {
	for group, consumes := range c.ledger.snapshot().consumers {
		for p := int32(0); consumes && p < 3; p++ {
			offset := c.committed(group, "events", p)
			c.ledger.mu.Lock()
			c.ledger.committed[stream{group, p}] = offset
			c.ledger.mu.Unlock()
		}
	}
}

// audit accounts for every record that the clients have seen, and returns a summary.
func (c *clients) audit() string {
	c.t.Helper()
	seen := c.ledger.snapshot()
	c.awaitProgress() // the last stable offset passes the transactions in the snapshot
	c.report(seen.audit(c.read("events", "payments", "secured")))
	records, count := map[bool]int{}, map[bool]int{}
	for client, consumes := range seen.consumers {
		records[consumes] += len(seen.seen[client])
		count[consumes]++
	}
	return fmt.Sprintf("%d records acknowledged to %d producers are at their offsets; %d consumers read %d, skipped none and repeated %d",
		records[false], count[false], count[true], records[true], seen.repeated)
}
