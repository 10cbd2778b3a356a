package partition

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// scanOutagesFor scans once a second and returns the last result.
func scanOutagesFor(d time.Duration, scan func() []Outage) []Outage {
	for ; d > 0; d -= time.Second {
		scan()
		time.Sleep(time.Second)
	}
	return scan()
}

func TestLeaderWithoutItsRecordsIsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1}, []int32{1})
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, "a")
		b.stop()
		must(t, b.disk.Remove(segmentOf(t, b.disk)))
		b.start()
		got := scanOutagesFor(time.Minute, b.m.OutageScanner())
		if len(got) != 1 || got[0].Partition != 0 || !got[0].Offline || !strings.Contains(got[0].Cause, "mount it") {
			t.Errorf("outages: %+v", got)
		}
	})
}

func TestOnlyLastingCommitStallsAreOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{ReplicaLagMax: time.Hour})
		c.createTopic("t", 1, []int32{1, 2})
		leader, follower := c.leader("t", 0), c.brokers[2]
		mustProduce(t, leader, "t", 0, "a")
		follower.unreachable.Store(leader.id, true)
		time.Sleep(2 * time.Second)
		leader.produce("t", 0, -1, time.Second, batchOf(t, "b"))
		scan := leader.m.OutageScanner()
		if got := scanOutagesFor(10*time.Second, scan); got != nil {
			t.Errorf("after 10 s: %+v", got)
		}
		if got := scanOutagesFor(10*time.Second, scan); len(got) != 1 || got[0].Offline {
			t.Errorf("after 20 s: %+v", got)
		}
		follower.unreachable.Delete(leader.id)
		if got := scanOutagesFor(20*time.Second, scan); got != nil {
			t.Errorf("after the link is restored: %+v", got)
		}
	})
}
