package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// These functions change the stored tree, and their callers have done the checks. Besides the row, addNode and
// unlinkNode maintain the parent's Stat, the quota's usage, the index of claims and the group's row, and report
// the Change that fires watches. The caller of addNode enters the znode in ephemerals.

// addNode stores a new node; its parent is stored and may have children.
func (s *znodesOwner) addNode(path string, z *Znode, zx id.ZXID, owner int64) {
	z.Stat = s.newStat(zx, owner)
	s.noteWritten(z)
	s.znodes.put(znodeKey(path), z)
	if key, ok := s.claimKey(path, z); ok {
		s.claims.put(key, &marker{})
	}
	parent, _ := SplitPath(path)
	s.bumpParent(parent, 1, zx)
	s.addUsage(path, usage{1, int64(len(z.Data))})
	s.changed(Change{Kind: ZnodeCreated, ZXID: zx, Path: path})
	s.groupsOwner.noteZnodeChange(path)
	s.noteACL(path)
}

// removeNode deletes a stored znode, and records that as a use of its parent.
func (s *znodesOwner) removeNode(path string, zx id.ZXID) {
	s.unlinkNode(path, zx)
	parent, _ := SplitPath(path)
	// The time is for the cleanup of idle znodes (idle.go), and is kept only for the directories of applications.
	if s.meta.Level < CheckedCleanupLevel || IsRoot(parent) || s.pathOf(path).Kind != Free {
		return
	}
	if old, ok := s.znodes.get(znodeKey(parent)); ok && old.ChildDeletedMs != s.wallMs {
		z := *old
		z.ChildDeletedMs = s.wallMs
		s.znodes.put(znodeKey(parent), &z)
	}
}

// unlinkNode deletes a stored znode without counting that as a use of its parent.
func (s *znodesOwner) unlinkNode(path string, zx id.ZXID) {
	z, ok := s.znodes.get(znodeKey(path))
	if !ok {
		panic(fmt.Sprintf("state: %s is to be removed but not stored", path))
	}
	s.znodes.del(znodeKey(path))
	if o := z.Stat.EphemeralOwner; o != 0 {
		s.ephemerals.del(ephemeralKey(o, path))
	}
	if key, ok := s.claimKey(path, z); ok {
		s.claims.del(key)
	}
	parent, _ := SplitPath(path)
	s.bumpParent(parent, -1, zx)
	s.addUsage(path, usage{-1, -int64(len(z.Data))})
	s.changed(Change{Kind: ZnodeDeleted, ZXID: zx, Path: path, Session: z.Stat.Session()})
	s.groupsOwner.noteDeparture(path, z)
	s.groupsOwner.noteZnodeChange(path)
	s.noteACL(path)
}

// bumpParent updates a stored znode's Stat for created (by > 0) or deleted children, which may be
// stored or rendered.
func (s *znodesOwner) bumpParent(path string, by int32, zx id.ZXID) {
	key := znodeKey(path)
	old, ok := s.znodes.get(key)
	if !ok {
		panic(fmt.Sprintf("state: the parent %s is not stored", path))
	}
	z := *old
	z.Stat.Children += by
	z.Stat.Pzxid = zx
	if by > 0 {
		z.Stat.Creates += by
	}
	s.znodes.put(key, &z)
}

// touch puts a node whose data has changed.
func (s *znodesOwner) touch(z *Znode, path string, zx id.ZXID) {
	z.Stat.Mzxid, z.Stat.Mtime = zx, s.wallMs
	z.Stat.Version++
	s.noteWritten(z)
	s.znodes.put(znodeKey(path), z)
	s.changed(Change{Kind: ZnodeData, ZXID: zx, Path: path})
	s.groupsOwner.noteZnodeChange(path)
	s.noteACL(path)
}

// noteWritten restarts a znode's TTL.
func (s *znodesOwner) noteWritten(z *Znode) {
	if z.Stat.timeToLive() > 0 {
		z.WrittenMs = s.meta.ClockMs
	}
}

