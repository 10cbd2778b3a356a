//go:build release

package operations

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

func TestPagesAgreeOnTheLag(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	harness.CreateTopic(t, c.Brokers(), "orders", 3, 1, nil)
	producer := harness.Client(t, c.Brokers(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	write := func(partition int32, n int) {
		var records []*kgo.Record
		for range n {
			records = append(records, &kgo.Record{Topic: "orders", Partition: partition})
		}
		if err := producer.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	write(0, 100)
	member := harness.Client(t, c.Brokers(), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	for read := 0; read < 100; {
		read += member.PollFetches(t.Context()).NumRecords()
	}
	fixture.Retry(t, member.CommitUncommittedOffsets)
	member.Close()
	for partition := range int32(3) {
		write(partition, 200)
	}

	b, groups := newBrowser(t), "http://"+c.Node(1).Admin+"/groups"
	b.open(groups)
	b.shows("tr", "billing", "600", "includes 400 records without a commit")
	b.open(groups + "/billing")
	b.shows("figure", "Lag", "600")
	b.shows("tr", "orders 1 none 200 200")
	b.open(groups + "/billing?lag")
	b.shows("h2", "Lag: 600")

	var trim kadm.Offsets
	trim.AddOffset("orders", 0, 250, -1)
	if _, err := kadm.NewClient(producer).DeleteRecords(t.Context(), trim); err != nil {
		t.Fatal(err)
	}
	const deleted = "The lag omits 150 records that retention or a trim deleted"
	b.open(groups)
	b.shows("tr", "billing", "450", "omits 150 records already deleted")
	b.auditAndCapture("groups-trimmed")
	b.open(groups + "/billing")
	b.shows("figure", "Lag", "450")
	b.shows("main", deleted)
	b.shows("tr", "orders 0 100 300 50", "150 more were deleted")
	b.auditAndCapture("group-trimmed")
	b.open(groups + "/billing?lag")
	b.shows("main", "Lag: 450", deleted)
}
