package health

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

const (
	// methodOffline has no payload. The response lists the partitions that the node leads but does
	// not serve, as JSON.
	methodOffline      = "partition.offline"
	outageScanInterval = time.Second
)

// outages lists the partitions that this node leads and clients cannot use. The result is shared.
// If the scan blocks on a disk, it is the previous result.
func (hm *Monitor) outages() []partition.Outage { return hm.outagesQuery.get(hm.scanOutages) }

// WatchOutages keeps the scanner's timers running between health checks.
func (hm *Monitor) WatchOutages(ctx context.Context) error {
	beat := clock.NewBeat(hm.Clock, outageScanInterval)
	defer beat.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-beat.C:
			beat.Next()
			hm.outages()
		}
	}
}

// availabilityReasons reports the partitions that clients cannot use.
func (hm *Monitor) availabilityReasons() []admin.Reason {
	if _, epoch := hm.Life.BrokerEpoch(); epoch == 0 { // the metadata may be stale
		return nil
	}
	why := replicationReasons(hm.Raft.View(), hm.Life.BrokerID(), hm.Peers.IsController())
	if all := hm.outages(); len(all) > 0 {
		example := all[max(slices.IndexFunc(all, func(o partition.Outage) bool { return o.Offline }), 0)]
		why = append(why, admin.Reason{
			Name: display.ReasonUnavailable,
			Detail: fmt.Sprintf("clients cannot use %s led by this node, such as %s-%d: %s",
				display.Count(len(all), "partition"), example.Topic, example.Partition, example.Cause),
		})
	}
	return why
}

// replicationReasons reports the outages that the metadata shows. A partition without a leader is
// reported by its replicas and, since they may all be down, by the controller.
func replicationReasons(v *state.View, self id.BrokerID, controller bool) (why []admin.Reason) {
	var leaderless, underMinISR, lost []id.TopicPartition
	v.Topics(func(t *state.Topic) bool {
		v.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			tp := id.TopicPartition{Topic: t.Name, Partition: n}
			if p.Loss != nil && slices.Contains(p.Replicas, self) {
				lost = append(lost, tp)
			}
			switch {
			case p.Leader == id.NoBroker && (controller || slices.Contains(p.Replicas, self)):
				leaderless = append(leaderless, tp)
			case p.Leader == self && len(p.ISR) < len(p.Replicas) && len(p.ISR) < v.MinISR(t.Name, p):
				underMinISR = append(underMinISR, tp)
			}
			return true
		})
		return true
	})
	add := func(name, problem string, all []id.TopicPartition, advise func(id.TopicPartition, *state.Partition) string) {
		if len(all) > 0 {
			example, _ := v.Partition(all[0].Topic, all[0].Partition)
			why = append(why, admin.Reason{Name: name, Detail: fmt.Sprintf("%s %s, such as %s-%d: %s",
				display.Count(len(all), "partition"), problem, all[0].Topic, all[0].Partition, advise(all[0], example))})
		}
	}
	add(display.ReasonNoLeader, "without a leader", leaderless, func(tp id.TopicPartition, p *state.Partition) string {
		return display.Leaderless(tp, p.ISR, p.Eligible)
	})
	add(display.ReasonMinISR, "below min.insync.replicas, where acks=all writes fail",
		underMinISR, func(id.TopicPartition, *state.Partition) string {
			return "`barnabas cluster doctor` names the brokers that it waits for, and what each of them needs"
		})
	add(display.ReasonLoss, "with missing records", lost, func(tp id.TopicPartition, p *state.Partition) string {
		return display.Loss(tp, p.Loss.From, p.Loss.To)
	})
	return why
}

func (hm *Monitor) offlineHere() (offline []id.TopicPartition) {
	for _, o := range hm.outages() {
		if o.Offline {
			offline = append(offline, o.TopicPartition)
		}
	}
	return offline
}

func (hm *Monitor) handleOffline(context.Context, peer.Peer, []byte) ([]byte, error) {
	return json.Marshal(hm.offlineHere())
}

// Unserved is admin.StateMetrics.Unserved. A broker that does not respond is about to be fenced,
// or runs an older version.
func (hm *Monitor) Unserved(ctx context.Context) []id.TopicPartition {
	all := hm.offlineHere()
	for _, response := range peers.Query[[]id.TopicPartition](ctx, hm.Peers, peers.Request{Method: methodOffline}) {
		all = append(all, response.Value...)
	}
	return all
}
