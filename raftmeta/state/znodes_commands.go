package state

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Stored znodes are rows of the znodes table. Rendered ones are computed from other rows, such as topics.
//
// These are ZooKeeper's writes on stored znodes, with its error codes. The path of an offset is passed to
// offsetsOwner, unless the group's sides are separate. Other rendered znodes are refused: the proposer must
// translate such a write into a command of their owner. A version of -1 matches any, and Quota asks for the
// check of hard limits (znodes_quotas.go).

// checkParent finds the stored directory in which a node is to be made, in the order of ZooKeeper's checks.
func (s *znodesOwner) checkParent(path string) (*Znode, *statepb.Result) {
	if why := ValidPath(path); why != "" || path == "/" {
		return nil, s.refuse(statepb.Code_INVALID, "%q: %s", path, why)
	}
	parent, _ := SplitPath(path)
	z, ok := s.znodes.get(znodeKey(parent))
	switch {
	case ok && !s.isNonNumeric(parent):
		return z, nil
	case ok, s.read.isOffset(parent):
		return nil, s.refuse(statepb.Code_INVALID, "%s is a committed offset and has no children", parent)
	}
	return nil, s.refuse(statepb.Code_NO_NODE, "%s does not exist", parent)
}

// rejectRendered rejects direct writes to znodes that are rendered from other metadata.
func (s *znodesOwner) rejectRendered(path string) *statepb.Result {
	switch ParsePath(path).Kind {
	case PathBroker, PathTopic, PathConfig, PathController:
		return s.refuse(statepb.Code_NO_AUTH, "%s is kept by barnabas: change it by its command", path)
	}
	return nil
}

func (s *znodesOwner) createZnode(session int64, c *statepb.CreateZnode) *statepb.Result {
	path := c.Path
	if c.Sequential {
		path += "0" // any digit validates like the real suffix
	}
	parent, refusal := s.checkParent(path)
	if refusal != nil {
		return refusal
	}
	if c.Sequential {
		path = fmt.Sprintf("%s%010d", c.Path, parent.Stat.Creates)
	}
	if r := s.rejectRendered(path); r != nil {
		return r
	}
	if s.read.exists(path) {
		return s.refuse(statepb.Code_NODE_EXISTS, "%s exists", path)
	}
	if parent.Stat.Session() != 0 {
		return s.refuse(statepb.Code_NO_CHILDREN_FOR_EPHEMERALS, "the parent of %s is ephemeral", path)
	}
	p := ParsePath(path)
	if p.Kind == PathOffset && !s.separate(p.Group) {
		return s.offsetsOwner.createOffsetZnode(session, p, c)
	}
	if c.Quota {
		if r := s.overQuota(path, usage{1, int64(len(c.Data))}); r != nil {
			return r
		}
	}
	z := &Znode{Data: c.Data, Null: c.Null, ACL: fromACL(c.Acl), Writer: s.writer(session, c.Principal), Root: c.Root}
	s.classifyZnode(p, z, session)
	owner := int64(0)
	switch {
	case c.Ephemeral && session == 0:
		return s.refuse(statepb.Code_INVALID, "an ephemeral node needs a session")
	case c.Ephemeral:
		owner = session
	case c.Container:
		owner = containerOwner
	case c.TtlMs > 0:
		owner = timedOwner + min(c.TtlMs, MaxTTL)
	}
	if owner != 0 {
		s.ephemerals.put(ephemeralKey(owner, path), &marker{})
	}
	zx := s.zxid()
	s.addNode(path, z, zx, owner)
	s.initUsage(path)
	return &statepb.Result{Zxid: int64(zx), Path: path, Stat: z.stat()}
}

// writer returns the identity of a command's client, or nil without a principal.
func (s *znodesOwner) writer(session int64, principal string) *Writer {
	if principal == "" {
		return nil
	}
	w := &Writer{Principal: principal}
	if ses, ok := s.sessions.get(keyU64(uint64(session))); ok {
		w.Host = ses.Host
	}
	return w
}

