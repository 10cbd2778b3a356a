package state

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// ---- sessions ----

func (s *State) createSession(c *statepb.CreateSession) *statepb.Result {
	if len(c.Password) != 16 || c.TimeoutMs <= 0 {
		return s.refuse(statepb.Code_INVALID, "a session needs a password of 16 bytes and a timeout")
	}
	s.meta.NextSession++
	ses := &Session{ID: id.SessionID(firstSession + s.meta.NextSession), Password: c.Password, TimeoutMs: c.TimeoutMs,
		AttachEpoch: 1, Broker: id.BrokerID(c.Broker), Host: c.Host}
	s.sessions.put(keyU64(uint64(ses.ID)), ses)
	zx := s.zxid()
	s.changed(Change{Kind: SessionCreated, ZXID: zx, Session: ses.ID, Broker: ses.Broker})
	return &statepb.Result{Zxid: int64(zx), Value: int64(ses.ID), Epoch: ses.AttachEpoch}
}

// attachSession moves a session to a new connection: writes of the old one are refused from here on.
func (s *State) attachSession(c *statepb.AttachSession) *statepb.Result {
	old, ok := s.sessions.get(keyU64(uint64(c.Session)))
	if !ok {
		return s.refuse(statepb.Code_SESSION_EXPIRED, "session %#x does not exist", c.Session)
	}
	if !bytes.Equal(old.Password, c.Password) {
		return s.refuse(statepb.Code_NO_AUTH, "session %#x: wrong password", c.Session)
	}
	ses := *old
	ses.AttachEpoch++
	ses.Broker, ses.Host = id.BrokerID(c.Broker), c.Host
	if c.TimeoutMs > 0 { // the newest connection decides (SessionTrackerImpl.touchSession)
		ses.TimeoutMs = c.TimeoutMs
	}
	s.sessions.put(keyU64(uint64(ses.ID)), &ses)
	if ses.Host != old.Host {
		s.moveClaims(&ses, old.Host)
	}
	s.changed(Change{Kind: SessionAttached, ZXID: s.meta.ZXID, Session: ses.ID, Broker: ses.Broker})
	return &statepb.Result{Zxid: int64(s.meta.ZXID), Value: int64(ses.TimeoutMs), Epoch: ses.AttachEpoch}
}

// closeSession deletes a session and its ephemerals. Below Release03Level, expiry also reserves the
// partitions that it owned.
func (s *State) closeSession(c *statepb.CloseSession, expired bool) *statepb.Result {
	ses, ok := s.sessions.get(keyU64(uint64(c.Session)))
	switch {
	case !ok:
		return s.refuse(statepb.Code_SESSION_EXPIRED, "session %#x does not exist", c.Session)
	case ses.AttachEpoch != c.AttachEpoch:
		return s.refuse(statepb.Code_SESSION_MOVED, "session %#x was attached again", c.Session)
	}
	zx := s.zxid()
	prefix := keyU64(uint64(ses.ID))
	var kept []owned
	if expired && s.meta.Level < Release03Level {
		kept = s.ownedBy(ses)
	}
	keys, _ := s.ephemerals.collect(prefix)
	for _, k := range keys {
		//plant:ephemeral-stays skip
		s.removeNode(k[len(prefix):], zx)
	}
	s.sessions.del(prefix)
	s.reserve(kept)
	s.changed(Change{Kind: SessionEnded, ZXID: zx, Session: ses.ID, Broker: ses.Broker, Expired: expired})
	return &statepb.Result{Zxid: int64(zx)}
}

func (s *State) expireSessions(c *statepb.ExpireSessions) *statepb.Result {
	res := &statepb.Result{}
	for _, one := range c.Sessions {
		res.Parts = append(res.Parts, s.closeSession(one, true))
	}
	res.Zxid = int64(s.meta.ZXID)
	return res
}

// ---- the stored tree ----

func (s *State) newStat(zx id.ZXID, owner int64) Stat {
	return Stat{Czxid: zx, Mzxid: zx, Pzxid: zx, Ctime: s.wallMs, Mtime: s.wallMs, EphemeralOwner: owner}
}

// addNode stores a new node; its parent is stored and may have children.
func (s *State) addNode(path string, z *Znode, zx id.ZXID, owner int64) {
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
	s.noteGroup(path)
	s.noteACL(path)
}

func (s *State) removeNode(path string, zx id.ZXID) {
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
	s.noteGroup(path)
	s.noteACL(path)
}

