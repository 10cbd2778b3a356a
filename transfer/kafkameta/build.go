package kafkameta

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// Build fills a state.Importer with the brokers, topics (build_topics.go), settings, znodes, groups and
// transactions (build_groups.go). It must give the same result for the same Input, so it reads no clock.

// Input is what the hosts have found after Kafka stopped. The order within its lists does not matter.
type Input struct {
	Cluster      *Cluster
	Release      Release
	Coordinators []*CoordinatorState
	Nodes        []state.Broker // ID, Directory, addresses, Rack and ControllerOnly
	Logs         map[id.BrokerID][]kafkalog.Summary
	Properties   map[string]string // of one broker
	Now          time.Time
	// Rehearsal means that Logs and Coordinators are those of one running broker.
	Rehearsal bool
}

// Result is the first state of the adopted cluster.
type Result struct {
	Snapshot *state.Snapshot
	View     *state.View                            // of the Snapshot
	Leaders  map[id.TopicPartition]kafkalog.Summary // the authoritative logs
	Findings []Finding                              // warnings, in addition to the Cluster's
	Separate []string                               // the groups whose two sides are kept separate
}

// zooKeeperEpochMargin covers the elections that an ensemble may hold after it was read: its
// clients must not have seen a higher zxid than ours.
const zooKeeperEpochMargin = 1000

// builder has the state of one call of Build.
type builder struct {
	Input
	findings
	importer     *state.Importer                                        // receives the rows of the first state
	logs         map[id.TopicPartition]map[id.BrokerID]kafkalog.Summary // of all replicas
	leaders      map[id.TopicPartition]kafkalog.Summary                 // the authoritative log of each adopted partition
	groups       []Group                                                // sorted, one for each name
	separate     map[string]bool                                        // the groups whose znodes and Kafka offsets stay apart (sides.go)
	transactions []Transaction                                          // sorted, one for each transactional ID
}

// Build makes the first state. It fails if the Cluster has blockers, or an authoritative log is missing.
func Build(in Input) (*Result, error) {
	if err := blockers(in.Cluster.Findings); err != nil {
		return nil, err
	}
	b := &builder{Input: in, findings: findings{}, leaders: map[id.TopicPartition]kafkalog.Summary{}, separate: map[string]bool{}}
	b.indexLogs()
	b.mergeInternalTopics()
	b.importer = state.NewImporter(b.header())
	b.addBrokers()
	for _, step := range []func() error{b.addTopics, b.addConfigs, b.separateSides, b.addZnodes} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	b.addGroups()
	b.addTransactions()
	found := b.list()
	if err := blockers(found); err != nil {
		return nil, err
	}
	separate := sortedKeys(b.separate)
	if len(separate) > 0 {
		found = append(found, SeparateSidesFinding(separate))
	}
	s := b.importer.Finish()
	return &Result{s.Snapshot(), s.View(), b.leaders, found, separate}, nil
}

// header puts every counter above all values that clients and logs may hold.
func (b *builder) header() state.ImportHeader {
	// The upper 32 bits of a zxid are ZooKeeper's epoch, and in barnabas the Raft term.
	c := b.Cluster
	h := state.ImportHeader{ClusterID: c.ID(), SourceZXID: id.ZXID(c.Zxid), Term: id.Term(max(c.Zxid, c.IssuedZxid)>>32) + zooKeeperEpochMargin,
		ControllerEpoch: c.ControllerEpoch, NextProducerID: c.NextProducerID, WallMs: b.Now.UnixMilli()}
	// The coordinator epoch in markers is the controller epoch in barnabas, and the internal
	// partition's leader epoch in Kafka.
	for _, name := range []string{OffsetsTopic, TransactionsTopic} {
		t, _ := c.Topic(name)
		for _, p := range t.Partitions {
			h.ControllerEpoch = max(h.ControllerEpoch, int32(p.LeaderEpoch))
		}
	}
	for _, logs := range b.Logs {
		for _, l := range logs {
			h.ControllerEpoch = max(h.ControllerEpoch, l.MaxCoordinatorEpoch)
			h.NextProducerID = max(h.NextProducerID, l.MaxProducerID+1)
		}
	}
	for _, t := range b.transactions {
		h.NextProducerID = max(h.NextProducerID, t.Producer.ID+1)
	}
	h.ControllerEpoch++
	return h
}

func (b *builder) addBrokers() {
	for _, n := range b.Nodes {
		b.importer.AddBroker(n)
	}
	for _, broker := range b.Cluster.BrokerIDs() {
		if !slices.ContainsFunc(b.Nodes, func(n state.Broker) bool { return n.ID == broker }) {
			b.importer.AddBroker(state.Broker{ID: broker})
			b.warn("brokers have replicas but are not adopted",
				"join each with a new data directory and --replace, or reassign its partitions", brokerName(broker))
		}
	}
}

func (b *builder) addConfigs() error {
	// A broker that lacks the kept defaults, such as a new one of version 0.6.0, would delete records early without this one.
	if format := impliedFormat(b.Release, b.Properties); format != "" && b.Cluster.Config("brokers", state.AllBrokers) == nil {
		if err := b.importer.AddConfig("brokers", state.AllBrokers, map[string]string{formatKey: format}); err != nil {
			return err
		}
	}
	for _, typ := range sortedKeys(b.Cluster.Configs) {
		for _, name := range sortedKeys(b.Cluster.Configs[typ]) {
			if _, exists := b.Cluster.Topic(name); typ == "topics" && exists {
				continue // added with the topic
			}
			if err := b.importer.AddConfig(typ, name, b.Cluster.Config(typ, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *builder) addZnodes() error {
	for session, timeoutMs := range b.Cluster.Sessions {
		if timeoutMs > 0 {
			b.importer.AddSession(id.SessionID(session), jute.DerivedPassword(session), timeoutMs)
		}
	}
	for _, path := range sortedKeys(b.Cluster.Znodes) {
		n := b.Cluster.Znodes[path]
		z := state.Znode{Data: n.Data, Null: n.Data == nil, Stat: importedStat(n.Stat), ChildDeletedMs: min(b.Cluster.ChildDeletedMs[path], b.Now.UnixMilli())}
		z.Stat.Creates, z.Stat.EphemeralOwner = n.Creates, n.Session
		for _, a := range n.ACL {
			z.ACL = append(z.ACL, state.ACL(a))
		}
		if err := b.importer.AddZnode(path, z, n.Container, n.TTL); err != nil {
			return err
		}
	}
	return nil
}

func importedStat(s zkclient.Stat) state.Stat {
	return state.Stat{
		Czxid:    id.ZXID(s.Czxid),
		Mzxid:    id.ZXID(s.Mzxid),
		Pzxid:    id.ZXID(s.Pzxid),
		Ctime:    s.Ctime,
		Mtime:    s.Mtime,
		Version:  s.Version,
		Aversion: s.Aversion,
	}
}
