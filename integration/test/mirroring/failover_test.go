package mirroring

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const outputs = 3 // partitions of the topic out

var pipelines = []string{"app-a", "app-b", "app-c"}

// startPipelines runs groups that write each input to every output partition, one transaction per input.
// Partition 0 gets large records, so that it lags behind a rate limit. Each group pauses between transactions.
func (s *site) startPipelines(pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	for _, name := range pipelines {
		session, err := kgo.NewGroupTransactSession(append(harness.ClientOptions(strings.Split(s.addr, ",")), kgo.WithContext(ctx), kgo.TransactionalID(name),
			kgo.ConsumerGroup(name), kgo.ConsumeTopics("in"), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		must(s.t, err)
		wg.Go(func() {
			<-ctx.Done()
			session.Close() // only Close ends a ProduceSync whose records are still buffered
		})
		wg.Go(func() {
			for clock.Sleep(ctx, pause) {
				for _, in := range session.PollRecords(ctx, 1).Records() {
					if err := transform(ctx, session, fmt.Append(nil, name, in.Offset)); err != nil {
						s.t.Logf("%s stopped: %v", name, err)
						return
					}
				}
			}
		})
	}
	stop = func() { cancel(); wg.Wait() }
	s.t.Cleanup(stop)
	return stop
}

func transform(ctx context.Context, session *kgo.GroupTransactSession, key []byte) error {
	out := make([]*kgo.Record, outputs)
	for p := range out {
		out[p] = &kgo.Record{Topic: "out", Partition: int32(p), Key: key}
	}
	out[0].Value = make([]byte, 30_000)
	_, _ = rand.Read(out[0].Value)
	if err := errors.Join(session.Begin(), session.ProduceSync(ctx, out...).FirstErr()); err != nil {
		return err
	}
	_, err := session.End(ctx, kgo.TryCommit)
	return err
}

// committed returns a group's offset in partition 0, or 0.
func (s *site) committed(group, topic string) int64 {
	all, _ := s.admin.FetchOffsets(s.ctx(), group)
	o, _ := all.Lookup(topic, 0)
	return o.At
}

// readAll returns the committed records of a writable topic. It appends an end mark to each partition.
func (s *site) readAll(topic string, partitions int32) (all []*kgo.Record) {
	end := rand.Text()
	for p := range partitions {
		must(s.t, s.client.ProduceSync(s.ctx(), &kgo.Record{Topic: topic, Partition: p, Key: []byte(end)}).FirstErr())
	}
	cl := s.newClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer cl.Close()
	for ctx := s.ctx(); partitions > 0; {
		fetches := cl.PollFetches(ctx)
		must(s.t, fetches.Err())
		for _, r := range fetches.Records() {
			if string(r.Key) == end {
				partitions--
			} else {
				all = append(all, r)
			}
		}
	}
	return all
}

// lagBehindPipelines starts a mirror, and throttles it once it has copied some transactions.
func lagBehindPipelines(from, to *site, pause time.Duration) (stop func()) {
	from.run("topic create in --partitions 1")
	from.run(fmt.Sprint("topic create out --partitions ", outputs))
	from.produce("in", "a", 5000)
	to.run("mirror create m --from " + from.addr)
	to.awaitEnd("m", "in", 0, 5000)
	stop = from.startPipelines(pause)
	progress := func(n int64) {
		want := from.committed(pipelines[0], "in") + n
		testtool.Eventually(to.t, waitTimeout, func() error {
			if at := to.committed(pipelines[0], "in"); at < want {
				return fmt.Errorf("the copied offset is %d, want %d", at, want)
			}
			return nil
		})
	}
	progress(5)
	progress(5)
	for range 2 {
		to.awaitNextCheckpoint("m")
	}
	to.run("mirror alter m --rate-limit 20KiB")
	to.await("mirror describe m", `out +0 +mirroring +\d+ +\d+ +\d\d+ `)
	progress(15)
	return stop
}

func (s *site) awaitNextCheckpoint(mirror string) {
	current := func() string {
		return s.await("mirror describe -o json "+mirror, `"checkpoint":\s*{\s*"time":\s*"(.*?)"`)[1]
	}
	before := current()
	testtool.Eventually(s.t, waitTimeout, func() error {
		if current() == before {
			return errors.New("the checkpoint does not advance")
		}
		return nil
	})
}

// checkOutputs requires the whole output for every consumed input, and returns the counts of other outputs.
func checkOutputs(s *site) (extra map[string]int) {
	extra = map[string]int{}
	for _, r := range s.readAll("out", outputs) {
		extra[string(r.Key)]++
	}
	if len(extra) == 0 {
		s.t.Error("no transaction survived")
	}
	for _, name := range pipelines {
		for offset := range s.committed(name, "in") {
			key := fmt.Sprint(name, offset)
			if extra[key] != outputs {
				s.t.Fatalf("%s skips offset %d, which has %d outputs", name, offset, extra[key])
			}
			delete(extra, key)
		}
	}
	return extra
}

func TestFailoverIsConsistent(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := start(t, harness.Options{Nodes: 3, Properties: map[string]string{"group.initial.rebalance.delay.ms": "0"}}), start(t, harness.Options{})
		stop := lagBehindPipelines(from, to, 200*time.Millisecond)
		for _, n := range from.Nodes {
			n.Kill()
		}
		stop()
		to.Nodes[0].Kill() // only the stored checkpoint remains
		to.Nodes[0].Start()
		to.AwaitServing()
		to.run("mirror failover m --dry-run")
		if out := to.run("mirror failover m"); !strings.Contains(out, "exactly once") {
			t.Error("the report lacks the checkpoint")
		}
		if extra := checkOutputs(to); len(extra) > 0 {
			t.Errorf("outputs of inputs that will be processed again: %v", extra)
		}
	})
}

