package mirroring

import (
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

func TestVerifyCatchesPlantedDifferences(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		authorized := harness.Options{Properties: map[string]string{"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}}
		from, to := start(t, authorized), start(t, authorized)
		from.opts = append(from.opts, kgo.ProducerBatchCompression(kgo.NoCompression()))
		check := func(_ any, err error) { t.Helper(); must(t, err) }
		mayRead := func(user string) *kadm.ACLBuilder {
			return kadm.NewACLs().Topics("orders").ResourcePatternType(kadm.ACLPatternLiteral).Allow(user).AllowHosts("*").Operations(kadm.OpRead)
		}
		for _, topic := range []string{"orders", "busy", "dropped", "payments"} {
			check(from.admin.CreateTopic(from.ctx(), 1, 1, nil, topic))
			from.produce(topic, "value", 10)
		}
		producer := from.newClient(kgo.TransactionalID("t"), kgo.TransactionTimeout(10*time.Minute))
		for i := range 3 { // committed, aborted and open
			must(t, producer.BeginTransaction())
			must(t, producer.ProduceSync(from.ctx(), records("payments", "t", 2)...).FirstErr())
			if i < 2 {
				must(t, producer.EndTransaction(from.ctx(), i == 0))
			}
		}
		from.commit("billing", "orders", 4)
		check(from.admin.CreateACLs(from.ctx(), mayRead("User:alice")))
		to.run("mirror create m --acls --from " + from.addr)

		// The delay of a copy under traffic is no difference.
		var traffic sync.WaitGroup
		stop := make(chan struct{})
		traffic.Go(func() {
			for offset := int64(0); ; offset++ {
				select {
				case <-stop:
					return
				case <-time.After(20 * time.Millisecond):
				}
				if err := errors.Join(from.client.ProduceSync(t.Context(), records("busy", "b", 1)...).FirstErr(),
					from.admin.CommitAllOffsets(t.Context(), "moving", kadm.Offsets{"busy": {0: {Topic: "busy", At: offset, LeaderEpoch: -1}}})); err != nil {
					t.Error(err)
				}
			}
		})
		out, err := to.try("mirror verify m --wait 1m")
		close(stop)
		if traffic.Wait(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if out := to.run("mirror verify m --topics orders,payments"); !strings.Contains(out, "2 partitions, 26 records, 1 group offset") {
			t.Error("wrong counts")
		}
		to.fails("mirror verify m --topics order", "matches no")

		to.run("mirror pause m")
		to.Nodes[0].Stop()
		harness.AlterRecordIn(t, to.Nodes[0].FS(), filepath.Join(to.Nodes[0].Property("log.dirs"), "partitions", "orders-0"), "value6")
		to.Nodes[0].Start()
		to.AwaitServing()
		from.run("topic create new")
		check(from.admin.DeleteTopic(from.ctx(), "dropped"))
		check(from.admin.CreatePartitions(from.ctx(), 1, "payments"))
		from.produce("orders", "late", 2)
		check(from.admin.DeleteRecords(from.ctx(), kadm.Offsets{"orders": {0: {Topic: "orders", At: 3}}}))
		to.commit("billing", "orders", 9)
		from.commit("audit", "orders", 5)
		check(to.admin.AlterTopicConfigs(to.ctx(), []kadm.AlterConfig{{Name: "segment.ms", Value: new("60000")}}, "orders"))
		check(from.admin.AlterTopicConfigs(from.ctx(), []kadm.AlterConfig{{Name: "retention.ms", Value: new("-1")}}, "orders"))
		check(from.admin.DeleteACLs(from.ctx(), mayRead("User:alice")))
		check(from.admin.CreateACLs(from.ctx(), mayRead("User:bob")))
		want := []string{
			"acl TOPIC:LITERAL:orders ALLOW User:alice READ from *: only in the copy",
			"acl TOPIC:LITERAL:orders ALLOW User:bob READ from *: missing from the copy",
			"offset audit orders-0: 5 at the source, missing",
			"offset billing orders-0: 4 at the source and 9 in the copy",
			"range orders-0: the source ends at offset 12 and the copy at 10",
			"range orders-0: the source has deleted the offsets below 3, but the copy starts at 0",
			"records orders-0: 1 with different checksums, the first at offset 6",
			"setting orders retention.ms: -1 at the source",
			"setting orders segment.ms: 604800000 at the source and 60000",
			"topic dropped: missing from the source",
			"topic new: missing from the copy",
			"topic payments: the partition count is 2 at the source and 1",
		}
		out, err = to.try("mirror verify m --ignore busy-0")
		if t.Log(out); err == nil || strings.Count(out, "DIFFERENCE") != len(want) {
			t.Errorf("got the error %v, want %d differences", err, len(want))
		}
		for _, line := range want {
			if !strings.Contains(out, "DIFFERENCE "+line) {
				t.Errorf("not reported: %s", line)
			}
		}
	})
}
