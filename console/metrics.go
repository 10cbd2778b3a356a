package console

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/tell"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The metrics that follow from the metadata state; names are kafka_exporter's where it has one.
var (
	descBrokers    = desc("kafka_brokers", "Live brokers.")
	descPartitions = desc("kafka_topic_partitions", "Partitions of a topic.", "topic")
	descOffline    = desc("barnabas_partitions_offline", "Partitions without a leader, or whose leader has not begun since `cluster recover`.")
	descLacking    = desc("barnabas_partitions_under_replicated", "Partitions that have a leader, and a replica that is not in sync.")
	descMembers    = desc("kafka_consumergroup_members", "Members of a group, of all kinds. Shown by the coordinator's node.", "consumergroup")
	descLagSum     = desc("kafka_consumergroup_lag_sum", "Lag of a group in all partitions of a topic. Shown by the coordinator's node.", "consumergroup", "topic")
	descRebalances = desc("barnabas_group_rebalances_total", "Rebalances that this node's coordinator carried out.", "reason", "kind")
	descGates      = desc("barnabas_gate_hold_seconds", "Requests of znode consumers that a gate has answered later, or otherwise, than ZooKeeper would.", "gate")
	descSessions   = desc("barnabas_zk_sessions", "Living ZooKeeper sessions in the cluster.")
	descZnodes     = desc("barnabas_zk_znodes", "Nodes that ZooKeeper clients see.")
	descEphemerals = desc("barnabas_zk_ephemerals", "Znodes that end with a session.")
	descZnodeBytes = desc("barnabas_zk_data_bytes", "About what znodes take of each node's memory: zookeeper.max.bytes bounds it.")
	descMetadata   = desc("barnabas_metadata_bytes", "About what offsets, groups, transactional ids and settings take of each node's memory: max.metadata.bytes bounds it.")
	descIndex      = desc("barnabas_raft_applied_index", "Last Raft entry that this node has applied.")
	descTerm       = desc("barnabas_raft_term", "Term of that entry.")
)

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

// gaugeFunc shows one series.
type gaugeFunc func(d *prometheus.Desc, value float64, labels ...string)

func gaugesTo(ch chan<- prometheus.Metric) gaugeFunc {
	return func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
}

// StateMetrics shows the metadata state of a node, and what its coordinator did. The functions are called at each scrape. What all nodes know alike
// comes from the controller alone: sums over the nodes are true. Without Controls (nil) all is shown that the state has.
type StateMetrics struct {
	View     func() *state.View
	Controls func() bool                                            // this node is the controller, and so the coordinator
	Ends     func(context.Context, []id.TopicPartition) []id.Offset // high watermarks, -1 where no leader tells; nil: no lag is shown
	Counts   func() groupcoord.Counts                               // of this node's coordinator
}

var _ prometheus.Collector = StateMetrics{}

// Describe lists the metrics.
func (StateMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descBrokers, descPartitions, descOffline, descLacking,
		descMembers, descLagSum, descRebalances, descGates, descSessions, descZnodes, descEphemerals, descZnodeBytes, descMetadata, descIndex, descTerm, descTransactions, descOpenFor} {
		ch <- d
	}
}

// Collect reads one view.
func (m StateMetrics) Collect(ch chan<- prometheus.Metric) {
	v := m.View()
	gauge := gaugesTo(ch)
	gauge(descIndex, float64(v.Index()))
	gauge(descTerm, float64(v.Term()))
	if m.Controls == nil || m.Controls() {
		m.groups(v, gauge)
		wholeCluster(v, gauge)
		transactions(v, time.Now(), gauge)
	}
	if m.Counts == nil {
		return
	}
	counts := m.Counts()
	for k, n := range counts.Rebalances {
		ch <- prometheus.MustNewConstMetric(descRebalances, prometheus.CounterValue, float64(n), k.Reason, k.Kind)
	}
	for gate, c := range counts.Gates {
		ch <- prometheus.MustNewConstSummary(descGates, uint64(c.Times), c.Held.Seconds(), nil, gate)
	}
}

// wholeCluster shows what all nodes know alike.
func wholeCluster(v *state.View, gauge gaugeFunc) {
	gauge(descBrokers, float64(len(v.LiveBrokers())))
	gauge(descSessions, float64(v.SessionCount()))
	gauge(descZnodes, float64(v.Nodes()))
	gauge(descEphemerals, float64(v.EphemeralCount()))
	gauge(descZnodeBytes, float64(v.ZnodeBytes()))
	gauge(descMetadata, float64(v.ClientBytes()))
	var all tell.Partitions
	v.Topics(func(t *state.Topic) bool {
		gauge(descPartitions, float64(t.Partitions), t.Name)
		v.Partitions(t.Name, func(_ int32, p *state.Partition) bool {
			leader := p.Leader
			if p.MetadataLost { // its leader waits for brokers, or for an operator
				leader = id.NoBroker
			}
			tell.Add(&all, leader, p.Replicas, p.ISR)
			return true
		})
		return true
	})
	gauge(descOffline, float64(all.Offline))
	gauge(descLacking, float64(all.UnderReplicated))
}

// groups shows groups' members and lag. A lag of which a part is not known is left out: it would look as if the group had caught up.
func (m StateMetrics) groups(v *state.View, gauge gaugeFunc) {
	ends := m.endsRead(v)
	v.Groups(func(g *state.Group) bool {
		members := len(g.Members)
		v.Members(g.Name, func(string, *state.Znode) bool { members++; return true })
		gauge(descMembers, float64(members), g.Name)
		lags, unknown := map[string]int64{}, map[string]bool{}
		v.Positions(g.Name, func(p state.Position) {
			if end, ok := ends[p.TopicPartition]; ok {
				lags[p.Topic] += p.Behind(end)
				unknown[p.Topic] = unknown[p.Topic] || end < 0
			}
		})
		for topic, lag := range lags {
			if !unknown[topic] {
				gauge(descLagSum, float64(lag), g.Name, topic)
			}
		}
		return true
	})
}

// endsRead asks where the partitions end that groups read.
func (m StateMetrics) endsRead(v *state.View) map[id.TopicPartition]id.Offset {
	if m.Ends == nil {
		return nil
	}
	ends := map[id.TopicPartition]id.Offset{}
	v.Groups(func(g *state.Group) bool {
		v.Positions(g.Name, func(p state.Position) {
			if _, ok := v.Partition(p.Topic, p.Partition); ok { // a group may have offsets of one that is gone
				ends[p.TopicPartition] = -1
			}
		})
		return true
	})
	of := slices.Collect(maps.Keys(ends))
	for i, end := range m.Ends(context.Background(), of) {
		ends[of[i]] = end
	}
	return ends
}
