package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// During its delete delay, a topic's rows are in a DeletedTopic (topics_delete.go), and brokers keep its logs.
// The ISRs in that row are kept current, so that an undelete elects only replicas that still have the records.
// An undelete with many offsets restores them in earlier entries, and preparation returns how far those have
// come (topics_undelete_steps.go).
//
// s.restorable has those DeletedTopic rows, and s.deleted the tombstones that make brokers erase logs. A purge is the
// stepwise removal of a deleted topic's offsets. A staged offset belongs to an open transaction.

func (s *topicsOwner) refuseExpired(topicID []byte) *statepb.Result {
	return s.refuse(statepb.Code_UNKNOWN_TOPIC, "topic ID %x is not deleted, or its delete delay has passed", topicID)
}

// vacateName checks an undelete, and deletes the topic that it replaces. It returns the topic to
// restore, or a refusal.
func (s *topicsOwner) vacateName(c *statepb.UndeleteTopic) (*DeletedTopic, *statepb.Result) {
	d := s.read.deletedTopic(c.TopicId)
	if d == nil {
		return nil, s.refuseExpired(c.TopicId)
	}
	t := &d.Topic
	more := t.Partitions // what the undelete adds to the cluster's partitions
	current, taken := s.topics.get(t.Name)
	_, hasMirror := s.read.mirrors.get(t.Mirror)
	switch {
	case !d.Complete():
		return nil, s.refuse(statepb.Code_INVALID,
			"a partition of %s has no in-sync replica left, because disks ran short of space or were replaced: "+
				"read the remaining directories with `barnabas log dump`", t.Name)
	case t.Mirror != "" && !hasMirror:
		return nil, s.refuse(statepb.Code_INVALID,
			"topic %s belonged to mirror %s, which was deleted: read its directories with `barnabas log dump`",
			t.Name, t.Mirror)
	case taken && !c.Replace:
		return nil, s.refuse(statepb.Code_TOPIC_EXISTS,
			"a new topic %s exists, possibly created automatically by a client: use --replace to delete it",
			t.Name)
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

// undeleteTopic restores a deleted topic under its ID, with its configuration and the groups'
// positions. Its tombstone is removed, so that no broker erases its logs.
func (s *topicsOwner) undeleteTopic(c *statepb.UndeleteTopic) *statepb.Result {
	d, refusal := s.vacateName(c)
	if refusal != nil {
		return refusal
	}
	t := new(d.Topic)
	prepared, begun := s.read.preparation(d)
	if begun {
		s.offsetsOwner.cancelPurge(t.Name)
	} else {
		s.offsetsOwner.finishPurge(t.Name)
	}
	s.restorable.del(d.key())
	keys, _ := s.deleted.collect("") // each is a zxid of 8 bytes and a topic ID
	if i := slices.IndexFunc(keys, func(k string) bool { return k[8:] == string(t.ID[:]) }); i >= 0 {
		s.deleted.del(keys[i])
	}
	var config []*statepb.ConfigEntry
	for _, kv := range d.config {
		config = append(config, &statepb.ConfigEntry{Name: kv.Name, Value: kv.Value})
	}
	s.configsOwner.writeConfig("topics", t.Name, config, true)
	zx := s.zxid()
	t.Pzxid = zx
	t.Stat = s.newStat(zx, 0)
	t.Stat.Creates, t.Stat.Children = 1, 1 // its znode has one child, "partitions"
	s.putTopic(t)
	s.znodesOwner.bumpParent("/brokers/topics", 1, zx)
	s.changed(Change{Kind: TopicCreated, ZXID: zx, Topic: t.Name, TopicID: t.ID})
	s.restorePartitions(t, d.partitions.rows, zx)
	offsets := prepared.offsets + s.offsetsOwner.restoreOffsets(t, d.groups[prepared.groups:], zx)
	return &statepb.Result{Zxid: int64(zx), Value: offsets + s.offsetsOwner.restoreShares(t, d.groups)}
}

// restorePartitions puts the rows back and elects leaders in new epochs.
func (s *topicsOwner) restorePartitions(t *Topic, rows []*Partition, zx id.ZXID) {
	s.total += len(rows)
	for n, old := range rows {
		if n%partitionChunk == 0 {
			s.partitions.put(partitionsKey(t.Name, int32(n)), &partitions{rows: rows[n:min(n+partitionChunk, len(rows))]})
		}
		p := *old
		p.Czxid, p.Ctime = zx, s.wallMs
		s.countReassigned(false, p.Reassigned(), zx)
		live := slices.DeleteFunc(slices.Clone(p.ISR), func(b id.BrokerID) bool { return !s.read.liveBroker(b) })
		if len(live) > 0 {
			s.changeISR(t.Name, &p, live)
		}
		const orEligible = true
		const resigned = false // the last leader may not have applied the deletion yet
		s.setLeader(&p, s.nextLeader(&p, id.NoBroker, orEligible), resigned)
		s.putPartition(t, int32(n), &p, zx)
	}
}

// releaseDeletedReplicas records that a broker gives up logs of a deleted topic, so that an undelete
// does not make it their leader.
func (s *topicsOwner) releaseDeletedReplicas(c *statepb.ReleaseDeletedReplicas) *statepb.Result {
	old := s.read.deletedTopic(c.TopicId)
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
func (s *topicsOwner) forgetDeletedReplicas(b id.BrokerID, replaced bool) {
	s.changeDeletedPartitions(func(p *Partition) {
		// The last ISR member stays although it has lost writes, and the next leader compares logs.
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
	p.ISR = without(p.ISR, gone)
	p.Eligible = without(p.Eligible, gone)
	if len(p.ISR) == 0 && len(p.Eligible) > 0 {
		p.promote(p.Eligible[0])
	}
}

func (s *topicsOwner) changeDeletedPartitions(change func(*Partition)) {
	_, all := s.restorable.collect("")
	for _, old := range all {
		d := old.clone()
		for _, p := range d.partitions.rows {
			change(p)
		}
		s.restorable.put(d.key(), d)
	}
}

// commitToDeleted commits a staged offset whose topic can be undeleted. The group would otherwise
// process the transaction's input a second time. It reports whether the offset took effect.
func (s *topicsOwner) commitToDeleted(group string, o stagedOffset, zx id.ZXID) bool {
	old := s.read.deletedTopic(o.topicID[:])
	if old == nil || s.meta.Level < OffsetStepsLevel {
		return false
	}
	d := *old
	d.groups = slices.Clone(old.groups)
	g := slices.IndexFunc(d.groups, func(at deletedPositions) bool { return at.group == group })
	if g < 0 {
		g = len(d.groups)
		d.groups = append(d.groups, deletedPositions{group: group})
	}
	saved := &d.groups[g].offsets
	saved.rows = slices.Clone(saved.rows)
	switch i, had := saved.find(o.offset.Partition); {
	case !had:
		saved.rows = slices.Insert(saved.rows, i, &o.offset)
	case saved.rows[i].Mzxid > o.offset.Mzxid:
		return false // committed since
	default:
		saved.rows[i] = &o.offset
	}
	d.groups[g].bytes = d.groups[g].size()
	o.offset.Mzxid = zx
	s.restorable.put(d.key(), &d)
	if prepared, _ := s.read.preparation(&d); g < prepared.groups { // the undelete has already passed this group
		s.offsetsOwner.putOffset(group, d.Topic.Name, new(o.offset), zx)
	}
	return true
}