// bumpParent updates a stored znode's Stat for created (by > 0) or deleted children, which may be
// stored or rendered.
func (s *State) bumpParent(path string, by int32, zx id.ZXID) {
	old, ok := s.znodes.get(znodeKey(path))
	if !ok {
		panic(fmt.Sprintf("state: the parent %s is not stored", path))
	}
	z := *old
	z.Stat.Children += by
	z.Stat.Pzxid = zx
	if by > 0 {
		z.Stat.Creates += by
	}
	s.znodes.put(znodeKey(path), &z)
}

// touch puts a node whose data has changed.
func (s *State) touch(z *Znode, path string, zx id.ZXID) {
	z.Stat.Mzxid, z.Stat.Mtime = zx, s.wallMs
	z.Stat.Version++
	s.noteWritten(z)
	s.znodes.put(znodeKey(path), z)
	s.changed(Change{Kind: ZnodeData, ZXID: zx, Path: path})
	s.noteGroup(path)
	s.noteACL(path)
}

// noteWritten restarts a znode's TTL.
func (s *State) noteWritten(z *Znode) {
	if z.Stat.timeToLive() > 0 {
		z.WrittenMs = s.meta.ClockMs
	}
}

// noteGroup keeps a Group row consistent with its znodes. The row exists while the group has a
// directory or Kafka-protocol state, and its version changes with members and owners.
func (s *State) noteGroup(path string) {
	p := ParsePath(path)
	switch p.Kind {
	case PathMember, PathOwner:
		s.bumpGroupVersion(p.Group)
	case PathGroupDir:
		if path != GroupDir(p.Group) {
			return
		}
		g, had := s.groups.get(p.Group)
		_, there := s.znodes.get(znodeKey(GroupDir(p.Group)))
		if !there {
			s.dropLegacy(p.Group)
		}
		if there && !had {
			s.bumpGroupVersion(p.Group)
		} else if !there && had && !g.ByKafka() {
			s.groups.del(p.Group)
		}
	}
}

func (s *State) noteACL(path string) {
	if HoldsRights(path) {
		s.acls = s.index
	}
}

// HoldsRights reports whether path is in one of the subtrees that store Kafka ACLs.
func HoldsRights(path string) bool {
	return strings.HasPrefix(path, "/kafka-acl/") || strings.HasPrefix(path, "/kafka-acl-extended/")
}

func (z *Znode) stat() *statepb.Stat { return z.Stat.toProto(len(z.Data)) }

// toProto converts s for a Result. length is 0 for topics and configurations, whose data
// zkcompat/ztree renders.
func (s *Stat) toProto(length int) *statepb.Stat {
	return &statepb.Stat{
		Czxid: int64(s.Czxid), Mzxid: int64(s.Mzxid), Pzxid: int64(s.Pzxid), Ctime: s.Ctime, Mtime: s.Mtime,
		Version: s.Version, Cversion: s.Cversion(), Aversion: s.Aversion, EphemeralOwner: int64(s.Session()),
		DataLength: int32(length), NumChildren: s.Children,
	}
}

// Size estimates the znode's memory in bytes, excluding its name.
func (z *Znode) Size() int {
	size := 200 + len(z.Data)
	for _, a := range z.ACL {
		size += 40 + len(a.Scheme) + len(a.ID)
	}
	if w := z.Writer; w != nil {
		size += 32 + len(w.Principal) + len(w.Host)
	}
	return size
}

// aclVersion identifies a znode's ACL, even across recreation of the path. It is zero for nil.
func (z *Znode) aclVersion() (czxid int64, aversion int32) {
	if z == nil {
		return 0, 0
	}
	return int64(z.Stat.Czxid), z.Stat.Aversion
}

func fromACL(in []*statepb.Acl) []ACL {
	if len(in) == 1 && in[0].Perms == 31 && in[0].Scheme == "world" && in[0].Id == "anyone" {
		return nil
	}
	var out []ACL
	for _, a := range in {
		out = append(out, ACL{Perms: a.Perms, Scheme: a.Scheme, ID: a.Id})
	}
	return out
}

// checkParent finds the stored directory in which a node is to be made, in the order of ZooKeeper's checks.
func (s *State) checkParent(path string) (*Znode, *statepb.Result) {
	if why := ValidPath(path); why != "" || path == "/" {
		return nil, s.refuse(statepb.Code_INVALID, "%q: %s", path, why)
	}
	parent, _ := SplitPath(path)
	z, ok := s.znodes.get(znodeKey(parent))
	switch {
	case ok && !s.isNonNumeric(parent):
		return z, nil
	case ok, s.isOffset(parent):
		return nil, s.refuse(statepb.Code_INVALID, "%s is a committed offset and has no children", parent)
	}
	return nil, s.refuse(statepb.Code_NO_NODE, "%s does not exist", parent)
}

