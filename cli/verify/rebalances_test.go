package verify

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Each join counts as a rebalance, and the count never exceeds the group's epoch.
func TestRebalancesAreCounted(t *testing.T) {
	t.Parallel()
	for protocol, balancer := range map[string]kgo.Opt{"classic": kgo.Balancers(kgo.CooperativeStickyBalancer()), "consumer": kgo.ServerSideBalancer()} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			gs, c, _ := withTwoPartitions(t)
			g := gs.add(protocol)
			for joined := 1; joined <= 3; joined++ {
				if err := gs.startMember(g, fmt.Sprint(joined), balancer); err != nil {
					t.Fatal(err)
				}
				testtool.Eventually(t, time.Minute, func() error {
					if n := gs.mostRebalances(); n < joined {
						return fmt.Errorf("%d rebalances with %d members", n, joined)
					}
					return nil
				})
			}
			if counted, had := gs.mostRebalances(), c.GroupInfo(g.name).Epoch; counted > int(had) {
				t.Errorf("%d rebalances in %d generations", counted, had)
			}
		})
	}
}

func TestRebalanceThatBothMembersSeeCountsOnce(t *testing.T) {
	r := newRun(newLoad(t.Context(), Options{}))
	numbered, old := r.groups.add("classic").rebalances, r.groups.add(zkGroupSuffix).rebalances
	for _, generation := range []int32{1, 1, 4, 3, 4} {
		numbered.reached(generation)
	}
	for i, step := range []struct {
		members string
		most    int
	}{{"ab", 3}, {"ba", 3}, {"ab", 3}, {"ab", 4}, {"ba", 5}, {"b", 6}, {"b", 7}, {"ab", 8}} {
		for _, member := range step.members {
			old.reachedNext(string(member))
		}
		if got := r.Numbers().Rebalances; got != step.most {
			t.Errorf("step %d: %d rebalances, want %d", i, got, step.most)
		}
	}
}
