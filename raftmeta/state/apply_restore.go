package state

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// restoreWaitMs is how long a restored replica waits for the other live ones. After that the
// partition starts without them, and they catch up from its leader.
const restoreWaitMs = 30_000

// restoreBackup imports all of the command's topics or, if one is refused, nothing.
func (s *State) restoreBackup(c *statepb.RestoreBackup) *statepb.Result {
	saved, err := Restore(bytes.NewReader(c.Snapshot), false)
	if err != nil || saved.meta.Level > s.meta.Level { // one result, because only some builds can decode a newer level
		return s.refuse(statepb.Code_INVALID, "the point's metadata is corrupt or needs a higher feature level: run `barnabas cluster level`")
	}
	_, own := s.topics.collect("")
	if i := slices.IndexFunc(own, func(t *Topic) bool { return !InternalTopic(t.Name) }); c.Cluster && i >= 0 {
		return s.refuse(statepb.Code_NOT_EMPTY, "this cluster already has topics, such as %s: stop clients that create topics automatically "+
			"and delete the topics, or use `barnabas topic restore`", own[i].Name)
	}
	src, undo := saved.view, s.savepoint()
	s.continueCounters(src, c.Cluster)
	s.sharedZXID = s.zxid()
	if c.Cluster {
		s.importCluster(src)
	}
	topics := map[string]*statepb.RestoredTopic{}
	for _, t := range c.Topics {
		if r := s.importTopic(src, c, t); r != nil {
			undo()
			return r
		}
		topics[t.Source] = t
	}
	s.importGroups(src, topics, c.Cluster)
	if c.Backup != nil {
		s.putBackupState(c.Backup)
	}
	s.sharedZXID = 0
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}

// continueCounters skips the numbers that the source may have issued, also after its snapshot.
// They appear in the restored logs, and in clients that outlived it.
func (s *State) continueCounters(src *View, cluster bool) {
	m, old := &s.meta, &src.meta
	if m.ClusterID == old.ClusterID && !cluster && m.NextProducer >= old.NextProducer && m.ControllerEpoch >= old.ControllerEpoch {
		return
	}
	next := newCounterBase(src.index, time.UnixMilli(s.wallMs))
	m.NextProducer = next.number(max(m.NextProducer, old.NextProducer))
	m.ControllerEpoch = max(m.ControllerEpoch, old.ControllerEpoch+leap)
	if cluster {
		m.NextSession = next.number(max(m.NextSession, old.NextSession))
		m.ZXID = max(m.ZXID, id.ZXID(next.epoch(int32(old.ZXID>>32)))<<32)
	}
}

// importTopic returns nil or a refusal.
func (s *State) importTopic(src *View, c *statepb.RestoreBackup, item *statepb.RestoredTopic) *statepb.Result {
	old, ok := src.Topic(item.Source)
	if !ok || InternalTopic(item.Name) || int(old.Partitions) != len(item.Partitions) {
		return s.refuse(statepb.Code_INVALID, "topic %s of the point cannot be restored as %s with %d partitions", item.Source, item.Name, len(item.Partitions))
	}
	create := &statepb.CreateTopic{Name: item.Name, TopicId: item.TopicId, Most: c.Most}
	if config, ok := src.Config("topics", old.Name); ok {
		create.Configs = configEntries(config, func(key string) bool { return !strings.HasSuffix(key, ".throttled.replicas") })
	}
	for _, p := range item.Partitions {
		create.Assignments = append(create.Assignments, &statepb.Assignment{Replicas: p.Replicas})
	}
	if r := s.createTopic(create); r.Code != statepb.Code_OK {
		return r
	}
	created, _ := s.topics.get(item.Name)
	t := new(*created)
	if c.Cluster {
		t.Mirror, t.SourceID, t.MirroredAt = old.Mirror, old.SourceID, old.MirroredAt
		s.topics.put(t.Name, t)
		s.names.put(string(t.ID[:]), t)
	}
	origin := &TopicRestore{Point: c.Point, SourceID: old.ID, SourceName: old.Name, Cluster: c.Cluster, limits: s.retentionLimits(t.Name)}
	src.Partitions(old.Name, func(n int32, was *Partition) bool {
		p := item.Partitions[n]
		s.importPartition(t, n, was, p)
		if p.End > 0 {
			s.restoreTargets.put(topicPartitionKey(t.ID, n),
				&RestoreTarget{Start: id.Offset(p.Start), LocalStart: id.Offset(p.LocalStart), End: id.Offset(p.End), Bytes: p.Bytes})
			origin.Pending++
			origin.Bytes += p.Bytes
		}
		return true
	})
	s.putTopicRestore(t, origin)
	return nil
}

