package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

// Rehearsal is a private copy of a View, for dry runs of commands. It is not safe for concurrent
// use.
type Rehearsal struct {
	s     *State
	after View // what s.view points to from the first Do on
}

// Rehearse starts a dry run from v.
func (v *View) Rehearse() *Rehearsal {
	s := &State{
		index: v.index, term: v.term, meta: v.meta, wallMs: v.meta.WallMs,
		tables: v.tables,
		view:   v,
	}
	s.written = s.tables.all()
	for _, t := range s.written {
		t.fork()
	}
	s.connectOwners()
	return &Rehearsal{s: s}
}

// Do applies a command's body on behalf of a session.
func (r *Rehearsal) Do(session int64, c *statepb.Command) *statepb.Result {
	s := r.s
	res := s.applyBody(c, session)
	// Skip freeze, which would make the next command copy B-tree nodes again.
	r.after = View{index: s.index, term: s.term, meta: s.meta, tables: s.tables}
	s.view = &r.after
	s.changes = s.changes[:0] // a dry run notifies nobody
	return res
}

// View returns the dry run's state, valid until the next Do. Its ACLs index must not be used as a
// cache key, since the ACLs may differ from the log's at that index.
func (r *Rehearsal) View() *View { return r.s.view }
