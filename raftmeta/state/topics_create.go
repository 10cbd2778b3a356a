package state

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// MaxPartitions is the maximum number of partitions in a topic.
const MaxPartitions = 100_000

func (s *topicsOwner) createTopic(c *statepb.CreateTopic) *statepb.Result {
	if why := ValidTopicName(c.Name); why != "" {
		return s.refuse(statepb.Code_INVALID, "%s", why)
	}
	if len(c.TopicId) != 16 || len(c.Assignments) == 0 || len(c.Assignments) > MaxPartitions {
		return s.refuse(statepb.Code_INVALID, "a topic needs an id of 16 bytes and 1 to %d partitions", MaxPartitions)
	}
	if _, ok := s.topics.get(c.Name); ok {
		return s.refuse(statepb.Code_TOPIC_EXISTS, "topic %s exists", c.Name)
	}
	if r := s.checkAssignments(c.Assignments); r != nil {
		return r
	}
	if r := s.checkTotal(c.Name, len(c.Assignments), c.Most); r != nil {
		return r
	}
	t := &Topic{Name: c.Name, ID: id.TopicID(c.TopicId)}
	if _, ok := s.names.get(string(t.ID[:])); ok || s.read.deletedTopic(c.TopicId) != nil {
		return s.refuse(statepb.Code_INVALID, "topic id %s is in use", t.ID)
	}
	s.offsetsOwner.finishPurge(c.Name)
	// ZooKeeper-based tools write a topic's configuration before they create it.
	if !c.KeepConfig || !s.read.hasConfig("topics", c.Name) {
		s.configsOwner.writeConfig("topics", c.Name, c.Configs, true)
	}
	zx := s.zxid()
	t.Stat = s.newStat(zx, 0)
	// The topic's znode has one child, "partitions".
	t.Stat.Creates, t.Stat.Children, t.Stat.Pzxid = 1, 1, zx
	s.addPartitions(t, c.Assignments, zx)
	if hasZnodes(t.Name, s.meta.Level) {
		s.znodesOwner.bumpParent("/brokers/topics", 1, zx)
	}
	s.changed(Change{Kind: TopicCreated, ZXID: zx, Topic: t.Name, TopicID: t.ID})
	return &statepb.Result{Zxid: int64(zx), Stat: t.Stat.toProto(0)}
}

// checkTotal keeps the cluster within the number of partitions that the proposing broker's
// configuration allows.
func (s *topicsOwner) checkTotal(topic string, more int, most int32) *statepb.Result {
	if most == 0 || s.total+more <= int(most) {
		return nil
	}
	return s.refuse(statepb.Code_TOO_MANY_PARTITIONS,
		"topic %s cannot get %d partitions: the cluster has %d, and max.partitions is %d; "+
			"delete topics, or raise max.partitions on the brokers", topic, more, s.total, most)
}

func (s *topicsOwner) checkAssignments(as []*statepb.Assignment) *statepb.Result {
	for p, a := range as {
		if len(a.Replicas) == 0 {
			return s.refuse(statepb.Code_INVALID, "partition %d (of those given) has no replicas", p)
		}
		for i, b := range a.Replicas {
			if row, ok := s.read.brokers.get(keyU32(uint32(b))); !ok {
				return s.refuse(statepb.Code_UNKNOWN_BROKER, "broker %d is not registered", b)
			} else if row.ControllerOnly {
				return s.refuse(statepb.Code_UNKNOWN_BROKER,
					"node %d has process.roles=controller and cannot hold replicas",
					b)
			}
			if slices.Contains(a.Replicas[:i], b) {
				return s.refuse(statepb.Code_INVALID, "broker %d twice in one partition", b)
			}
		}
	}
	return nil
}

// addPartitions appends partitions to a topic's chunks and puts the topic's row.
func (s *topicsOwner) addPartitions(t *Topic, as []*statepb.Assignment, zx id.ZXID) {
	recovered := s.recoveredEpoch(t)
	for _, a := range as {
		p := &Partition{
			ControllerEpoch: s.meta.ControllerEpoch,
			Leader:          id.NoBroker,
			Czxid:           zx,
			Mzxid:           zx,
			Ctime:           s.wallMs,
			Mtime:           s.wallMs,
		}
		// recovered is 0 unless metadata was lost, in which case the first leader must compare logs (Unsure).
		p.LeaderEpoch, p.UncleanEpoch, p.Unsure = recovered, recovered, recovered > 0
		for _, r := range a.Replicas {
			b := id.BrokerID(r)
			p.Replicas = append(p.Replicas, b)
			if s.read.liveBroker(b) {
				p.ISR = append(p.ISR, b)
				if p.Leader == id.NoBroker {
					p.Leader = b
				}
			}
		}
		if len(p.ISR) == 0 {
			p.ISR = p.Replicas // the log is empty, so any replica may lead
		}
		key := partitionsKey(t.Name, t.Partitions)
		c := &partitions{}
		if old, ok := s.partitions.get(key); ok {
			c.rows = slices.Clone(old.rows)
		}
		c.rows = append(c.rows, p)
		s.partitions.put(key, c)
		t.Partitions++
		s.total++
	}
	t.Pzxid = zx
	s.putTopic(t)
}

