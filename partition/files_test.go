package partition

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestFileUsageCountsActivePartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions, most = 30, 8
		cfg := shortTimeouts
		cfg.OpenFiles = most
		c := newCluster(t, 1, cfg)
		b := c.brokers[1]
		write := func(n int32) {
			for p := range n {
				mustProduce(t, c.leader("t", p), "t", p, "record")
			}
			b.writeCachedRecords()
		}
		expect := func(when string, used int) {
			t.Helper()
			var users []usage.User
			if used > 0 {
				users = []usage.User{{Name: "t", Amount: used}}
			}
			if l := b.m.FileUsage(); l.Used != used || l.Max != most || !slices.Equal(l.Users, users) {
				t.Errorf("%s: %+v, want %d of %d", when, l, used, most)
			}
		}
		c.createTopic("t", 1, slices.Repeat([][]int32{{1}}, partitions)...)
		c.leader("t", partitions-1)
		expect("new partitions", 0)
		write(20)
		write(20)
		expect("more active partitions than files", 20)
		time.Sleep(activeFor / 2)
		write(3)
		time.Sleep(activeFor/2 + time.Second)
		expect("most have gone idle", 3)
		write(10)
		expect("some are active again", 10)
		b.stop()
		b.start()
		for p := range int32(partitions) {
			if _, err := c.leader("t", p).read("t", p, 0); err != nil {
				t.Fatal(err)
			}
		}
		expect("a restart and reads", 0)
		write(partitions)
		expect("writes after the restart", partitions)
	})
}
