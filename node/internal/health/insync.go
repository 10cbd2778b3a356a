package health

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/node/control"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Behind implements console.Node. It lists why it is not yet safe to stop the next node.
func (hm *Monitor) Behind() (why []console.Reason) {
	why = hm.brokenLinks() // first, because it may wait
	v := hm.Raft.View()
	why = append(why, replicasBehind(v, hm.Life.BrokerID())...)
	outages := hm.outages()
	if i := slices.IndexFunc(outages, func(o partition.Outage) bool { return o.LogLost }); i >= 0 { // the last replica never leaves the ISR
		why = append(why, console.Reason{Name: "replicas", Detail: fmt.Sprintf("this node leads partitions whose logs are missing or have failed, such as %s-%d: %s",
			outages[i].Topic, outages[i].Partition, outages[i].Cause)})
	}
	if control.AwaitsPromotion(v, hm.Raft.Members(), hm.Dir.Directory) {
		why = append(why, console.Reason{Name: "quorum", Detail: "the quorum lacks a voter, and this node has not been promoted yet; if this persists, see the controller's log"})
	}
	return why
}

// replicasBehind reports the broker's replicas that are outside their ISR. Those without a leader
// are listed separately, because waiting does not help them.
func replicasBehind(v *state.View, self id.BrokerID) (why []console.Reason) {
	var leaderless, catchingUp []id.TopicPartition
	v.Topics(func(t *state.Topic) bool {
		v.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			switch tp := (id.TopicPartition{Topic: t.Name, Partition: n}); {
			case !slices.Contains(p.Replicas, self) || slices.Contains(p.ISR, self):
			case p.Leader == id.NoBroker:
				leaderless = append(leaderless, tp)
			default:
				catchingUp = append(catchingUp, tp)
			}
			return true
		})
		return true
	})
	if len(leaderless) > 0 {
		p, _ := v.Partition(leaderless[0].Topic, leaderless[0].Partition)
		why = append(why, console.Reason{Name: "replicas", Detail: fmt.Sprintf("%s of this node cannot catch up without a leader: %s",
			display.Count(len(leaderless), "partition"), display.Leaderless(leaderless[0], p.ISR, p.Eligible))})
	}
	if len(catchingUp) > 0 {
		why = append(why, console.Reason{Name: "replicas", Detail: fmt.Sprintf("%s of this node not in sync yet, such as %s-%d",
			display.Count(len(catchingUp), "partition"), catchingUp[0].Topic, catchingUp[0].Partition)})
	}
	return why
}

// linkCheckLifetime is how long a result is reused. The probe is public, so its callers must not
// control how often peers are dialed.
const linkCheckLifetime = 250 * time.Millisecond

// linkCheck is the latest result of peers.Network.BrokenLinks.
type linkCheck struct {
	mu     sync.Mutex // held during a check
	ended  time.Time
	broken []string
}

// brokenLinks reports the live peers that could not replicate from this node or elect it. Being in
// sync does not rule that out, because a follower only makes outgoing connections.
func (hm *Monitor) brokenLinks() (why []console.Reason) {
	if !hm.Life.Serving.Load() { // Unready has the reason, and the metadata may be stale
		return nil
	}
	hm.links.mu.Lock()
	defer hm.links.mu.Unlock()
	if time.Since(hm.links.ended) > linkCheckLifetime {
		hm.links.broken = hm.Peers.BrokenLinks(context.Background())
		hm.links.ended = time.Now()
	}
	for _, link := range hm.links.broken {
		why = append(why, console.Reason{Name: "network", Detail: link})
	}
	return why
}
