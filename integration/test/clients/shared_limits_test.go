package clients

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Applications fill the metadata, the znodes and the producer state. Others keep working, and the
// operator finds the cause, raises the limit and cleans up.
func TestLeaksAreContainedAndCleanedUp(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Properties: map[string]string{
			"max.metadata.bytes": "1048576", "zookeeper.max.bytes": "1048576", "max.producer.state.bytes": "10000"}})
		admin := c.Nodes[0].Admin
		harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
		fixture.OpenTransaction(t, c, "leak-open", "t")
		cl, session := harness.Client(t, c.Brokers()), fixture.DialZK(t, c.ZooKeeper())
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		run := func(want string, args ...string) {
			t.Helper()
			out, err := fixture.RunCLI(t, "", args...)
			must(err)
			fixture.WantContains(t, out, want)
		}
		doctorSays := func(want string) {
			t.Helper()
			testtool.Eventually(t, time.Minute, func() error {
				if out, _ := fixture.RunCLI(t, "", "cluster", "doctor", "-a", admin); !strings.Contains(out, want) {
					return fmt.Errorf("no %q in: %s", want, out)
				}
				return nil
			})
		}
		initID := func(name string) error {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID, req.TransactionTimeoutMillis = &name, 1000
			resp, err := req.RequestWith(t.Context(), cl)
			must(err)
			return kerr.ErrorForCode(resp.ErrorCode)
		}
		create := func(path string, bytes int, flags int32) error {
			_, err := session.Create(path, make([]byte, bytes), flags, zk.WorldACL(zk.PermAll))
			return err
		}
		// leak adds objects until one is rejected, and one more after raising the limit.
		leak := func(key, culprit string, add func(i int) error, bystander func()) (added int) {
			for ; add(added) == nil; added++ {
				if added > 100 {
					t.Fatalf("%s is not enforced", key)
				}
			}
			bystander()
			doctorSays("Largest users: " + culprit)
			run("", "config", "set", "-b", c.Bootstrap(), "broker", "all", key+"=9000000")
			must(add(added))
			return added + 1
		}

		ids := leak("max.metadata.bytes", "transactional IDs leak-<id>", func(i int) error { return initID(fmt.Sprintf("leak-%020000d", i)) }, func() {
			must(initID("payments"))
			for _, group := range []string{"old-1", "billing"} {
				must(kadm.NewClient(cl).CommitAllOffsets(t.Context(), group, kadm.Offsets{"t": {0: {Topic: "t", LeaderEpoch: -1}}}))
			}
		})
		must(create("/leak", 0, 0))
		must(create("/leak/lock", 0, zk.FlagEphemeral))
		must(create("/leak/jobs", 0, 0))
		znodes := leak("zookeeper.max.bytes", "/leak/jobs", func(i int) error { return create(fmt.Sprint("/leak/jobs/", i), 50_000, 0) },
			func() { must(create("/bystander", 60_000, 0)) })
		fixture.WantContains(t, fixture.AdminText(t, admin, "/limits"), "/leak/jobs")

		for _, k := range []struct {
			kind, match  string
			unused, kept int
		}{{"transactional-ids", "leak-", ids, 1}, {"groups", "old-<id>", 1, 0}, {"znodes", "/leak", znodes + 1, 1}} {
			cleanup := []string{"cluster", "cleanup", "-a", admin, k.kind, k.match}
			run(fmt.Sprintf("deleted 0\nkept %d ", k.unused+k.kept), cleanup...)
			fixture.AwaitCLI(t, fmt.Sprintf("would delete %d,", k.unused), append(cleanup, "--idle=1ms", "--dry-run")...)
			run(fmt.Sprintf("deleted %d,", k.unused), append(cleanup, "--idle=1ms")...)
			run(fmt.Sprintf("deleted 0\nkept %d ", k.kept), append(cleanup, "--idle=1ms")...)
		}

		// The offsets in a deleted topic stay charged to their group until it is cleaned up.
		harness.CreateTopic(t, c.Brokers(), "scratch", 1, 1, nil)
		run("", "config", "set", "-b", c.Bootstrap(), "topic", "scratch", "file.delete.delay.ms=86400000")
		for _, group := range []string{"old-2", "billing"} {
			must(kadm.NewClient(cl).CommitAllOffsets(t.Context(), group, kadm.Offsets{"scratch": {0: {Topic: "scratch", LeaderEpoch: -1}}}))
		}
		run("", "topic", "delete", "-b", c.Bootstrap(), "scratch")
		run("deleted 0\nkept 1 ", "cluster", "cleanup", "-a", admin, "groups", "old-")
		fixture.AwaitCLI(t, "deleted 1,", "cluster", "cleanup", "-a", admin, "groups", "old-", "--idle=1ms")
		run("1 group offset", "topic", "undelete", "-a", admin, "scratch")

		byName := harness.Client(t, c.Brokers(), kgo.MaxVersions(kversion.V3_0_0())) // later versions produce by topic ID
		for producer := range int64(60) {
			batch := fixture.Batch([][]byte{{1}}, func(b *kmsg.RecordBatch) { b.ProducerID, b.ProducerEpoch, b.FirstSequence = 5000+producer, 0, 0 })
			_, err := byName.Broker(1).Request(t.Context(), fixture.ProduceRequest("t", 0, batch))
			must(err)
		}
		doctorSays("Largest users: topic t")
		testtool.Eventually(t, time.Minute, func() error {
			if evicted := fixture.SumMetric(t, c.Nodes, "barnabas_producer_state_evictions_total"); evicted < 20 {
				return fmt.Errorf("%v of 60 producers were evicted, and 39 fit", evicted)
			}
			return nil
		})
	})
}

func TestLeakWithoutANamePatternSparesOtherClients(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Properties: map[string]string{"max.metadata.bytes": "1048576"}})
		harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
		commit := func(cl *kgo.Client, group string, bytes int) error {
			return kadm.NewClient(cl).CommitAllOffsets(t.Context(), group, kadm.Offsets{"t": {0: {Topic: "t", LeaderEpoch: -1, Metadata: strings.Repeat("x", bytes)}}})
		}
		leaking := harness.Client(t, c.Brokers(), kgo.ClientID("JOB"))
		for i := 0; commit(leaking, fmt.Sprintf("%c%c", 'a'+i/26, 'a'+i%26), 4000) == nil; i++ {
			if i > 250 {
				t.Fatal("the leak does not stop at the limit")
			}
		}
		if err := commit(harness.Client(t, c.Brokers(), kgo.ClientID("billing")), "billing", 0); err != nil {
			t.Errorf("another client's new group: %v", err)
		}
	})
}
