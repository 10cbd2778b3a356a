package backup

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
)

// TestPointsAreConsistentUnderKills restores points that were taken while brokers lost power.
func TestPointsAreConsistentUnderKills(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		kills, samples := 2, 5
		if fixture.Long() {
			kills, samples = 6, 30
		}
		store := newDirectory(t).settings()
		live := prepare(t, harness.Options{Nodes: 3, Struck: true}, store)
		live.startNodes()
		load := startWorkload(live, 100*time.Millisecond, tiered...)
		load.awaitProgress(20, modernGroup, copierGroup)
		first := live.backUp()
		for i := range kills {
			victim := live.Node((live.controller().ID-1+i%2)%3 + 1) // the controller and another node in turn
			victim.Kill()
			load.awaitProgress(30, modernGroup)
			live.awaitRound()
			live.startNodes()
			harness.AwaitInSync(t, live.Brokers())
		}
		load.awaitCompaction()
		live.awaitRound()
		h := load.stop()
		live.run("backup verify")
		points := slices.DeleteFunc(live.completePoints(), func(p backupapi.Point) bool { return p.Time.Before(first.Time) })
		live.destroy()

		for i := range samples {
			point := points[i*(len(points)-1)/(samples-1)]
			c := start(t, 1, store)
			c.run("cluster restore --drill --at " + point.Name)
			im := c.image()
			if err := h.check(im, point.Time); err != nil {
				t.Fatalf("point %s: %v", point.Name, err)
			}
			if i == 0 { // the check must notice a stale restore
				if err := h.check(im, time.Now()); !errors.Is(err, errLost) {
					t.Fatalf("checking the first point against the whole history: got %v, want %v", err, errLost)
				}
			}
			c.destroy()
		}
	})
}
