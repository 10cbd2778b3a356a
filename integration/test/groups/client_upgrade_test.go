package groups

import (
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
)

// A member of each client library joins a ZooKeeper-based consumer, replaces it, and is joined by
// another one. It reads exactly the partitions that are left to it.
func TestUpgradeWithEveryClient(t *testing.T) {
	t.Parallel()
	to := fixture.SharedTarget(t)
	for i, client := range slices.Concat(consumers.ClassicClients(), consumers.KIP848Clients()) {
		t.Run(client.Name, func(t *testing.T) {
			g := consumers.NewMixedGroup(t, to, fmt.Sprint("upgrade-", i))
			reads := func(want int) func() error {
				return func() error {
					records, _ := g.All["new"].Received(t)
					partitions := map[int32]bool{}
					for _, r := range records {
						partitions[r.Partition] = true
					}
					if len(partitions) != want {
						return fmt.Errorf("the new member has read %d partitions, want %d:\n%s", len(partitions), want, g.All["new"].Tail(5))
					}
					return nil
				}
			}
			g.StartOld()
			g.JoinOld("a")
			g.Until("the old consumer alone", func() error { return g.CheckAssigned(1, 0) })
			g.StartLoad()
			g.JoinUnnamed(client, "new")
			g.Until("both kinds", func() error { return g.CheckAssigned(1, 1) })
			g.Until("the new member reads its half", reads(6))
			g.LeaveOld("a")
			g.Until("the new member reads everything", reads(12))
			g.JoinOld("b")
			g.Until("an old consumer has returned", func() error { return g.CheckAssigned(1, 1) })
			g.Finish()
		})
	}
}
