package share

import (
	"context"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// elect begins a leader epoch.
func (c *cluster) elect(leader id.BrokerID, unclean bool, isr ...int32) {
	c.t.Helper()
	before, _ := c.View().Partition("t", 0)
	c.must(&statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: []*statepb.Election{
		{TopicId: topic[:], PartitionEpoch: int32(before.Epoch), Leader: int32(leader), Unclean: unclean, Isr: isr},
	}}}})
	if after, _ := c.View().Partition("t", 0); after.LeaderEpoch <= before.LeaderEpoch {
		c.t.Fatalf("no new leader epoch: %+v", after)
	}
}

func TestAcquisitionsLastWhileNoOtherLeaderWrites(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*cluster)
		want   string // what another member gets next
	}{
		"the leader stays": {func(c *cluster) { c.elect(1, false); c.elect(1, false) }, "[{5 9 1}]"},
		"another leader has written": {func(c *cluster) {
			c.elect(2, false)
			other := c.leader(2)
			fetched(t, other, "c", 5)
			if err := other.Acknowledge(t.Context(), part0, "c", accept(0, 1)); err != nil {
				t.Error(err)
			}
			c.elect(1, false)
		}, "[{2 9 1}]"},
		"an unclean election": {func(c *cluster) { c.elect(2, false, 2); c.elect(1, true, 1) }, "[{0 9 1}]"},
	} {
		c := newCluster(t, 1)
		c.write(0, 2)
		m := c.leader(1)
		fetched(t, m, "a", 5)
		test.change(c)
		if got := fetched(t, m, "b", 100); got != test.want {
			t.Errorf("%s: %s, want %s", name, got, test.want)
		}
	}
}

func TestAcknowledgementOutlastsTheLeaderEpochOfItsWrite(t *testing.T) {
	c := newCluster(t, 1)
	c.write(0, 2)
	m := c.leader(1)
	fetched(t, m, "a", 5)
	c.Intercept(func(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error) {
		c.Intercept(nil)
		c.elect(1, false) // a leader epoch begins just before the next proposal
		return c.Commit(ctx, cmd)
	})
	if err := m.Acknowledge(t.Context(), part0, "a", accept(0, 4)); err != nil {
		t.Error(err)
	}
	if got := fetched(t, c.leader(1), "b", 100); got != "[{5 9 1}]" {
		t.Errorf("after a restart: %s", got)
	}
}
