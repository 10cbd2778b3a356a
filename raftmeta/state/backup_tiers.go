package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A partition's leader uploads its records to object storage, and then proposes the new Tier row. The row names
// a manifest, the object that describes the uploaded records. Retention advances the row's Start in separate
// commands, which can overtake an upload.

func (s *backupOwner) commitTiers(c *statepb.CommitTiers) *statepb.Result {
	res := &statepb.Result{}
	for _, item := range c.Partitions {
		res.Parts = append(res.Parts, s.commitTier(item))
	}
	return res
}

// commitTier publishes an upload, after which replicas may delete their local copies. It is
// compare-and-set on the leader epoch and the manifest, so that no upload replaces a later one.
func (s *backupOwner) commitTier(c *statepb.TierCommit) *statepb.Result {
	// A metadata recovery may have lost the row and remote.storage.enable, so the topic need not be tiered.
	recovered := c.Recovered && s.meta.Level >= TierRecoveryLevel
	t, old, r := s.tierInEpoch(c.TopicId, c.Partition, c.LeaderEpoch, recovered)
	switch {
	case r != nil:
		return r
	case c.Tier.GetManifest() == "":
		return s.refuse(statepb.Code_INVALID, "the upload of %s-%d has no manifest", t.Name, c.Partition)
	case old.Manifest != c.PreviousManifest || !s.read.tiered(t.Name) && !recovered:
		return s.refuse(statepb.Code_STALE, "the remote log of %s-%d has changed during the upload", t.Name, c.Partition)
	}
	next := tierRow(c.Tier)
	// Retention may have advanced during the upload, and deleted records must not reappear.
	next.Start = max(next.Start, old.Start)
	next.Bytes -= max(c.PreviousBytes-old.Bytes, 0)
	s.putTier(t, c.Partition, next)
	return &statepb.Result{}
}

func tierRow(t *statepb.Tier) Tier {
	return Tier{Start: id.Offset(t.Start), End: id.Offset(t.End), Bytes: t.Bytes, LastEpoch: id.LeaderEpoch(t.LastEpoch),
		Manifest: t.Manifest, MaxTimestamp: t.MaxTimestamp}
}

func (s *backupOwner) advanceTierStarts(c *statepb.AdvanceTierStarts) *statepb.Result {
	res := &statepb.Result{}
	for _, item := range c.Partitions {
		res.Parts = append(res.Parts, s.advanceTierStart(item))
	}
	return res
}

// advanceTierStart deletes the remote records below an offset. It never lowers the start.
func (s *backupOwner) advanceTierStart(c *statepb.TierStart) *statepb.Result {
	t, row, r := s.tierInEpoch(c.TopicId, c.Partition, c.LeaderEpoch, false)
	if r != nil {
		return r
	}
	if start := id.Offset(c.Start); start > row.Start {
		if row.Start == id.Offset(c.PreviousStart) { // otherwise RemovedBytes was measured on another range
			row.Bytes -= c.RemovedBytes
		}
		row.Start = start
		s.putTier(t, c.Partition, row)
	}
	return &statepb.Result{}
}

// tierInEpoch returns a copy of a partition's row for its current leader to change. The row is
// empty if a tiered partition has none yet, or if a metadata recovery has lost it.
func (s *backupOwner) tierInEpoch(topicID []byte, n, leaderEpoch int32, recovered bool) (*Topic, Tier, *statepb.Result) {
	t, p, r := s.topicsOwner.partitionByID(topicID, n)
	if r != nil {
		return nil, Tier{}, r
	}
	switch row, ok := s.tiers.get(topicPartitionKey(t.ID, n)); {
	case int32(p.LeaderEpoch) != leaderEpoch:
		return nil, Tier{}, s.refuse(statepb.Code_STALE, "%s-%d is at leader epoch %d, not %d",
			t.Name, n, p.LeaderEpoch, leaderEpoch)
	case ok:
		return t, *row, nil
	case !s.read.tiered(t.Name) && !recovered:
		return nil, Tier{}, s.refuse(statepb.Code_STALE, "topic %s is not tiered", t.Name)
	}
	return t, Tier{LastEpoch: -1, MaxTimestamp: -1}, nil
}

func (s *backupOwner) putTier(t *Topic, n int32, row Tier) {
	if row.Start >= row.End || row.Bytes < 0 {
		row.Bytes = 0
	}
	s.tiers.put(topicPartitionKey(t.ID, n), &row)
	s.changed(Change{Kind: TierChanged, Topic: t.Name, TopicID: t.ID, Partition: n})
}

// rewindTier hides the remote records that a mirror's rewind has removed from the log.
func (s *backupOwner) rewindTier(t *Topic, n int32, end id.Offset) {
	if old, ok := s.tiers.get(topicPartitionKey(t.ID, n)); ok && max(old.Start, old.End) > end {
		row := *old
		row.Start, row.End, row.LastEpoch = min(row.Start, end), min(row.End, end), -1
		s.putTier(t, n, row)
	}
}

// dropDisabledTiers implements remote.log.delete.on.disable. Without that setting the rows stay,
// because they may describe the only copy of records.
func (s *backupOwner) dropDisabledTiers(topic string) {
	t, ok := s.read.topics.get(topic)
	if !ok || s.read.topicFlag(topic, setting.RemoteStorageEnable.Name) ||
		!s.read.topicFlag(topic, setting.RemoteLogDeleteOnDisable.Name) {
		return
	}
	for _, key := range delPrefix(&s.tiers, string(t.ID[:])) {
		s.changed(Change{Kind: TierChanged, Topic: t.Name, TopicID: t.ID, Partition: parseTopicPartitionKey(key).Partition})
	}
}

// releaseObjects drops a topic's references to object storage once its deletion is final.
func (s *backupOwner) releaseObjects(t id.TopicID) {
	delPrefix(&s.tiers, string(t[:]))
	delPrefix(&s.topicRestores, string(t[:]))
	delPrefix(&s.restoreTargets, string(t[:]))
	delPrefix(&s.restoreGaps, string(t[:]))
}
