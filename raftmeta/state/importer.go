package state

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// ImportHeader identifies an imported cluster and says where its counters continue.
type ImportHeader struct {
	ClusterID       string
	SourceZXID      id.ZXID // the last change at the source that is imported
	Term            id.Term // also the epoch of all later zxids
	ControllerEpoch int32
	NextProducerID  int64
	WallMs          int64
}

// Importer builds the first state of a cluster that replaces Kafka and ZooKeeper. Call its methods
// in the order of this file. The cluster clock starts at zero, so every retention period and
// timeout starts again.
type Importer struct {
	s     *State
	stats map[string]Stat // of the source; applied last, because adding a child changes its parent
}

// NewImporter starts a state at index 1 and, like every new cluster, at MaxLevel.
func NewImporter(h ImportHeader) *Importer {
	s := New()
	s.index, s.wallMs = 1, h.WallMs
	s.meta = meta{Controller: id.NoBroker, ZXID: h.SourceZXID, WallMs: h.WallMs,
		ControllerEpoch: h.ControllerEpoch, NextProducer: h.NextProducerID}
	s.clusterOwner.bootstrap(&statepb.Bootstrap{ClusterId: h.ClusterID, Level: MaxLevel})
	s.term = h.Term
	s.sharedZXID = s.zxid()
	return &Importer{s: s, stats: map[string]Stat{}}
}

// AddBroker adds a node that has yet to register.
func (im *Importer) AddBroker(b Broker) {
	im.s.brokersOwner.adoptBroker(b)
}

// AddTopic adds a topic with the Replicas, ISR and LeaderEpoch of each partition. The first member
// of an ISR that registers becomes the leader.
func (im *Importer) AddTopic(name string, topicID id.TopicID, partitions []Partition) error {
	return im.s.topicsOwner.adoptTopic(name, topicID, partitions)
}

// AddConfig sets the dynamic configuration of an entity.
func (im *Importer) AddConfig(typ, name string, values map[string]string) error {
	c := &statepb.SetConfig{Type: typ, Name: name, Replace: true}
	for key, value := range values { // writeConfig sorts them
		c.Entries = append(c.Entries, &statepb.ConfigEntry{Name: key, Value: value})
	}
	if r := im.s.configsOwner.setConfig(c); r.Code != statepb.Code_OK {
		return fmt.Errorf("configuration of %s %s: %s", typ, name, r.Text)
	}
	return nil
}

// AddZnode adds a persistent znode after its parent, with its Data, Null, ACL and Stat. An offset
// znode becomes a committed offset.
func (im *Importer) AddZnode(path string, z Znode, container bool, ttlMs int64) error {
	s := im.s
	s.changes = s.changes[:0]
	if !IsRoot(path) {
		if r := s.znodesOwner.createZnode(0, &statepb.CreateZnode{Path: path, Data: z.Data, Null: z.Null, Container: container, TtlMs: ttlMs}); r.Code != statepb.Code_OK {
			return fmt.Errorf("znode %s: %s", path, r.Text)
		}
	}
	if s.znodesOwner.adoptContent(path, &z) {
		im.stats[path] = z.Stat
		return nil
	}
	s.offsetsOwner.adoptOffsetStat(ParsePath(path), z.Stat)
	return nil
}

// AddGroup adds the classic members and the generation of a group.
func (im *Importer) AddGroup(g Group) {
	g.Version, g.Members = uint64(im.s.index), slices.Clone(g.Members)
	for i, m := range g.Members {
		row := *m
		row.bytes = row.size()
		g.Members[i] = &row
	}
	im.s.groupsOwner.putGroupRow(&g)
}

// GroupOffset is an offset with its group and topic.
type GroupOffset struct {
	Group, Topic string
	Offset       Offset
}

// AddOffset adds or replaces a committed offset. It keeps its Mtime.
func (im *Importer) AddOffset(o GroupOffset) {
	row := o.Offset
	row.Since = uint64(im.s.index)
	im.s.offsetsOwner.putOffset(o.Group, o.Topic, &row, im.s.zxid())
	row.Mtime = o.Offset.Mtime
	im.s.changes = im.s.changes[:0]
}

// AddTransaction adds a transactional id with its ID, Producer, TimeoutMs, Phase, BeganWall and
// Partitions. pending are the offsets of an open transaction.
func (im *Importer) AddTransaction(t Transaction, pending []GroupOffset) {
	im.s.transactionsOwner.adoptTransaction(t, pending)
}

// Finish returns the state. The Importer must not be used afterwards.
func (im *Importer) Finish() *State {
	s := im.s
	s.znodesOwner.adoptStats(im.stats)
	s.znodesOwner.recountQuotas()
	s.sharedZXID, s.changes = 0, nil
	s.view = s.freeze()
	return s
}

// FirstZXID is the zxid of the cluster's bootstrap. A znode with a lower one was imported.
func (v *View) FirstZXID() id.ZXID {
	if z, ok := v.Znode("/cluster/id"); ok {
		return z.Stat.Czxid
	}
	return 0
}

// PendingOffsets returns the offsets that an open transaction would commit now.
func (v *View) PendingOffsets(t *Transaction) (pending []GroupOffset) {
	for _, g := range t.Groups {
		row, ok := v.staged.get(keyName(g) + t.ID)
		if !ok {
			continue
		}
		for _, o := range row.rows {
			_, exists := v.TopicByID(o.topicID)
			if now, ok := v.Offset(g, o.topic, o.offset.Partition); exists && (!ok || now.Mzxid <= o.offset.Mzxid) {
				pending = append(pending, GroupOffset{g, o.topic, o.offset})
			}
		}
	}
	return pending
}

// Lifetime reports whether a znode is a container, and its time to live or 0.
func (s *Stat) Lifetime() (container bool, ttlMs int64) {
	return s.EphemeralOwner == containerOwner, s.timeToLive()
}