func TestFailoverDuringTheFirstCopy(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := start(t, harness.Options{}), start(t, harness.Options{})
		from.run("topic create small large --partitions 1")
		cl := from.newClient(kgo.TransactionalID("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
		for range 50 {
			must(t, cl.BeginTransaction())
			must(t, cl.ProduceSync(from.ctx(), &kgo.Record{Topic: "large", Value: make([]byte, 100_000)}).FirstErr())
			must(t, cl.EndTransaction(from.ctx(), kgo.TryCommit))
		}
		to.run("mirror create m --rate-limit 50KiB --from " + from.addr)
		to.await("mirror describe m", `large +0 +mirroring +[1-9]`)
		to.fails("mirror failover m", "no consistent state")
		to.run("mirror failover m --topics small")
		if out := to.run("mirror failover m --as-is"); !strings.Contains(out, "partly visible") {
			t.Error("no warning")
		}
		to.produce("large", "a", 1)
	})
}

func TestCopyingResumesWithoutAnOperator(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := start(t, harness.Options{}), start(t, harness.Options{})
		topics := []string{"drill", "app-repartition", "queue"}
		for _, topic := range topics {
			from.run("topic create --partitions 1 " + topic)
			from.produce(topic, "a", 5)
		}
		to.run("mirror create m --from " + from.addr)
		for _, topic := range topics {
			to.awaitEnd("m", topic, 0, 5)
		}
		to.run("mirror failover m --topics drill")
		to.run("topic delete drill")
		to.Nodes[0].Stop()
		for _, topic := range topics {
			from.produce(topic, "b", 7)
		}
		for _, topic := range topics[1:] {
			_, err := from.admin.DeleteRecords(from.ctx(), kadm.Offsets{topic: {0: {Topic: topic, At: 8}}})
			must(t, err)
		}
		from.commit("worker", "queue", 8)
		to.Nodes[0].Start()
		for _, topic := range topics {
			to.awaitEnd("m", topic, 0, 12)
		}
		to.run("mirror promote m --quiet-period 10ms")
		for _, topic := range topics {
			sameRecords(from, to, topic, 4)
		}
	})
}

func TestPromoteNamesHiddenGroups(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		from, to := start(t, harness.Options{Properties: map[string]string{"allow.everyone.if.no.acl.found": "true",
			"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}}), start(t, harness.Options{})
		from.run("topic create orders --partitions 1")
		from.produce("orders", "a", 5)
		from.commit("billing", "orders", 2)
		to.run("mirror create m --from " + from.addr)
		to.awaitOffset("billing", "orders", 2)
		for _, b := range []*kadm.ACLBuilder{kadm.NewACLs().Groups("billing"), kadm.NewACLs().Clusters()} {
			_, err := from.admin.CreateACLs(from.ctx(), b.Allow("User:other").AllowHosts("*").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpDescribe))
			must(t, err)
		}
		const promote = "mirror promote m --quiet-period 10ms --dry-run"
		to.await(promote, `(?s)group billing: not visible.*groups matching \.\*: the source hides`)
		to.run("mirror alter m --groups billing,absent")
		to.fails(promote, "not ready: group billing: cannot read offsets")
	})
}
