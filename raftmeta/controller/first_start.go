package controller

import (
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// firstStartWait is how long after the first broker of a migrated cluster the others may register
// without losing their leaderships.
const firstStartWait = 10 * time.Second

// firstStart is the time in which the brokers of a cluster that was migrated from Kafka open their logs.
// Until it is over, partitions wait for the brokers that led them in Kafka, and the sessions that were imported
// from ZooKeeper do not age while their clients have yet to reconnect.
type firstStart struct {
	over     bool
	deadline time.Duration // 0 until a broker is live
}

// trackFirstStart keeps the imported sessions alive, and ends the first start once every imported broker has
// registered or the deadline has passed. In a cluster that was not migrated, the first call ends it.
func (c *Controller) trackFirstStart(now time.Duration) {
	f := &c.firstStart
	if f.over {
		return
	}
	awaited := false
	for b := range c.view.Brokers {
		awaited = awaited || b.AwaitsFirstStart()
		if b.Liveness == state.Live && !b.ControllerOnly && f.deadline == 0 {
			f.deadline = now + firstStartWait
		}
	}
	for s := range c.view.Sessions {
		if s.AwaitsClient() {
			c.sessions.touch(s.ID, now)
		}
	}
	f.over = !awaited || f.deadline != 0 && now >= f.deadline
}