// replaceTopic stores a topic's row and changes each of its partitions.
func (s *topicsOwner) replaceTopic(t *Topic, change func(*Partition)) {
	s.putTopic(t)
	zx := s.zxid()
	for n := range t.Partitions {
		old, _ := s.read.partition(t.Name, n)
		p := *old
		change(&p)
		s.putPartition(t, n, &p, zx)
	}
}

func (s *topicsOwner) createPartitions(c *statepb.CreatePartitions) *statepb.Result {
	old, ok := s.topics.get(c.Name)
	if !ok {
		return s.refuse(statepb.Code_UNKNOWN_TOPIC, "topic %s does not exist", c.Name)
	}
	// Only its mirror may add partitions to a mirrored topic.
	if old.Mirror != c.Mirror {
		return s.refuse(statepb.Code_TOPIC_MIRRORED, "%s", old.ReadOnlyReason())
	}
	if old.Partitions != c.From {
		return s.refuse(statepb.Code_STALE, "topic %s has %d partitions, not %d", c.Name, old.Partitions, c.From)
	}
	// A conditional write of the topic's znode names the version that it is to get.
	if c.NextVersion != 0 && c.NextVersion != old.Stat.Version+1 {
		return s.refuse(statepb.Code_STALE, "the znode of topic %s is at version %d", c.Name, old.Stat.Version)
	}
	if len(c.Assignments) == 0 || int(old.Partitions)+len(c.Assignments) > MaxPartitions {
		return s.refuse(statepb.Code_INVALID, "topic %s with %d partitions cannot get %d more",
			c.Name, old.Partitions, len(c.Assignments))
	}
	if r := s.checkAssignments(c.Assignments); r != nil {
		return r
	}
	if r := s.checkTotal(c.Name, len(c.Assignments), c.Most); r != nil {
		return r
	}
	zx := s.zxid()
	t := *old
	t.Stat.Version++
	t.Stat.Mzxid, t.Stat.Mtime = zx, s.wallMs
	s.addPartitions(&t, c.Assignments, zx)
	s.changed(Change{Kind: TopicGrown, ZXID: zx, Topic: t.Name, TopicID: t.ID, Partition: old.Partitions})
	return &statepb.Result{Zxid: int64(zx), Value: int64(t.Partitions), Stat: t.Stat.toProto(0)}
}

// recoveredEpoch is the first leader epoch of a partition that is added to a topic, if the topic
// went through a recovery, and otherwise 0. The lost metadata may have had that partition, so its
// leader must look for existing logs, in an epoch above theirs.
func (s *topicsOwner) recoveredEpoch(t *Topic) id.LeaderEpoch {
	if s.meta.Level < ElectionRecordsLevel {
		return 0
	}
	first, ok := s.read.partition(t.Name, 0)
	recovered := ok && len(s.meta.Recoveries) > 0 && Leapt(0, first.LeaderEpoch)
	if !recovered || t.Mirror != "" {
		return 0
	}
	return first.LeaderEpoch
}

// putTopic stores a topic under its name and its ID, which must always give the same row.
func (s *topicsOwner) putTopic(t *Topic) {
	s.topics.put(t.Name, t)
	s.names.put(string(t.ID[:]), t)
}

// adoptTopic implements Importer.AddTopic.
func (s *topicsOwner) adoptTopic(name string, topicID id.TopicID, partitions []Partition) error {
	c := &statepb.CreateTopic{Name: name, TopicId: topicID[:]}
	for i := range partitions {
		a := &statepb.Assignment{}
		for _, b := range partitions[i].Replicas {
			a.Replicas = append(a.Replicas, int32(b))
		}
		c.Assignments = append(c.Assignments, a)
	}
	if r := s.createTopic(c); r.Code != statepb.Code_OK {
		return fmt.Errorf("topic %s: %s", name, r.Text)
	}
	for i := range partitions {
		p, _ := s.read.partition(name, int32(i)) // no View has the row yet
		p.ISR, p.LeaderEpoch = partitions[i].ISR, partitions[i].LeaderEpoch
		p.Growth = partitions[i].Growth
	}
	return nil
}
