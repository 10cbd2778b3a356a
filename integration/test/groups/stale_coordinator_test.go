package groups

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A coordinator is frozen while its successor accepts a commit. After resuming, it must not return
// the previous offset. Apache Kafka does, which is why `barnabas verify` reports offset ordering
// faults when Kafka brokers freeze.
func TestThawedCoordinatorReturnsNoStaleOffset(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		if old := staleOffsetsAfterResume(t, harness.Start(t, harness.Options{Nodes: 3})); old > 0 {
			t.Errorf("%d responses had the stale offset", old)
		}
	})
	if fixture.Long() {
		old := staleOffsetsAfterResume(t, harness.Start(t, harness.Options{Nodes: 3, Kafka44: true}))
		t.Logf("%d of Apache Kafka's responses had the stale offset", old)
	}
}

func staleOffsetsAfterResume(t *testing.T, c *harness.Cluster) (old int) {
	const name = "thaw" // of the group and the topic
	harness.CreateTopic(t, c.Brokers(), name, 1, 3, nil)
	commit := func(brokers []string, offset int64) (coordinator int32) {
		testtool.Eventually(t, harness.StartLimit, func() error {
			client, err := kgo.NewClient(harness.ClientOptions(brokers)...) // a new client has no cached coordinator
			if err != nil {
				return err
			}
			admin := kadm.NewClient(client)
			defer admin.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			if err := admin.CommitAllOffsets(ctx, name, kadm.Offsets{name: {0: {Topic: name, At: offset, LeaderEpoch: -1}}}); err != nil {
				return err
			}
			found := admin.FindGroupCoordinators(ctx, name)[name]
			coordinator = found.NodeID
			return found.Err
		})
		return coordinator
	}
	fetch := &kmsg.OffsetFetchRequest{Version: 7, Group: name, RequireStable: true, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: name, Partitions: []int32{0}}}}
	first := c.Node(int(commit(c.Brokers(), 1)))
	var conns []*fixture.RawConn
	for range 10 {
		conn := fixture.DialRaw(t, first.Kafka)
		if err := conn.RoundTrip(fetch, new(kmsg.OffsetFetchResponse)); err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
	}
	first.Pause()
	commit(slices.DeleteFunc(c.Brokers(), func(b string) bool { return b == first.Kafka }), 2)
	for _, conn := range conns {
		_ = conn.SetDeadline(time.Now().Add(harness.StartLimit))
		conn.WriteRequest(fetch)
	}
	first.Resume()
	for _, conn := range conns {
		var resp kmsg.OffsetFetchResponse
		if err := conn.ReadResponse(fetch, &resp); err != nil && !fixture.IsClosed(err) {
			t.Fatal(err)
		} else if err == nil && resp.ErrorCode == 0 && resp.Topics[0].Partitions[0].ErrorCode == 0 && resp.Topics[0].Partitions[0].Offset != 2 {
			old++
		}
	}
	c.AwaitServing()
	return old
}