func (s *State) isOffset(path string) bool {
	p := ParsePath(path)
	if p.Kind != PathOffset {
		return false
	}
	_, ok := s.offset(p.Group, p.Topic, p.Partition)
	return ok
}

// rejectRendered rejects direct writes to znodes that are rendered from other metadata.
func (s *State) rejectRendered(path string) *statepb.Result {
	switch ParsePath(path).Kind {
	case PathBroker, PathTopic, PathConfig, PathController:
		return s.refuse(statepb.Code_NO_AUTH, "%s is kept by barnabas: change it by its command", path)
	}
	return nil
}

func (s *State) createZnode(session int64, c *statepb.CreateZnode) *statepb.Result {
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
	if s.exists(path) {
		return s.refuse(statepb.Code_NODE_EXISTS, "%s exists", path)
	}
	if parent.Stat.Session() != 0 {
		return s.refuse(statepb.Code_NO_CHILDREN_FOR_EPHEMERALS, "the parent of %s is ephemeral", path)
	}
	p := ParsePath(path)
	if p.Kind == PathOffset {
		return s.createOffsetZnode(session, p, c)
	}
	if c.Quota {
		if r := s.overQuota(path, usage{1, int64(len(c.Data))}); r != nil {
			return r
		}
	}
	z := &Znode{Data: c.Data, Null: c.Null, ACL: fromACL(c.Acl), Writer: s.writer(session, c.Principal)}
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
func (s *State) writer(session int64, principal string) *Writer {
	if principal == "" {
		return nil
	}
	w := &Writer{Principal: principal}
	if ses, ok := s.sessions.get(keyU64(uint64(session))); ok {
		w.Host = ses.Host
	}
	return w
}

func (s *State) exists(path string) bool {
	if _, ok := s.znodes.get(znodeKey(path)); ok {
		return true
	}
	return s.isOffset(path)
}

func (s *State) deleteZnode(session int64, c *statepb.DeleteZnode) *statepb.Result {
	if why := ValidPath(c.Path); why != "" || c.Path == "/" {
		return s.refuse(statepb.Code_INVALID, "%q cannot be deleted", c.Path)
	}
	if p := ParsePath(c.Path); p.Kind == PathOffset && !s.isNonNumeric(c.Path) {
		return s.deleteOffsetZnode(p, c.Version)
	}
	if r := s.rejectRendered(c.Path); r != nil {
		return r
	}
	z, ok := s.znodes.get(znodeKey(c.Path))
	switch {
	case !ok:
		return s.refuse(statepb.Code_NO_NODE, "%s does not exist", c.Path)
	case s.guardDelete(session, ParsePath(c.Path), z) != nil:
		return s.guardDelete(session, ParsePath(c.Path), z)
	case c.Version != -1 && z.Stat.Version != c.Version:
		return s.refuse(statepb.Code_BAD_VERSION, "%s is at version %d", c.Path, z.Stat.Version)
	case z.Stat.Children > 0:
		return s.refuse(statepb.Code_NOT_EMPTY, "%s has %d children", c.Path, z.Stat.Children)
	case c.NoEphemeral && z.Stat.Session() != 0:
		return s.refuse(statepb.Code_BAD_VERSION, "%s ends with its session", c.Path)
	case IsRoot(c.Path):
		return s.refuse(statepb.Code_NO_AUTH, "%s is kept by barnabas: clients depend on it", c.Path)
	case s.hasClassicMembers(ParsePath(c.Path)):
		return s.refuse(statepb.Code_NOT_EMPTY, "the group of %s has members that are no znodes: stop them first", c.Path)
	}
	zx := s.zxid()
	s.removeNode(c.Path, zx)
	return &statepb.Result{Zxid: int64(zx)}
}

func (s *State) setZnode(session int64, c *statepb.SetZnode) *statepb.Result {
	if why := ValidPath(c.Path); why != "" {
		return s.refuse(statepb.Code_INVALID, "%q: %s", c.Path, why)
	}
	p := ParsePath(c.Path)
	if p.Kind == PathOffset {
		return s.setOffsetZnode(session, p, c)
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

func (s *State) setACL(c *statepb.SetAcl) *statepb.Result {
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
func (s *State) raiseCounter(c *statepb.RaiseCounter) *statepb.Result {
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
