package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/arrival"
)

// clusterWithLookups starts a kfake broker with the topic t. Where respond returns true, it has filled in the response
// to a ListOffsets request for partition 0.
func clusterWithLookups(t *testing.T, respond func(*kmsg.ListOffsetsRequest, *kmsg.ListOffsetsResponseTopicPartition) bool) string {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(kmsg.ListOffsets.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		p := kmsg.NewListOffsetsResponseTopicPartition()
		if !respond(r.(*kmsg.ListOffsetsRequest), &p) {
			return nil, nil, false
		}
		resp := r.ResponseKind().(*kmsg.ListOffsetsResponse)
		resp.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{p}}}
		return resp, nil, true
	})
	return c.ListenAddrs()[0]
}

// allAreOlder responds to each lookup by arrival that no record is as new.
func allAreOlder(req *kmsg.ListOffsetsRequest, p *kmsg.ListOffsetsResponseTopicPartition) bool {
	arrival.SetPrecision(p, arrival.Precision{})
	return arrival.ClientTime(req) != 0
}

// kfake does not know the lookup by arrival, like a broker of an earlier release.
func TestLeaderThatIgnoresRecordsWithoutTimestamps(t *testing.T) {
	b := clusterWithLookups(t, func(req *kmsg.ListOffsetsRequest, p *kmsg.ListOffsetsResponseTopicPartition) bool {
		p.OldStyleOffsets = []int64{1} // by file times, only offset 0 is certainly older
		return req.Version == 0 && req.Topics[0].Partitions[0].Timestamp >= 0
	})
	cl, err := kgo.NewClient(kgo.SeedBrokers(b), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	untimed, now := time.UnixMilli(-1), time.Now()
	for _, at := range []time.Time{untimed, now.Add(-9 * time.Hour), now.Add(-5 * time.Hour), untimed, now} {
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Timestamp: at}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for ago, want := range map[string]string{"6h": "2", "2h": "3"} {
		r := run(t, "", "group", "reset-offsets", "g", "-t", "t", "--to", ago, "--export", "-b", b)
		if r.out != "t,0,"+want+"\n" || strings.Contains(r.err, "offset 3 may be older") != (want == "3") {
			t.Errorf("reset to %s: %+v", ago, r)
		}
		if got := mustRun(t, "", "consume", "-t", "t", "--offset", ago, "-n", "1", "-f", "%o", "-b", b); got != want {
			t.Errorf("consume from %s begins at %q", ago, got)
		}
	}
	if r := run(t, "", "topic", "trim", "t", "--to", "2h", "-b", b); r.failure == nil || !strings.Contains(r.failure.Error(), "leader of t-0 is too old") {
		t.Errorf("trim: %+v", r)
	}
	if got := mustRun(t, "", "consume", "-t", "t", "--from-beginning", "-e", "-f", "%o", "-b", b); got != "01234" {
		t.Errorf("the refused trim has left the offsets %s", got)
	}
}
