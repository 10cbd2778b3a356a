package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

// multi applies a ZooKeeper multi atomically, with one zxid.
func (s *State) multi(session int64, c *statepb.Multi) *statepb.Result {
	if len(c.Pipeline) > 0 && s.meta.Level >= Release02Level {
		return s.pipeline(session, c.Pipeline)
	}
	for _, part := range c.Parts {
		if r := s.checkACLVersion(part.Judged); r != nil {
			return r
		}
	}
	undo := s.savepoint()
	s.sharedZXID = s.zxid()
	res := &statepb.Result{Zxid: int64(s.sharedZXID)}
	for i, part := range c.Parts {
		r := s.multiOp(session, part)
		if r.Code != statepb.Code_OK {
			undo()
			r.Value = int64(i)
			return r
		}
		res.Parts = append(res.Parts, r)
	}
	if c.Unfinished {
		undo()
		return s.refuse(statepb.Code_STALE, "part %d of the transaction was taken to fail, and does not", len(c.Parts)-1)
	}
	s.sharedZXID = 0
	return res
}

// multiOp applies one operation of a multi. Other command types could change state that savepoint
// does not restore.
func (s *State) multiOp(session int64, c *statepb.Command) *statepb.Result {
	switch c.Body.(type) {
	case *statepb.Command_CreateZnode, *statepb.Command_DeleteZnode, *statepb.Command_SetZnode, *statepb.Command_CheckZnode, *statepb.Command_ClaimOwner,
		*statepb.Command_CreateTopic, *statepb.Command_DeleteTopic, *statepb.Command_CreatePartitions, *statepb.Command_SetConfig,
		*statepb.Command_ReassignPartitions, *statepb.Command_ElectLeaders:
		return s.applyBody(c, session)
	}
	return s.refuse(statepb.Code_INVALID, "a transaction of ZooKeeper's has no such part")
}

// savepoint returns a function that rolls the state back to this point, except for sequences.
func (s *State) savepoint() (undo func()) {
	before := *s
	var sum uint64
	if s.sum != nil {
		sum = *s.sum
	}
	for _, t := range s.written {
		t.fork()
	}
	return func() {
		*s = before
		if s.sum != nil {
			*s.sum = sum
		}
	}
}

// checkZnode is the check operation of a multi.
func (s *State) checkZnode(c *statepb.CheckZnode) *statepb.Result {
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
func (s *State) version(path string) (int32, bool) {
	if z, ok := s.znodes.get(znodeKey(path)); ok {
		return z.Stat.Version, true
	}
	switch p := ParsePath(path); p.Kind {
	case PathOffset:
		if o, ok := s.offset(p.Group, p.Topic, p.Partition); ok {
			return o.Version, true
		}
	case PathConfig:
		if c, ok := s.configs.get(keyNames(p.Type, p.Name)); ok {
			return c.Stat.Version, true
		}
	case PathBroker:
		n, ok := ParsePartition(p.Name) // a broker id is written like a partition
		if b, there := s.brokers.get(keyU32(uint32(n))); ok && there && b.Visible {
			return b.Stat.Version, true
		}
	case PathTopic:
		return s.topicVersion(p)
	}
	return 0, false
}

// topicVersion returns the version of /brokers/topics/<topic> or a znode below it.
func (s *State) topicVersion(p Path) (int32, bool) {
	t, ok := s.topics.get(p.Topic)
	switch {
	case !ok || !hasZnodes(p.Topic, s.meta.Level):
		return 0, false
	case len(p.Rest) == 0:
		return t.Stat.Version, true
	case len(p.Rest) == 1:
		return 0, p.Rest[0] == "partitions"
	}
	row, ok := partitionIn(s.partitions.rows, p.Topic, p.Partition)
	switch {
	case !ok || !p.PartitionIsValid || len(p.Rest) > 3 || len(p.Rest) == 3 && p.Rest[2] != "state":
		return 0, false
	case len(p.Rest) == 3:
		return int32(row.Epoch), true
	}
	return 0, true
}

// Rehearsal is a private copy of a View, for dry runs of commands. It is not safe for concurrent
// use.
type Rehearsal struct{ s *State }

// Rehearse starts a dry run from v.
func (v *View) Rehearse() *Rehearsal {
	s := &State{index: v.index, term: v.term, meta: v.meta, wallMs: v.meta.WallMs, acls: v.acls, total: v.total, moving: v.moving, tables: v.tables, view: v}
	s.written = s.tables.all()
	for _, t := range s.written {
		t.fork()
	}
	s.weighTables()
	s.indexTables()
	return &Rehearsal{s}
}

// Do applies a command's body on behalf of a session.
func (r *Rehearsal) Do(session int64, c *statepb.Command) *statepb.Result {
	s := r.s
	res := s.applyBody(c, session)
	// Skip freeze, which would make the next command copy B-tree nodes again.
	s.view = &View{index: s.index, term: s.term, meta: s.meta, acls: s.acls, total: s.total, moving: s.moving, tables: s.tables}
	return res
}

// View returns the dry run's state, valid until the next Do. Its ACLs index must not be used as a
// cache key, since the ACLs may differ from the log's at that index.
func (r *Rehearsal) View() *View { return r.s.view }
