package admin

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Metrics derived from the metadata. Names match kafka_exporter's where it has an equivalent.
var (
	descBrokers    = desc("kafka_brokers", "Number of live brokers. Exported by the controller.")
	descBrokerInfo = desc("kafka_broker_info",
		"1 for each live broker, with its first advertised address. Exported by the controller.", "id", "address")
	descImbalance = desc("barnabas_partitions_not_preferred_leader",
		"Partitions led by a replica other than the preferred one. Exported by the controller.")
	descController = desc("barnabas_active_controller", "1 if this node is the controller, otherwise 0.")
	descPartitions = desc("kafka_topic_partitions", "Number of partitions of a topic. Exported by the controller.", "topic")
	descOffline    = desc("barnabas_partitions_offline",
		"Partitions without a leader, or whose leader does not serve them, for example after a disk failure or `cluster recover`. "+
			"Exported by the controller.")
	descUnderReplicated = desc("barnabas_partitions_under_replicated",
		"Partitions that have a leader and at least one replica outside the ISR. Exported by the controller.")
	descLost = desc("barnabas_partitions_lost_records",
		"Partitions that lost acknowledged records on every replica, until `topic repair` accepts the loss. "+
			"Exported by the controller.")
	descPaused = desc("barnabas_retention_paused",
		"1 while retention and compaction are paused, as after `cluster recover`, otherwise 0. "+
			"Exported by the controller.")
	descRebalances = desc("barnabas_group_rebalances_total",
		"Rebalances completed by this node's group coordinator.", "reason", "kind")
	descGates = desc("barnabas_gate_hold_seconds",
		"Time for which a rebalance gate delayed requests of ZooKeeper-based consumers. "+
			"The count includes responses that it changed.", "gate")
	descSessions   = desc("barnabas_zk_sessions", "Live ZooKeeper sessions in the cluster. Exported by the controller.")
	descZnodes     = desc("barnabas_zk_znodes", "Znodes visible to ZooKeeper clients. Exported by the controller.")
	descEphemerals = desc("barnabas_zk_ephemerals", "Ephemeral znodes. Exported by the controller.")
	descZnodeBytes = desc("barnabas_zk_data_bytes",
		"Estimated memory used by znodes on each node, limited by zookeeper.max.bytes. Exported by the controller.")
	descMetadata = desc("barnabas_metadata_bytes",
		"Estimated memory used by offsets, groups, transactional IDs, configuration and deleted topics on each node, limited by max.metadata.bytes. "+
			"Exported by the controller.")
	descIndex = desc("barnabas_raft_applied_index", "Index of the last Raft entry applied on this node.")
	descTerm  = desc("barnabas_raft_term", "Term of the last Raft entry applied on this node.")
)

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

// gaugeFunc emits one gauge series.
type gaugeFunc func(d *prometheus.Desc, value float64, labels ...string)

func gaugesTo(ch chan<- prometheus.Metric) gaugeFunc {
	return func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
}

// maxLabel bounds the bytes of a label that a client chose, since every series repeats it.
const maxLabel = 255

// nameLabel shortens a long group or transactional ID. A digest keeps the series of different IDs apart.
func nameLabel(name string) string {
	if len(name) <= maxLabel {
		return name
	}
	digest := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s%x", state.Clip(name), digest[:16])
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// StateMetrics exports metadata and group coordinator metrics, calling its functions at each
// scrape. Only the controller exports cluster-wide series, so that sums across nodes are correct.
// If Controls is nil, the node counts as the controller.
type StateMetrics struct {
	View     func() *state.View
	Controls func() bool                               // this node is the controller, and so the coordinator
	Logs     groupcoord.LagLookup                      // nil disables lag metrics
	Timings  func() []groupcoord.LagTiming             // of the partitions that this node leads; may be nil
	Counts   func() groupcoord.Counts                  // of this node's coordinator
	Unserved func(context.Context) []id.TopicPartition // partitions whose leaders do not serve them; may be nil
	Stream   *GroupStream                              // takes the series of groups; nil: Collect emits them
}

var _ prometheus.Collector = StateMetrics{}

// Describe implements prometheus.Collector.
func (StateMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descBrokers, descPaused, descLost, descBrokerInfo, familyOffsetSum.desc,
		descImbalance, descController, descPartitions, descOffline, descUnderReplicated,
		familyMembers.desc, familyLagSum.desc, familyZKSum.desc, familyZKLagSum.desc, descRebalances,
		descGates, descSessions, descZnodes, descEphemerals, descZnodeBytes,
		descMetadata, descIndex, descTerm, descTransactions, descOpenFor,
		familyRecords.desc, familyWithoutCommit.desc, familyDeleted.desc, familyPastEnd.desc,
		familySeconds.desc, familyLowerBound.desc, familySkipped.desc,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector, using a single metadata view.
func (m StateMetrics) Collect(ch chan<- prometheus.Metric) {
	v := m.View()
	gauge := gaugesTo(ch)
	gauge(descIndex, float64(v.Index()))
	gauge(descTerm, float64(v.Term()))
	controls := m.Controls == nil || m.Controls()
	gauge(descController, oneIf(controls))
	if controls {
		m.wholeCluster(v, gauge)
		emitTransactions(v, time.Now(), gauge)
	}
	measure := func() *groupSums { return m.groupSums(v, controls) }
	if m.Stream != nil {
		m.Stream.measureSums.Store(&measure)
	} else {
		measure().emit(seriesTo(ch))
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

// wholeCluster emits the cluster-wide series.
func (m StateMetrics) wholeCluster(v *state.View, gauge gaugeFunc) {
	gauge(descBrokers, float64(len(state.WithBrokerRole(v.LiveBrokers()))))
	for _, b := range state.WithBrokerRole(v.LiveBrokers()) {
		address := ""
		if len(b.Endpoints) > 0 {
			address = net.JoinHostPort(b.Endpoints[0].Host, strconv.Itoa(int(b.Endpoints[0].Port)))
		}
		gauge(descBrokerInfo, 1, strconv.Itoa(int(b.ID)), address)
	}
	gauge(descPaused, oneIf(v.RetentionPaused()))
	gauge(descSessions, float64(v.SessionCount()))
	gauge(descZnodes, float64(v.Nodes()))
	gauge(descEphemerals, float64(v.EphemeralCount()))
	gauge(descZnodeBytes, float64(v.ZnodeBytes()))
	gauge(descMetadata, float64(v.ClientBytes()))
	unserved := map[id.TopicPartition]bool{}
	if m.Unserved != nil {
		for _, tp := range m.Unserved(context.Background()) {
			unserved[tp] = true
		}
	}
	var all display.Partitions
	imbalance, lost := 0.0, 0.0
	v.Topics(func(t *state.Topic) bool {
		gauge(descPartitions, float64(t.Partitions), t.Name)
		v.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			leader := p.Leader
			if p.MetadataLost || unserved[id.TopicPartition{Topic: t.Name, Partition: n}] { // its leader waits for brokers, or for an operator
				leader = id.NoBroker
			}
			lost += oneIf(p.Loss != nil)
			imbalance += oneIf(p.Leader != id.NoBroker && p.Leader != p.Replicas[0])
			display.Add(&all, leader, p.Replicas, p.ISR)
			return true
		})
		return true
	})
	gauge(descLost, lost)
	gauge(descImbalance, imbalance)
	gauge(descOffline, float64(all.Offline))
	gauge(descUnderReplicated, float64(all.UnderReplicated))
}
