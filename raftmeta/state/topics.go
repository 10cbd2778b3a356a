package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// topicsTables are written only by topicsOwner.
type topicsTables struct {
	topics     table[*Topic]        // by name
	names      table[*Topic]        // by ID: the same rows as topics
	partitions table[*partitions]   // by partitionsKey: exactly Topic.Partitions for each topic
	deleted    table[*marker]       // by keyU64(zxid of the deletion) and topic ID: the last topics that were deleted
	restorable table[*DeletedTopic] // by DeletedTopic.key, indexed by topic ID; no ID is also in names

	partitionCounts
}

type partitionCounts struct {
	total  int // partitions of all topics
	moving int // partitions being reassigned
}

// topicsOwner owns topics and their partitions, from creation until their deletion is final.
type topicsOwner struct {
	*applying
	*topicsTables

	brokersOwner interface {
		assignDir(b id.BrokerID, t id.TopicID, p, dir int32)
		dropTopicDirs(t id.TopicID)
	}
	configsOwner interface {
		removeConfig(typ, name string, zx id.ZXID)
		writeConfig(typ, name string, entries []*statepb.ConfigEntry, replace bool) *Config
	}
	znodesOwner interface {
		addNode(path string, z *Znode, zx id.ZXID, owner int64)
		bumpParent(path string, by int32, zx id.ZXID)
		removeNode(path string, zx id.ZXID)
	}
	offsetsOwner interface {
		cancelPurge(topic string)
		dropShares(group string, t id.TopicID)
		dropTopicOffsets(topic string, groups []*Group, zx id.ZXID)
		finishPurge(topic string)
		holdPurge(topic string, progress purge)
		purgeSome(topic string, zx id.ZXID)
		putOffset(g, topic string, o *Offset, zx id.ZXID)
		restoreOffsets(t *Topic, groups []deletedPositions, zx id.ZXID) (restored int64)
		restoreShares(t *Topic, groups []deletedPositions) (restored int64)
	}
	transactionsOwner interface {
		dropKeptMarkers(topic id.TopicID)
		dropMarkers(topic id.TopicID)
	}
	backupOwner interface {
		releaseObjects(t id.TopicID)
	}
	accountsOwner interface {
		chargeDeletedTopic(old, next *DeletedTopic)
	}
}

// defineTables installs the index and the sizes of deleted topics.
func (s *topicsOwner) defineTables() {
	s.restorable.weigh = func(_ string, d *DeletedTopic) int { return d.size() }
	s.restorable.count = func(_ string, d *DeletedTopic) int { return d.ownSize() }
	s.restorable.chargeRow = s.accountsOwner.chargeDeletedTopic
	s.restorable.index.define(func(key string) string { // topic ID, expiry
		n := min(len(key), 8)
		return key[n:] + key[:n]
	}, nil)
}

// deriveTopics rebuilds names and the counters from a snapshot.
func (s *topicsOwner) deriveTopics() {
	s.topics.rows.Scan(func(_ string, t *Topic) bool {
		s.names.put(string(t.ID[:]), t)
		s.total += int(t.Partitions)
		return true
	})
	s.partitions.rows.Scan(func(_ string, c *partitions) bool {
		for _, p := range c.rows {
			if p.Reassigned() {
				s.moving++
			}
		}
		return true
	})
}

// partitionByID returns a partition or a rejection.
func (s *topicsOwner) partitionByID(topic []byte, n int32) (*Topic, *Partition, *statepb.Result) {
	if len(topic) != 16 {
		return nil, nil, s.refuse(statepb.Code_INVALID, "a topic id of %d bytes", len(topic))
	}
	t, ok := s.names.get(string(topic))
	if !ok {
		return nil, nil, s.refuse(statepb.Code_UNKNOWN_TOPIC, "topic id %x does not exist", topic)
	}
	p, ok := s.read.partition(t.Name, n)
	if !ok {
		return nil, nil, s.refuse(statepb.Code_UNKNOWN_PARTITION, "%s-%d does not exist", t.Name, n)
	}
	return t, p, nil
}

// putPartition replaces a partition's row: its epoch and its state znode's version go up by one. It modifies
// and keeps p, which must be a copy. The state znode is /brokers/topics/<topic>/partitions/<n>/state.
func (s *topicsOwner) putPartition(t *Topic, n int32, p *Partition, zx id.ZXID) {
	p.Epoch++
	if (p.Unclean || p.Unsure) && s.meta.Level >= ElectionRecordsLevel {
		p.UncleanEpoch = p.LeaderEpoch
	}
	p.Mzxid, p.Mtime, p.ControllerEpoch = zx, s.wallMs, s.meta.ControllerEpoch
	replaced := s.storePartition(t, n, p)
	s.countReassigned(replaced.Reassigned(), p.Reassigned(), zx)
	s.changed(Change{Kind: PartitionChanged, ZXID: zx, Topic: t.Name, TopicID: t.ID, Partition: n})
}

// storePartition only replaces a row in its chunk.
func (s *topicsOwner) storePartition(t *Topic, n int32, p *Partition) (replaced *Partition) {
	key := partitionsKey(t.Name, n)
	old, _ := s.partitions.get(key)
	c := &partitions{rows: slices.Clone(old.rows)}
	c.rows[n%partitionChunk] = p
	s.partitions.put(key, c)
	return old.rows[n%partitionChunk]
}

func (s *topicsOwner) eachPartition(fn func(*Topic, int32, *Partition)) {
	_, topics := s.topics.collect("")
	for _, t := range topics {
		for n := int32(0); n < t.Partitions; n++ {
			p, _ := s.read.partition(t.Name, n)
			fn(t, n, p)
		}
	}
}