func (s *znodesOwner) deleteZnode(session int64, c *statepb.DeleteZnode) *statepb.Result {
	if why := ValidPath(c.Path); why != "" || c.Path == "/" {
		return s.refuse(statepb.Code_INVALID, "%q cannot be deleted", c.Path)
	}
	p := s.pathOf(c.Path)
	if p.Kind == PathOffset && !s.isNonNumeric(c.Path) {
		return s.offsetsOwner.deleteOffsetZnode(p, c.Version)
	}
	if r := s.rejectRendered(c.Path); r != nil {
		return r
	}
	z, ok := s.znodes.get(znodeKey(c.Path))
	switch {
	case !ok:
		return s.refuse(statepb.Code_NO_NODE, "%s does not exist", c.Path)
	case s.groupsOwner.guardDelete(session, p, z) != nil:
		return s.groupsOwner.guardDelete(session, p, z)
	case c.Version != -1 && z.Stat.Version != c.Version:
		return s.refuse(statepb.Code_BAD_VERSION, "%s is at version %d", c.Path, z.Stat.Version)
	case z.Stat.Children > 0:
		return s.refuse(statepb.Code_NOT_EMPTY, "%s has %d children", c.Path, z.Stat.Children)
	case c.NoEphemeral && z.Stat.Session() != 0:
		return s.refuse(statepb.Code_BAD_VERSION, "%s ends with its session", c.Path)
	case IsRoot(c.Path):
		return s.refuse(statepb.Code_NO_AUTH, "%s is kept by barnabas: clients depend on it", c.Path)
	case s.groupsOwner.hasKafkaMembers(p):
		return s.refuse(statepb.Code_NOT_EMPTY, "the group of %s has members that are no znodes: stop them first", c.Path)
	case c.IdleMs > 0 && !s.current().ZnodeIdle(z, c.IdleMs):
		return s.refuse(statepb.Code_STALE, "%s is in use", c.Path)
	}
	zx := s.zxid()
	if c.IdleMs > 0 { // a cleanup does not count as a use of the parent
		s.unlinkNode(c.Path, zx)
	} else {
		s.removeNode(c.Path, zx)
	}
	return &statepb.Result{Zxid: int64(zx)}
}

func (s *znodesOwner) setZnode(session int64, c *statepb.SetZnode) *statepb.Result {
	if why := ValidPath(c.Path); why != "" {
		return s.refuse(statepb.Code_INVALID, "%q: %s", c.Path, why)
	}
	p := ParsePath(c.Path)
	if r := s.groupsOwner.ignoreWriteAfterReset(session, p); r != nil {
		return r
	}
	if p.Kind == PathOffset && !s.separate(p.Group) {
		return s.offsetsOwner.setOffsetZnode(session, p, c)
	}
	if r := s.rejectRendered(c.Path); r != nil {
		return r
	}
	old, ok := s.znodes.get(znodeKey(c.Path))
	if !ok {
		return s.refuse(statepb.Code_NO_NODE, "%s does not exist", c.Path)
	}
	if c.Quota { // before the version check, as in ZooKeeper
		if r := s.overQuota(c.Path, usage{0, int64(len(c.Data) - len(old.Data))}); r != nil {
			return r
		}
	}
	if c.Version != -1 && old.Stat.Version != c.Version {
		return s.refuse(statepb.Code_BAD_VERSION, "%s is at version %d", c.Path, old.Stat.Version)
	}
	z := *old
	z.Data, z.Null = c.Data, c.Null
	z.Writer = s.writer(session, c.Principal)
	s.classifyZnode(p, &z, z.Stat.EphemeralOwner)
	zx := s.zxid()
	s.touch(&z, c.Path, zx)
	s.addUsage(c.Path, usage{0, int64(len(z.Data) - len(old.Data))})
	return &statepb.Result{Zxid: int64(zx), Stat: z.stat()}
}

