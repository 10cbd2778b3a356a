package state

import (
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A deletion removes the topic from the live tables at once, and leaves up to two rows. A DeletedTopic in
// restorable has what an undelete needs, until the delete delay ends and the deletion becomes final. A
// tombstone in deleted has only the ID, and tells a returning broker that the topic was deleted and not lost.

// maxDeleted is how many deleted topics are remembered.
const maxDeleted = 10_000

func (s *topicsOwner) deleteTopic(c *statepb.DeleteTopic) *statepb.Result {
	t, ok := s.topics.get(c.Name)
	// A delayed request must not delete a later topic with the same name.
	recreated := ok && len(c.TopicId) > 0 && string(c.TopicId) != string(t.ID[:])
	if !ok || recreated {
		return s.refuse(statepb.Code_UNKNOWN_TOPIC, "topic %s does not exist", c.Name)
	}
	return s.removeTopic(t, s.deleteDelayMs(t.Name, c.DefaultDelayMs))
}

// removeTopic deletes a topic, which remains restorable for delayMs.
func (s *topicsOwner) removeTopic(t *Topic, delayMs int64) *statepb.Result {
	s.keepRestorable(t, delayMs) // first: it copies the rows removed below, and dropMarkers looks for the copy
	zx := s.zxid()
	keys, chunks := s.partitions.collect(keyName(t.Name))
	for i, k := range keys {
		for _, p := range chunks[i].rows {
			s.countReassigned(p.Reassigned(), false, zx)
		}
		s.partitions.del(k)
	}
	s.topics.del(t.Name)
	s.names.del(string(t.ID[:]))
	s.transactionsOwner.dropMarkers(t.ID)
	s.brokersOwner.dropTopicDirs(t.ID)
	s.total -= int(t.Partitions)
	s.rememberDeleted(t.ID, zx)
	if hasZnodes(t.Name, s.meta.Level) {
		s.znodesOwner.bumpParent("/brokers/topics", -1, zx)
	}
	s.changed(Change{Kind: TopicDeleted, ZXID: zx, Topic: t.Name, TopicID: t.ID, Partition: t.Partitions})
	s.configsOwner.removeConfig("topics", t.Name, zx)
	groups := s.read.groupsOf(t.Name, t.ID)
	s.offsetsOwner.dropTopicOffsets(t.Name, groups, zx)
	for _, g := range groups {
		if g.Share {
			s.offsetsOwner.dropShares(g.Name, t.ID)
		}
	}
	return &statepb.Result{Zxid: int64(zx)}
}

// rememberDeleted keeps a tombstone for offline brokers, which may catch up from a snapshot.
func (s *topicsOwner) rememberDeleted(t id.TopicID, zx id.ZXID) {
	if s.meta.Level < DeletedLevel {
		return
	}
	s.deleted.put(keyU64(uint64(zx))+string(t[:]), &marker{})
	if s.deleted.size() > maxDeleted {
		oldest, _, _ := firstRow(s.deleted.rows)
		s.deleted.del(oldest)
	}
}

const (
	maxDeleteDelayMs = 100 * 365 * 24 * 3600_000 // avoids overflows
	// replacedDelayMs is the least delay of a topic that UndeleteTopic replaces.
	replacedDelayMs = 3600_000
)

// deleteDelayMs is the topic's file.delete.delay.ms, or else the default.
func (s *topicsOwner) deleteDelayMs(topic string, defaultMs int64) int64 {
	if c, ok := s.read.configs.get(keyNames("topics", topic)); ok {
		text, _ := c.Get(setting.FileDeleteDelayMs.Name)
		if ms, err := strconv.ParseInt(text, 10, 64); err == nil && ms >= 0 {
			return ms
		}
	}
	return defaultMs
}

// keepRestorable saves the rows that the deletion of a topic is about to remove.
func (s *topicsOwner) keepRestorable(t *Topic, delayMs int64) {
	if delayMs <= 0 || s.meta.Level < UndeleteLevel || InternalTopic(t.Name) {
		s.finishDeletion(t.ID)
		return
	}
	d := &DeletedTopic{Topic: *t, DeletedMs: s.wallMs, ExpiresMs: s.meta.ClockMs + min(delayMs, maxDeleteDelayMs)}
	walk(s.partitions.rows, keyName(t.Name), func(c *partitions) bool {
		d.partitions.rows = append(d.partitions.rows, c.rows...)
		return true
	})
	if c, ok := s.read.configs.get(keyNames("topics", t.Name)); ok {
		d.config = c.Entries
	}
	for _, g := range s.read.groupsOf(t.Name, t.ID) {
		at := deletedPositions{group: g.Name}
		walk(s.read.offsets.rows, keyNames(g.Name, t.Name), func(c *offsets) bool {
			at.offsets.rows = append(at.offsets.rows, c.rows...)
			return true
		})
		_, at.shares = s.read.shares.collect(shareTopicKey(g.Name, t.ID))
		if len(at.shares)+len(at.offsets.rows) > 0 {
			at.bytes = at.size()
			d.groups = append(d.groups, at)
		}
	}
	s.restorable.put(d.key(), d)
}

// expireDeletedTopics makes deletions final. It runs before the commands of each entry.
func (s *topicsOwner) expireDeletedTopics() {
	for {
		key, t, ok := firstRow(s.restorable.rows)
		if !ok {
			return
		}
		// Brokers erase a topic's logs once this row is gone. Rows are in order of expiry. The
		// controller enforces the bound on their number (see ExcessDeletedTopics).
		expired := t.ExpiresMs <= s.meta.ClockMs && !s.read.retentionPaused()
		if !expired && !s.oldLevelEvictsDeletedTopic() {
			return
		}
		s.restorable.del(key)
		s.finishDeletion(t.Topic.ID)
	}
}

// forgetDeletedTopics makes deletions final before their delay ends. With Group it only drops that group's
// saved positions. It skips a topic whose undelete is under way.
func (s *topicsOwner) forgetDeletedTopics(c *statepb.ForgetDeletedTopics) *statepb.Result {
	for _, topicID := range c.TopicIds {
		old := s.read.deletedTopic(topicID)
		if old == nil || s.read.undeleting(old) {
			continue
		}
		if c.Group == "" {
			s.restorable.del(old.key())
			s.finishDeletion(old.Topic.ID)
			continue
		}
		d := *old
		d.groups = slices.DeleteFunc(slices.Clone(old.groups), func(at deletedPositions) bool { return at.group == c.Group })
		s.restorable.put(d.key(), &d)
	}
	return &statepb.Result{}
}

// finishDeletion drops the rows that outlive a topic's deletion while it can be undeleted.
func (s *topicsOwner) finishDeletion(t id.TopicID) {
	s.backupOwner.releaseObjects(t)
	s.transactionsOwner.dropKeptMarkers(t)
}
