package state

import (
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	maxDeleteDelayMs = 100 * 365 * 24 * 3600_000 // avoids overflows
	// replacedDelayMs is the least delay of a topic that UndeleteTopic replaces.
	replacedDelayMs = 3600_000
)

// deleteDelayMs is the topic's file.delete.delay.ms, or else the default.
func (s *State) deleteDelayMs(topic string, defaultMs int64) int64 {
	if c, ok := s.configs.get(keyNames("topics", topic)); ok {
		text, _ := c.Get("file.delete.delay.ms")
		if ms, err := strconv.ParseInt(text, 10, 64); err == nil && ms >= 0 {
			return ms
		}
	}
	return defaultMs
}

// keepRestorable saves the rows that the deletion of a topic is about to remove.
func (s *State) keepRestorable(t *Topic, delayMs int64) {
	if delayMs <= 0 || s.meta.Level < Release03Level || InternalTopic(t.Name) {
		s.finishDeletion(t.ID)
		return
	}
	d := &DeletedTopic{Topic: *t, DeletedMs: s.wallMs, ExpiresMs: s.meta.ClockMs + min(delayMs, maxDeleteDelayMs)}
	walk(s.partitions.rows, keyName(t.Name), func(c *partitions) bool {
		d.partitions.rows = append(d.partitions.rows, c.rows...)
		return true
	})
	if c, ok := s.configs.get(keyNames("topics", t.Name)); ok {
		d.config = c.Entries
	}
	for _, g := range s.groupsOf(t.Name, t.ID) {
		at := deletedPositions{group: g.Name}
		walk(s.offsets.rows, keyNames(g.Name, t.Name), func(c *offsets) bool {
			at.offsets.rows = append(at.offsets.rows, c.rows...)
			return true
		})
		if _, at.shares = s.shares.collect(shareTopicKey(g.Name, t.ID)); len(at.shares)+len(at.offsets.rows) > 0 {
			d.groups = append(d.groups, at)
		}
	}
	s.restorable.put(d.key(), d)
}

// expireDeletedTopics makes deletions final. It runs before the commands of each entry.
func (s *State) expireDeletedTopics() {
	for {
		key, t, ok := firstRow(s.restorable.rows)
		if !ok || s.restorable.size() <= maxDeleted && (t.ExpiresMs > s.meta.ClockMs || s.retentionPaused()) {
			return
		}
		s.restorable.del(key)
		s.finishDeletion(t.Topic.ID)
	}
}

// finishDeletion drops the rows that outlive a topic's deletion while it can be undeleted.
func (s *State) finishDeletion(t id.TopicID) {
	s.releaseObjects(t)
	delPrefix(&s.restoreGaps, string(t[:]))
	delPrefix(&s.keptMarkers, string(t[:]))
}

func (s *State) refuseExpired(topicID []byte) *statepb.Result {
	return s.refuse(statepb.Code_UNKNOWN_TOPIC, "topic ID %x is not deleted, or its delete delay has passed", topicID)
}

// vacateName checks an undelete, and deletes the topic that it replaces. It returns the topic to
// restore, or a refusal.
func (s *State) vacateName(c *statepb.UndeleteTopic) (*DeletedTopic, *statepb.Result) {
	d := s.deletedTopic(c.TopicId)
	if d == nil {
		return nil, s.refuseExpired(c.TopicId)
	}
	t, more := &d.Topic, d.Topic.Partitions
	current, taken := s.topics.get(t.Name)
	_, hasMirror := s.mirrors.get(t.Mirror)
	switch {
	case !d.Complete():
		return nil, s.refuse(statepb.Code_INVALID, "a partition of %s has no in-sync replica left, because disks ran short of space or were replaced: "+
			"read the remaining directories with `barnabas log dump`", t.Name)
	case t.Mirror != "" && !hasMirror:
		return nil, s.refuse(statepb.Code_INVALID, "topic %s belonged to mirror %s, which was deleted: read its directories with `barnabas log dump`", t.Name, t.Mirror)
	case taken && !c.Replace:
		return nil, s.refuse(statepb.Code_TOPIC_EXISTS, "a new topic %s exists, possibly created automatically by a client: use --replace to delete it", t.Name)
	case taken:
		more -= current.Partitions
	}
	if r := s.checkTotal(t.Name, int(more), c.Most); r != nil {
		return nil, r
	}
	if taken {
		s.removeTopic(current, max(s.deleteDelayMs(t.Name, d.ExpiresMs-s.meta.ClockMs), replacedDelayMs))
	}
	return d, nil
}

