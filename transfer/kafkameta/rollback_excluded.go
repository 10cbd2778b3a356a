package kafkameta

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// A topic that was not adopted still has the ISRs that Kafka left. A broker that takes no part in the
// rollback returns without logs, and would win even a clean election there.
//
// w.Excluded names those topics, and w.WithLogs the brokers that take part. w.source and w.found are the cluster
// and the znodes as ZooKeeper has them before the rollback's changes.

// protectExcluded writes the result of excludedChanges. The parents of its znodes exist.
func (w *writer) protectExcluded(ctx context.Context) error {
	changes := w.excludedChanges()
	for _, at := range sortedKeys(changes) {
		var err error
		if _, exists := w.found[at]; exists {
			_, err = w.call(ctx, "write", at, jute.OpSetData, &jute.SetDataRequest{Path: at, Data: changes[at], Version: -1})
		} else {
			err = w.create(ctx, at, zkclient.Node{Data: changes[at]})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// excludedChanges removes such brokers from those ISRs, and turns unclean elections off. It returns the
// new data by absolute path.
func (w *writer) excludedChanges() map[string][]byte {
	changes := map[string][]byte{}
	if w.WithLogs == nil {
		return changes
	}
	change := func(inChroot string, doc any) {
		changes[w.Chroot+inChroot], _ = json.Marshal(doc) // only strings and integers
	}
	absent := func(b id.BrokerID) bool { return !slices.Contains(w.WithLogs, b) }
	key := setting.UncleanLeaderElectionEnable.Name
	for _, name := range w.Excluded {
		t, _ := w.source.Topic(name) // it has no partitions if Kafka cannot read its znode either
		atRisk := false
		for n, p := range t.Partitions {
			withLogs := slices.DeleteFunc(slices.Clone(p.Replicas), absent)
			if len(withLogs) == 0 || len(withLogs) == len(p.Replicas) { // no replica can lose records to another
				continue
			}
			atRisk = true
			if slices.ContainsFunc(p.ISR, absent) {
				change(fmt.Sprintf("%s/%s/partitions/%d/state", topicsPath, name, n), w.shrinkISR(p, absent))
			}
		}
		values := map[string]string{}
		maps.Copy(values, w.source.Config("topics", name))
		if atRisk && values[key] != "false" {
			values[key] = "false"
			change(configPath("topics", name), configDoc{1, values})
		}
	}
	return changes
}

// shrinkISR leaves a partition offline if only absent brokers were in sync.
func (w *writer) shrinkISR(p Partition, absent func(id.BrokerID) bool) stateDoc {
	isr := slices.DeleteFunc(slices.Clone(p.ISR), absent)
	leader := id.NoBroker
	switch {
	case slices.Contains(isr, p.Leader):
		leader = p.Leader
	case len(isr) > 0:
		leader = isr[0]
	}
	return stateDoc{w.source.ControllerEpoch, leader, 1, p.LeaderEpoch + 1, isr}
}
