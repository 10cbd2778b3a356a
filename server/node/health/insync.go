package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/node/control"
)

// These checks pace a rolling restart. A reason with Serves set only informs, and does not hold it up. A
// broker is demoted while its slow disk keeps it out of leadership, and out of the ISRs that can spare it.

// Behind implements admin.Node. It lists why it is not yet safe to stop the next node.
func (hm *Monitor) Behind() (why []admin.Reason) {
	why = hm.brokenLinks() // first, because it may wait
	v := hm.Raft.View()
	why = append(why, replicasBehind(v, hm.Life.BrokerID(), hm.Parts.Standing)...)
	outages := hm.outages()
	if i := slices.IndexFunc(outages, func(o partition.Outage) bool { return o.LogLost }); i >= 0 { // the last replica never leaves the ISR
		why = append(why, admin.Reason{
			Name: "replicas",
			Detail: fmt.Sprintf("this node leads partitions whose logs are missing or have failed, such as %s-%d: %s",
				outages[i].Topic, outages[i].Partition, outages[i].Cause),
		})
	}
	if control.AwaitsPromotion(v, hm.Raft.Members(), hm.Dir.Directory) {
		why = append(why, admin.Reason{
			Name:   "quorum",
			Detail: "the quorum lacks a voter, and this node has not been promoted yet; if this persists, see the controller's log",
		})
	}
	return why
}

// replicasBehind reports the broker's replicas that could not stand in for those of a stopped broker,
// grouped by what they wait for. A demoted replica that keeps up can, because a controlled shutdown
// waits until it has rejoined the ISR.
func replicasBehind(v *state.View, self id.BrokerID, standingOf func(id.TopicPartition) partition.Standing) (why []admin.Reason) {
	var faulty, leaderless, leaderOffline, catchingUp, standingBy []id.TopicPartition
	var fault error // of the first in faulty
	v.Topics(func(t *state.Topic) bool {
		v.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			inSync := slices.Contains(p.ISR, self)
			if !slices.Contains(p.Replicas, self) || inSync && len(p.Replicas) == 1 {
				return true
			}
			tp := id.TopicPartition{Topic: t.Name, Partition: n}
			leader, hasLeader := v.Broker(p.Leader)
			switch standing := standingOf(tp); {
			case standing.Fault != nil:
				faulty, fault = append(faulty, tp), cmp.Or(fault, standing.Fault)
			case inSync:
			case !hasLeader:
				leaderless = append(leaderless, tp)
			case v.InLostDir(leader, t.ID, n):
				leaderOffline = append(leaderOffline, tp)
			case standing.CaughtUp && v.Demoted(self) && canSpareDemoted(v, t.Name, p):
				standingBy = append(standingBy, tp)
			default:
				catchingUp = append(catchingUp, tp)
			}
			return true
		})
		return true
	})
	add := func(all []id.TopicPartition, safe bool, describe func(example string, p *state.Partition) string) {
		if len(all) > 0 {
			p, _ := v.Partition(all[0].Topic, all[0].Partition)
			detail := describe(fmt.Sprintf("%s-%d", all[0].Topic, all[0].Partition), p)
			why = append(why, admin.Reason{
				Name:   "replicas",
				Detail: display.Count(len(all), "partition") + " of this node " + detail,
				Serves: safe,
			})
		}
	}
	add(faulty, false, func(example string, _ *state.Partition) string {
		return fmt.Sprintf("cannot replicate, such as %s, and waiting helps only if the disk recovers or space is freed: %v", example, fault)
	})
	add(leaderless, false, func(_ string, p *state.Partition) string {
		return "cannot catch up without a leader: " + display.Leaderless(leaderless[0], p.ISR, p.Eligible)
	})
	add(leaderOffline, false, func(example string, p *state.Partition) string {
		return fmt.Sprintf("cannot catch up, such as %s, until the log directory of its leader on broker %d is online again", example, p.Leader)
	})
	add(catchingUp, false, func(example string, p *state.Partition) string {
		return fmt.Sprintf("not in sync yet, such as %s, which is catching up with broker %d", example, p.Leader)
	})
	add(standingBy, true, func(string, *state.Partition) string {
		return "outside the ISR because this broker is demoted, but up to date; another broker may stop"
	})
	return why
}

// canSpareDemoted reports whether an ISR is large enough without the demoted broker.
func canSpareDemoted(v *state.View, topic string, p *state.Partition) bool {
	s := stepaside.Situation{
		Fault:  stepaside.SlowDisk,
		Action: stepaside.LeaveISR,
		MinISR: v.MinISR(topic, p),
		Others: stepaside.Tally{Working: len(p.ISR)},
	}
	return stepaside.Decide(s) == stepaside.Go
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
func (hm *Monitor) brokenLinks() (why []admin.Reason) {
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
		why = append(why, admin.Reason{Name: "network", Detail: link})
	}
	return why
}