func (s *State) importPartition(t *Topic, n int32, was *Partition, item *statepb.RestoredPartition) {
	created, _ := s.partition(t.Name, n)
	p := *created
	// Clients ignore a leader whose epoch is below one that they saw after the point.
	p.LeaderEpoch = max(was.LeaderEpoch, id.LeaderEpoch(item.LastEpoch)) + PromotionEpochMargin
	if t.Mirror == "" {
		p.WritableEpoch = p.LeaderEpoch
	} else {
		p.RewindPending = was.RewindPending
	}
	s.putPartition(t, n, &p, s.zxid())
	if item.Tier != nil {
		s.putTier(t, n, tierRow(item.Tier))
	}
}

func (s *State) putTopicRestore(t *Topic, r *TopicRestore) {
	r.updated, r.updatedMs = s.index, s.meta.ClockMs
	s.topicRestores.put(string(t.ID[:]), r)
}

func configEntries(c *Config, keep func(key string) bool) (entries []*statepb.ConfigEntry) {
	for _, kv := range c.Entries {
		if keep(kv.Name) {
			entries = append(entries, &statepb.ConfigEntry{Name: kv.Name, Value: kv.Value})
		}
	}
	return entries
}

func (s *State) replicasRestored(c *statepb.ReplicasRestored) *statepb.Result {
	b, ok := s.brokers.get(keyU32(uint32(c.Broker)))
	if !ok || uint64(b.Epoch) != c.BrokerEpoch || b.Liveness != Live {
		return s.refuse(statepb.Code_FENCED, "broker %d is not live at epoch %d", c.Broker, c.BrokerEpoch)
	}
	for _, item := range c.Partitions {
		for _, n := range item.Partitions {
			if t, p, r := s.partitionByID(item.TopicId, n); r == nil && slices.Contains(p.Replicas, b.ID) {
				s.replicaRestored(t, n, *p, b.Epoch)
			}
		}
	}
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}

// replicaRestored ends a partition's restore once there is no replica left to wait for. The ISR
// then consists of those that have all records.
func (s *State) replicaRestored(t *Topic, n int32, p Partition, by id.BrokerEpoch) {
	key := topicPartitionKey(t.ID, n)
	old, ok := s.restoreTargets.get(key)
	if !ok {
		return
	}
	target := *old
	if len(target.done) == 0 {
		target.doneMs = s.meta.ClockMs
	}
	if !slices.Contains(target.done, by) {
		target.done = append(slices.Clip(target.done), by)
	}
	downloading := func(b id.BrokerID) bool {
		row, _ := s.brokers.get(keyU32(uint32(b)))
		return !slices.Contains(target.done, row.Epoch)
	}
	live := slices.DeleteFunc(slices.Clone(p.Replicas), func(b id.BrokerID) bool { return !s.liveBroker(b) })
	if slices.ContainsFunc(live, downloading) && s.meta.ClockMs < target.doneMs+restoreWaitMs {
		s.restoreTargets.put(key, &target)
		return
	}
	s.restoreTargets.del(key)
	p.ISR = slices.DeleteFunc(live, downloading)
	p.clearEligible()
	p.GraceNeeded, p.Unclean, p.Unsure = p.MetadataLost, false, p.MetadataLost // otherwise no leader has served yet
	s.setLeader(&p, p.ISR[0], true)
	s.putPartition(t, n, &p, s.zxid())
	origin, _ := s.topicRestores.get(string(t.ID[:]))
	next := *origin
	next.Pending--
	s.putTopicRestore(t, &next)
}