func (s *State) undeleteTopic(c *statepb.UndeleteTopic) *statepb.Result {
	d, refusal := s.vacateName(c)
	if refusal != nil {
		return refusal
	}
	t := new(d.Topic)
	prepared, begun := s.preparation(d)
	if begun {
		s.purges.del(t.Name)
	} else {
		s.finishPurge(t.Name)
	}
	s.restorable.del(d.key())
	keys, _ := s.deleted.collect("")
	if i := slices.IndexFunc(keys, func(k string) bool { return k[8:] == string(t.ID[:]) }); i >= 0 {
		s.deleted.del(keys[i])
	}
	var config []*statepb.ConfigEntry
	for _, kv := range d.config {
		config = append(config, &statepb.ConfigEntry{Name: kv.Name, Value: kv.Value})
	}
	s.writeConfig("topics", t.Name, config, true)
	zx := s.zxid()
	t.Stat, t.Pzxid = s.newStat(zx, 0), zx
	t.Stat.Creates, t.Stat.Children, t.Stat.Pzxid = 1, 1, zx
	s.topics.put(t.Name, t)
	s.names.put(string(t.ID[:]), t)
	s.bumpParent("/brokers/topics", 1, zx)
	s.changed(Change{Kind: TopicCreated, ZXID: zx, Topic: t.Name, TopicID: t.ID})
	s.restorePartitions(t, d.partitions.rows, zx)
	offsets := prepared.offsets + s.restoreOffsets(t, d.groups[prepared.groups:], zx)
	return &statepb.Result{Zxid: int64(zx), Value: offsets + s.restoreShares(t, d.groups)}
}

// restorePartitions puts the rows back and elects leaders in new epochs.
func (s *State) restorePartitions(t *Topic, rows []*Partition, zx id.ZXID) {
	s.total += len(rows)
	for n, old := range rows {
		if n%partitionChunk == 0 {
			s.partitions.put(partitionsKey(t.Name, int32(n)), &partitions{rows: rows[n:min(n+partitionChunk, len(rows))]})
		}
		p := *old
		p.Czxid, p.Ctime = zx, s.wallMs
		s.countReassigned(false, p.Reassigned(), zx)
		live := slices.DeleteFunc(slices.Clone(p.ISR), func(b id.BrokerID) bool { return !s.liveBroker(b) })
		if len(live) > 0 {
			s.changeISR(t.Name, &p, live)
		}
		s.setLeader(&p, s.nextLeader(&p, id.NoBroker, true), false) // the last leader may not have applied the deletion yet
		s.putPartition(t, int32(n), &p, zx)
	}
}

// restoreShares returns how many share partitions it restored. It skips groups that are no longer
// share groups.
func (s *State) restoreShares(t *Topic, groups []deletedPositions) (restored int64) {
	for _, at := range groups {
		if g, ok := s.groups.get(at.group); ok && g.Share {
			for _, p := range at.shares {
				s.shares.put(sharePartitionKey(at.group, t.ID, p.Partition), p)
				restored++
			}
		}
	}
	return restored
}

// restoreOffsets returns how many offsets it restored. It skips groups that have become share groups.
func (s *State) restoreOffsets(t *Topic, groups []deletedPositions, zx id.ZXID) (restored int64) {
	for _, at := range groups {
		if g, ok := s.groups.get(at.group); ok && g.Share {
			continue
		}
		s.keepStagedAhead(t.ID, at, zx)
		var chunk []*Offset
		for i, o := range at.offsets.rows {
			row := *o
			row.Version = 0
			chunk = append(chunk, &row)
			if rest := at.offsets.rows[i+1:]; len(rest) == 0 || rest[0].Partition/offsetChunk != o.Partition/offsetChunk {
				s.putOffsets(at.group, t.Name, chunk, zx)
				chunk = nil
			}
			restored++
		}
	}
	return restored
}

func (s *State) releaseDeletedReplicas(c *statepb.ReleaseDeletedReplicas) *statepb.Result {
	old := s.deletedTopic(c.TopicId)
	if old == nil {
		return s.refuseExpired(c.TopicId)
	}
	d := old.clone()
	for _, n := range c.Partitions {
		if n >= 0 && n < d.Topic.Partitions { // a recovery can leave logs of other partitions
			d.partitions.rows[n].dropCommitted(id.BrokerID(c.Broker))
		}
	}
	s.restorable.put(d.key(), d)
	return &statepb.Result{}
}

// forgetDeletedReplicas is forgetReplica for restorable topics.
func (s *State) forgetDeletedReplicas(b id.BrokerID, replaced bool) {
	s.changeDeletedPartitions(func(p *Partition) {
		if !replaced && slices.Equal(p.ISR, []id.BrokerID{b}) {
			p.Unsure = p.Unsure || len(p.Replicas) > 1
		} else {
			p.dropCommitted(b)
		}
	})
}

// dropCommitted records that a replica no longer has the committed records.
func (p *Partition) dropCommitted(b id.BrokerID) {
	gone := []id.BrokerID{b}
	if p.ISR, p.Eligible = without(p.ISR, gone), without(p.Eligible, gone); len(p.ISR) == 0 && len(p.Eligible) > 0 {
		p.promote(p.Eligible[0])
	}
}

func (s *State) changeDeletedPartitions(change func(*Partition)) {
	_, all := s.restorable.collect("")
	for _, old := range all {
		d := old.clone()
		for _, p := range d.partitions.rows {
			change(p)
		}
		s.restorable.put(d.key(), d)
	}
}
