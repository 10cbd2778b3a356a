package state

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The znode /consumers/<group>/offsets/<topic>/<partition> is in one of two tables. While its data
// is a decimal number it is a committed offset. With any other data it is a stored znode, and the
// group has no offset in ZooKeeper. Its Stat carries over between the two. A stored znode holds a
// number only after deleteKafkaOffset.
//
// This file has the ZooKeeper requests on such paths, for groups with shared sides. With separate sides they
// are ordinary stored znodes (offsets_separate.go).

// maxOffsetDigits bounds the data that counts as a number, including its sign and leading zeros.
const maxOffsetDigits = 64

// parseOffset accepts ASCII digits with an optional sign and, like Java's Long.parseLong, no white space.
func (s *offsetsOwner) parseOffset(data []byte) (id.Offset, bool) {
	if len(data) > maxOffsetDigits && !s.oldLevelAllowsOnlyNumbers() {
		return 0, false
	}
	n, err := strconv.ParseInt(string(data), 10, 64)
	return id.Offset(n), err == nil
}

// ZnodeData returns the offset as ZooKeeper clients read it.
func (o *Offset) ZnodeData() []byte {
	if o.spelling != "" {
		return []byte(o.spelling)
	}
	return strconv.AppendInt(nil, int64(o.Offset), 10)
}

func offsetStat(o *Offset) *statepb.Stat {
	return &statepb.Stat{
		Czxid:      int64(o.Czxid),
		Mzxid:      int64(o.Mzxid),
		Pzxid:      int64(o.Czxid),
		Ctime:      o.Ctime,
		Mtime:      o.Mtime,
		Version:    o.Version,
		DataLength: int32(len(o.ZnodeData())),
	}
}

func (s *offsetsOwner) createOffsetZnode(session int64, p Path, c *statepb.CreateZnode) *statepb.Result {
	if r := s.oldLevelCheckCreate(c); r != nil {
		return r
	}
	if c.Ephemeral || c.Sequential {
		return s.refuse(statepb.Code_INVALID, "%s is an offset znode: it cannot be ephemeral or sequential", c.Path)
	}
	return s.writeOffsetZnode(session, p, &statepb.SetZnode{Path: c.Path, Data: c.Data, Null: c.Null, Quota: c.Quota})
}

func (s *offsetsOwner) setOffsetZnode(session int64, p Path, c *statepb.SetZnode) *statepb.Result {
	version, ok := s.znodesOwner.version(c.Path)
	_, isNumber := s.parseOffset(c.Data)
	switch {
	case !ok:
		return s.refuse(statepb.Code_NO_NODE, "%s does not exist", c.Path)
	case c.Version != -1 && version != c.Version:
		return s.refuse(statepb.Code_BAD_VERSION, "%s is at version %d", c.Path, version)
	case !isNumber && s.oldLevelAllowsOnlyNumbers():
		return s.refuse(statepb.Code_INVALID, "%s holds an offset: %q is no decimal number", c.Path, c.Data)
	}
	return s.writeOffsetZnode(session, p, c)
}

// committer returns the Offset.By of a session's consumer, or "" if the session is not a member.
func (s *offsetsOwner) committer(session int64, group string) string {
	member, _ := s.read.memberOf(session, group)
	if s.oldLevelKeepsWholeConsumerIDs() {
		return member
	}
	return strings.Clone(ClientKey(member)) // do not pin the key that member is sliced from
}

// writeOffsetZnode creates or overwrites the znode. The caller has checked the version.
//
// by is empty unless the session is a registered consumer of the group. Only such a consumer's write can be late,
// or stem from a deleted topic of the same name (isRecreated). Any other is recorded as an outside write.
func (s *offsetsOwner) writeOffsetZnode(session int64, p Path, c *statepb.SetZnode) *statepb.Result {
	by := s.committer(session, p.Group)
	// A late write is dropped, but reported as a success (offsets_commits_holders.go).
	if old, late := s.lateWrite(session, by, p); late && s.mayHaveOwned(session, p.Group) {
		return markDropped(&statepb.Result{Zxid: int64(s.meta.ZXID), Path: c.Path, Stat: offsetStat(old),
			Text: fmt.Sprintf("%s: %s has lost the partition and others have committed since: not applied", c.Path, by)}, s.meta.Level)
	}
	n, ok := s.parseOffset(c.Data)
	if !ok {
		return s.writeNonNumeric(p, c)
	}
	zx := s.zxid()
	o := &Offset{
		Partition:   p.Partition,
		Offset:      n,
		LeaderEpoch: -1,
		RetentionMs: -1,
		Origin:      FromZnode,
		By:          by,
		Since:       uint64(s.index),
	}
	if string(o.ZnodeData()) != string(c.Data) && !s.oldLevelAllowsOnlyNumbers() {
		o.spelling = string(c.Data)
	}
	if by == "" && s.meta.Level >= SeparateSidesLevel {
		o.outside = &outsideWrite{offset: n}
	}
	if by != "" && s.read.isRecreated(p.Group, p.Topic, p.Partition, s.holders()) {
		o.Offset, o.spelling = 0, "" // the partition has no offset yet, and this one is from the deleted topic
	}
	s.putOffset(p.Group, p.Topic, o, zx)
	return &statepb.Result{Zxid: int64(zx), Path: c.Path, Stat: offsetStat(o)}
}