func (s *znodesOwner) noteACL(path string) {
	if HoldsACLs(path) {
		s.acls = s.index
	}
}

// HoldsACLs reports whether path is in one of the subtrees that store Kafka ACLs.
func HoldsACLs(path string) bool {
	return strings.HasPrefix(path, "/kafka-acl/") || strings.HasPrefix(path, "/kafka-acl-extended/")
}

// roots are the znodes that clients expect in a new cluster (docs/dev/design/znodes.md "What old
// clients need"): directories with null data, and singletons whose data ztree renders. They cannot
// be deleted.
var roots = []string{
	"/zookeeper", "/zookeeper/quota", "/consumers", "/brokers", "/brokers/ids", "/brokers/topics", "/brokers/seqid", "/cluster",
	"/cluster/id", "/config", "/config/changes", "/config/clients", "/config/users", "/config/brokers", "/config/topics",
	"/admin", "/admin/delete_topics", "/isr_change_notification", "/log_dir_event_notification", "/latest_producer_id_block",
	"/controller_epoch",
}

// IsRoot reports whether path is a built-in znode, which clients cannot delete.
func IsRoot(path string) bool {
	return path == "/" || path == "/controller" || slices.Contains(roots, path)
}

// removeTree deletes a znode recursively. Offsets below it must already be deleted.
func (s *znodesOwner) removeTree(path string, zx id.ZXID) {
	children, _ := s.znodes.collect(keyName(path))
	for _, k := range children {
		s.removeTree(path+"/"+k[len(path)+1:], zx)
	}
	if _, ok := s.znodes.get(znodeKey(path)); ok { // may have been deleted with its last offset
		s.removeNode(path, zx)
	}
}

func (s *znodesOwner) removeEmptyDir(path string, zx id.ZXID) {
	if z, ok := s.znodes.get(znodeKey(path)); ok && z.Stat.Children == 0 && z.Stat.EphemeralOwner == 0 {
		s.removeNode(path, zx)
	}
}

// createRoots creates the znodes of a new cluster.
func (s *znodesOwner) createRoots(zx id.ZXID) {
	s.znodes.put(znodeKey("/"), &Znode{})
	for _, path := range roots {
		s.addNode(path, &Znode{Null: !strings.HasPrefix(path, "/zookeeper")}, zx, 0)
	}
	s.addServersNode(zx)
}

// touchRendered records a change of a built-in znode whose data ztree renders.
func (s *znodesOwner) touchRendered(path string, zx id.ZXID) {
	old, _ := s.znodes.get(znodeKey(path))
	z := *old
	z.Null = false
	s.touch(&z, path, zx)
}

// ensurePersistent creates a directory, or makes an existing one persistent.
func (s *znodesOwner) ensurePersistent(path string, zx id.ZXID) {
	z, ok := s.znodes.get(znodeKey(path))
	if !ok {
		s.addNode(path, &Znode{Null: true}, zx, 0)
	} else if o := z.Stat.EphemeralOwner; o != 0 { // a session's end must not delete a directory with children
		kept := *z
		kept.Stat.EphemeralOwner = 0
		s.znodes.put(znodeKey(path), &kept)
		s.ephemerals.del(ephemeralKey(o, path))
	}
}

// yieldToOffset removes the stored znode z, whose path an offset takes over. To clients the znode
// stays, so its parent is unchanged and there is no event.
func (s *znodesOwner) yieldToOffset(path string, z *Znode) {
	s.znodes.del(znodeKey(path))
	s.addUsage(path, usage{-1, -int64(len(z.Data))})
}

// takeOverOffset is the inverse of yieldToOffset. The caller sets the Stat and reports the change.
func (s *znodesOwner) takeOverOffset(path string, z *Znode) {
	s.znodes.put(znodeKey(path), z)
	s.addUsage(path, usage{1, int64(len(z.Data))})
}