func (s *znodesOwner) setACL(c *statepb.SetAcl) *statepb.Result {
	if why := ValidPath(c.Path); why != "" {
		return s.refuse(statepb.Code_INVALID, "%q: %s", c.Path, why)
	}
	old, ok := s.znodes.get(znodeKey(c.Path))
	switch {
	case !ok:
		return s.refuse(statepb.Code_NO_NODE, "%s does not exist", c.Path)
	case c.Version != -1 && old.Stat.Aversion != c.Version:
		return s.refuse(statepb.Code_BAD_VERSION, "%s has ACL version %d", c.Path, old.Stat.Aversion)
	}
	z := *old
	z.ACL = fromACL(c.Acl)
	z.Stat.Aversion++
	zx := s.zxid()
	s.znodes.put(znodeKey(c.Path), &z)
	return &statepb.Result{Zxid: int64(zx), Stat: z.stat()}
}

// raiseCounter continues sequential names from another ZooKeeper's counter. It never lowers the
// counter, which would reuse names.
func (s *znodesOwner) raiseCounter(c *statepb.RaiseCounter) *statepb.Result {
	if why := ValidPath(c.Path); why != "" {
		return s.refuse(statepb.Code_INVALID, "%q: %s", c.Path, why)
	}
	old, ok := s.znodes.get(znodeKey(c.Path))
	if !ok {
		return s.refuse(statepb.Code_NO_NODE, "%s does not exist", c.Path)
	}
	if c.Creates <= old.Stat.Creates {
		return &statepb.Result{Zxid: int64(s.meta.ZXID)}
	}
	z := *old
	z.Stat.Creates = c.Creates
	zx := s.zxid()
	s.znodes.put(znodeKey(c.Path), &z)
	return &statepb.Result{Zxid: int64(zx)}
}

// checkZnode is the check operation of a multi.
func (s *znodesOwner) checkZnode(c *statepb.CheckZnode) *statepb.Result {
	if why := ValidPath(c.Path); why != "" {
		return s.refuse(statepb.Code_INVALID, "%q: %s", c.Path, why)
	}
	version, ok := s.version(c.Path)
	switch {
	case !ok:
		return s.refuse(statepb.Code_NO_NODE, "%s does not exist", c.Path)
	case c.Version != -1 && c.Version != version:
		return s.refuse(statepb.Code_BAD_VERSION, "%s is at version %d", c.Path, version)
	}
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}

// version returns the data version of a stored or rendered znode.
func (s *znodesOwner) version(path string) (int32, bool) {
	if z, ok := s.znodes.get(znodeKey(path)); ok {
		return z.Stat.Version, true
	}
	switch p := ParsePath(path); p.Kind {
	case PathOffset:
		if o, ok := s.read.znodeOffset(p); ok {
			return o.Version, true
		}
	case PathConfig:
		if c, ok := s.read.configs.get(keyNames(p.Type, p.Name)); ok {
			return c.Stat.Version, true
		}
	case PathBroker:
		n, ok := ParsePartition(p.Name) // a broker id is written like a partition
		if b, there := s.read.brokers.get(keyU32(uint32(n))); ok && there && b.Visible {
			return b.Stat.Version, true
		}
	case PathTopic:
		return s.topicVersion(p)
	}
	return 0, false
}

// topicVersion returns the version of /brokers/topics/<topic> or a znode below it.
func (s *znodesOwner) topicVersion(p Path) (int32, bool) {
	t, ok := s.read.topics.get(p.Topic)
	switch {
	case !ok || !hasZnodes(p.Topic, s.meta.Level):
		return 0, false
	case len(p.Rest) == 0:
		return t.Stat.Version, true
	case len(p.Rest) == 1:
		return 0, p.Rest[0] == "partitions"
	}
	row, ok := partitionIn(s.read.partitions.rows, p.Topic, p.Partition)
	switch {
	case !ok || !p.PartitionIsValid:
		return 0, false
	case len(p.Rest) == 2: // partitions/<n>
		return 0, true
	case len(p.Rest) == 3 && p.Rest[2] == "state":
		return int32(row.Epoch), true
	}
	return 0, false
}

// isNonNumeric reports whether a stored znode is at the path of an offset, in a group with shared sides. Its
// data is then not a number, unless deleteKafkaOffset has left it (see offsets_znodes.go).
func (s *znodesOwner) isNonNumeric(path string) bool {
	if s.meta.Level < FreeOffsetZnodesLevel || s.pathOf(path).Kind != PathOffset {
		return false
	}
	_, ok := s.znodes.get(znodeKey(path))
	return ok
}