// writeNonNumeric stores data that is not a number. That removes the offset from ZooKeeper, so it
// is refused when a delete would be.
func (s *offsetsOwner) writeNonNumeric(p Path, c *statepb.SetZnode) *statepb.Result {
	z := &Znode{Data: c.Data, Null: c.Null}
	more := usage{1, int64(len(c.Data))} // what the write adds to its quota's znodes and bytes
	old, stored := s.read.znodes.get(znodeKey(c.Path))
	if stored {
		more = usage{0, int64(len(c.Data) - len(old.Data))}
	}
	if c.Quota {
		if r := s.znodesOwner.overQuota(c.Path, more); r != nil {
			return r
		}
	}
	o, committed := s.read.znodeOffset(p)
	if committed && s.groupsOwner.hasKafkaMembers(p) {
		return s.refuse(statepb.Code_INVALID,
			"%s: non-numeric data would delete an offset of a group with active Kafka consumers: stop them first",
			c.Path)
	}
	if committed {
		if r := s.oldLevelProtectKafkaOffset(p, o); r != nil {
			return r
		}
	}
	zx := s.zxid()
	switch {
	case stored:
		z.Stat = old.Stat
		s.znodesOwner.touch(z, c.Path, zx)
		s.znodesOwner.addUsage(c.Path, more)
	case committed:
		s.removeFromZooKeeper(p, o)
		s.replaceWithZnode(p.Group, p.Topic, o, z, zx)
	default:
		s.ensureDirs(p.Group, p.Topic, zx)
		s.znodesOwner.addNode(c.Path, z, zx, 0)
	}
	return &statepb.Result{Zxid: int64(zx), Path: c.Path, Stat: z.stat()}
}

// holdsApplicationData reports whether a Kafka commit must leave the offset's znode alone, because that has
// data other than a number. It may be the only copy of an application's progress.
func (s *offsetsOwner) holdsApplicationData(group, topic string, o *Offset) bool {
	if s.meta.Level < SeparateSidesLevel {
		return false
	}
	z, stored := s.read.znodes.get(znodeKey(offsetZnodePath(group, topic, o.Partition)))
	if !stored {
		return false
	}
	_, isNumber := s.parseOffset(z.Data)
	hasOtherData := len(z.Data) > 0 && !isNumber
	return hasOtherData && o.Origin == FromKafka || !z.fitsOffsetRow() // a restore can bring those from separate sides
}

// takeNonNumeric removes the stored znode that a first commit replaces, and returns it. To
// clients the znode stays, so there is no event.
func (s *offsetsOwner) takeNonNumeric(group, topic string, partition int32) (*Znode, bool) {
	path := offsetZnodePath(group, topic, partition)
	z, ok := s.read.znodes.get(znodeKey(path))
	if !ok || !s.znodesOwner.isNonNumeric(path) {
		return nil, false
	}
	s.znodesOwner.yieldToOffset(path, z)
	return z, true
}

func (s *offsetsOwner) deleteOffsetZnode(p Path, version int32) *statepb.Result {
	old, ok := s.read.znodeOffset(p)
	switch {
	case !ok:
		return s.refuse(statepb.Code_NO_NODE, "no offset of %s for %s-%d", p.Group, p.Topic, p.Partition)
	case version != -1 && old.Version != version:
		return s.refuse(statepb.Code_BAD_VERSION, "the offset is at version %d", old.Version)
	case s.groupsOwner.hasKafkaMembers(p):
		return s.refuse(statepb.Code_NOT_EMPTY,
			"group %s has members that are no znodes: stop them before its offsets are deleted",
			p.Group)
	}
	if r := s.oldLevelProtectKafkaOffset(p, old); r != nil {
		return r
	}
	zx := s.zxid()
	s.removeFromZooKeeper(p, old)
	s.znodesOwner.bumpParent(GroupDir(p.Group)+"/offsets/"+p.Topic, -1, zx)
	s.changed(Change{Kind: OffsetDeleted, ZXID: zx, Group: p.Group, Topic: p.Topic, Partition: p.Partition})
	if s.oldLevelIgnoresStaged() { // otherwise they stay: Kafka keeps pending offsets in __consumer_offsets
		s.transactionsOwner.forgetStaged(p.Group, p.Topic, p.Partition)
	}
	return &statepb.Result{Zxid: int64(zx)}
}
