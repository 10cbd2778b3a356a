package partition

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// A restarted node has only its own clock until a majority of the voters responds.
func TestRetentionIgnoresAClockThatNoVoterConfirms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := fastRetention
		cfg.RetentionMs = 1000
		c := newCluster(t, 1, cfg)
		c.brokers[1].stop()
		c.clock.date = date.New(c.clock)
		c.brokers[1].start()
		c.createTopic("t", 1, []int32{1})
		must(t, c.leader("t", 0).produce("t", 0, -1, time.Minute, batchAt(t, time.Now(), 400)).Err)
		time.Sleep(time.Minute)
		if got := c.logStart(1); got != 0 {
			t.Errorf("the log starts at %d, want 0", got)
		}
		c.clock.confirm()
		eventually(t, "the record to expire", func() bool { return c.logStart(1) == 1 })
	})
}
