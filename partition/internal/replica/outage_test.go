package replica

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestFullDiskIsAnOutageAtOnceUnlessAnotherReplicaCanHelp(t *testing.T) {
	fullFollowers := func(x *fixture, brokers ...id.BrokerID) {
		for _, b := range brokers {
			pos := x.positionAt(0)
			pos.Leave = true
			pos.Fit = true
			x.fetchedBy(b, pos)
		}
	}
	observe := func(x *fixture) time.Duration {
		o, found := x.Obstacle()
		if !found {
			x.t.Error("there is no obstacle")
		}
		return o.Grace
	}
	runScenariosFrom(t, newLeader, observe, []scenario[time.Duration]{
		{"a follower can lead", func(x *fixture) { x.Dir.MarkFull(errDisk) }, electionGrace},
		{"none can", func(x *fixture) {
			fullFollowers(x, 2, 3)
			x.Dir.MarkFull(errDisk)
		}, 0},
		{"the ISR can spare a full follower", func(x *fixture) { fullFollowers(x, 2) }, electionGrace},
		{"it cannot", func(x *fixture) {
			x.configure(func(c *TopicConfig) { c.MinISR = 3 })
			fullFollowers(x, 2)
		}, 0},
	})
}
