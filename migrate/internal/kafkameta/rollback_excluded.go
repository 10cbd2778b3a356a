package kafkameta

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/setting"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/zkclient"
)

// A topic that was not adopted still has the ISRs that Kafka left. A broker that takes no part in the
// rollback returns without logs, and would win even a clean election there.

// protectExcluded removes such brokers from those ISRs, and turns unclean elections off.
func (w *writer) protectExcluded(ctx context.Context) error {
	if w.WithLogs == nil {
		return nil
	}
	absent := func(b id.BrokerID) bool { return !slices.Contains(w.WithLogs, b) }
	for _, name := range w.Excluded {
		t, _ := w.source.Topic(name) // it has no partitions if Kafka cannot read its znode either
		atRisk := false
		for n, p := range t.Partitions {
			withLogs := slices.DeleteFunc(slices.Clone(p.Replicas), absent)
			if len(withLogs) == 0 || len(withLogs) == len(p.Replicas) { // no replica can lose records to another
				continue
			}
			atRisk = true
			err := w.shrinkISR(ctx, fmt.Sprintf("%s/%s/partitions/%d/state", topicsPath, name, n), p, absent)
			if err != nil {
				return err
			}
		}
		if atRisk {
			err := w.forbidUncleanElections(ctx, name)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// shrinkISR leaves a partition offline if only absent brokers were in sync.
func (w *writer) shrinkISR(ctx context.Context, at string, p Partition, absent func(id.BrokerID) bool) error {
	isr := slices.DeleteFunc(slices.Clone(p.ISR), absent)
	if len(isr) == len(p.ISR) {
		return nil
	}
	leader := id.NoBroker
	switch {
	case slices.Contains(isr, p.Leader):
		leader = p.Leader
	case len(isr) > 0:
		leader = isr[0]
	}
	return w.replaceJSON(ctx, at, stateDoc{w.source.ControllerEpoch, leader, 1, p.LeaderEpoch + 1, isr})
}

func (w *writer) forbidUncleanElections(ctx context.Context, topic string) error {
	key := setting.UncleanLeaderElectionEnable.Name
	values := map[string]string{}
	maps.Copy(values, w.source.Config("topics", topic))
	if values[key] == "false" {
		return nil
	}
	values[key] = "false"
	return w.replaceJSON(ctx, configPath("topics", topic), configDoc{1, values})
}

// replaceJSON writes one of Kafka's znodes, whose parent exists. at is inside the chroot.
func (w *writer) replaceJSON(ctx context.Context, at string, doc any) error {
	data, err := json.Marshal(doc)
	if err != nil {
		return err
	}
	at = w.Chroot + at
	if _, exists := w.found[at]; !exists {
		return w.create(ctx, at, zkclient.Node{Data: data})
	}
	_, err = w.call(ctx, "write", at, jute.OpSetData, &jute.SetDataRequest{Path: at, Data: data, Version: -1})
	return err
}
