package raftmeta

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// `cluster recover` makes a node the only voter without asking anybody. It may have been run on two nodes, or the lost voters may be back. Then there are
// two logs that have nothing in common any more, and Raft cannot tell. One must go. docs/design/membership.md says which.

// goesOn reports whether this node's cluster has a leader, or needs nobody else to get one.
func (n *Node) goesOn(own config) bool {
	p := n.stores.ballot.paper()
	return p.Recovered == 0 && !p.GivenUp && (n.Leader().ID != "" || p.Lost == "" && slices.Equal(own.voters, []id.DirectoryID{n.cfg.ID}))
}

// stands reports whether this node's recoveries count against another's. They do not before it has led, nor once it ends.
func (n *Node) stands() bool {
	p := n.stores.ballot.paper()
	return p.Recovered == 0 && !p.GivenUp && p.Overtaken == ""
}

// meetRival ends this node if its log is the one to go. A recovered node that has not led yet gives way to a cluster that goes on, and to a node
// that was recovered with newer metadata. Of two recoveries that have both led, the later one goes on.
func (n *Node) meetRival(from id.DirectoryID, m memory) {
	n.recall.mu.Lock()
	defer n.recall.mu.Unlock()
	own := n.View().Recoveries()
	switch mine := n.stores.ballot.paper().Recovered; {
	case n.stands() && m.Stands && own.Overtaken(m.Recoveries):
		n.yield(from, m)
	case mine == 0:
	case len(own) > 1 && own[:len(own)-1].Rivals(m.Recoveries): // they were rivals before: by this recovery an operator has chosen
	case m.GoesOn:
		n.giveUp(from, m, fmt.Sprintf("`cluster recover` has made this node the only voter, but the cluster of node %s has a leader", from))
	case m.Recovered > mine || m.Recovered == mine && from > n.cfg.ID:
		n.giveUp(from, m, fmt.Sprintf("`cluster recover` was run on this node and on node %s, whose metadata is at least as new", from))
	}
}

// beginRecovered lets a recovered node lead, once it has tried to ask all others. The caller holds recall.mu.
func (n *Node) beginRecovered(ask []id.DirectoryID) error {
	for _, d := range ask {
		if _, heard := n.recall.heard[d]; !heard && n.recall.failed[d] == "" {
			return nil
		}
	}
	if err := n.stores.ballot.update(func(p *ballotPaper) { p.Recovered = 0 }); err != nil {
		return err
	}
	n.recall.standing.Store(int32(whole))
	n.requestReopen() // with timers that run
	return nil
}

// outlasts reports whether a snapshot of this node ends behind the log of a leader that it has to follow. A leader has all that was committed
// up to its term, so the two come from different recoveries. The caller reads the snapshot before it asks the leader.
// Where both know their recoveries, those decide instead.
func (n *Node) outlasts(snapshot entryRef, m memory) bool {
	return m.Leads > 0 && m.Leads >= n.stores.ballot.paper().Term && m.EndIndex < snapshot.index && !n.bygone(m.EndIndex) &&
		!n.View().Recoveries().Rivals(m.Recoveries)
}

// mayInstall asks a leader for its recoveries, before its snapshot replaces a state that has gone through one. Raft would take any.
func (n *Node) mayInstall(leader id.DirectoryID) error {
	mine := n.View().Recoveries()
	if len(mine) == 0 {
		return nil
	}
	_, m, err := n.exchange(leader, false)
	if err != nil {
		return fmt.Errorf("raftmeta: request the recovery history of leader %s: %w", leader, err)
	}
	n.meetRival(leader, m)
	if mine.Rivals(m.Recoveries) {
		return errRival
	}
	return nil
}

var errRival = errors.New("raftmeta: rejected a snapshot from a different `cluster recover` history")

// bygone reports whether a log that ends at an entry is from before a recovery that this node goes on with, as a voter. Lost voters that come back
// learn the new term from any answer, and may elect a leader in the next one. So their term says nothing. A node that has not led yet gives way: see meetRival.
func (n *Node) bygone(end uint64) bool {
	return end+state.IndexLeap/2 < n.stores.log.snapshot().index && n.stores.ballot.paper().Recovered == 0 && n.config().votes(n.cfg.ID)
}

// refuses keeps a leader with a bygone log away from Raft, for all of its term. The voters of the recovery then elect one that it has to follow.
// A leader of an earlier term is let through: the answer deposes it.
func (n *Node) refuses(request any) bool {
	q, ok := request.(*raft.AppendEntriesRequest)
	if !ok {
		return false
	}
	from, end := Leader{ID: id.DirectoryID(q.ID), Term: id.Term(q.Term)}, q.PrevLogEntry+uint64(len(q.Entries))
	if known := n.recall.bygone.Load(); known == nil || *known != from {
		if end == 0 || !n.bygone(end) || q.Term < n.stores.ballot.paper().Term { // a heartbeat names no entry
			return false
		}
		n.recall.bygone.Store(&from)
		n.cfg.Logger.Warn("ignoring a Raft leader whose metadata predates `cluster recover`; its voters will rejoin once the recovered cluster has a leader", "leader", from.ID, "term", from.Term)
	}
	return q.Term >= n.stores.ballot.paper().Term
}

var errBygone = errors.New("raftmeta: rejected a leader whose metadata predates `cluster recover`")

// giveUp ends this node. At its next start it puts its log aside, and fetches that of the others.
func (n *Node) giveUp(to id.DirectoryID, m memory, why string) {
	_, err := n.stores.others.told(to, m.Mine)
	n.fail(errors.Join(fmt.Errorf("raftmeta: %s: restart this node to discard its metadata and rejoin. To keep its metadata instead, first stop all nodes and repeat `cluster recover` here", why),
		err, n.stores.ballot.update(func(p *ballotPaper) { p.GivenUp = true })))
}

// yield ends this node. Clients may have been told of what its log has since the recovery, so only an operator gives that up.
func (n *Node) yield(to id.DirectoryID, m memory) {
	_, err := n.stores.others.told(to, m.Mine)
	err = errors.Join(err, n.stores.ballot.update(func(p *ballotPaper) { p.Overtaken = string(to) }))
	n.fail(errors.Join(errOvertaken(n.cfg.Dir, string(to)), err))
}

func errOvertaken(dir, by string) error {
	return fmt.Errorf("raftmeta: `cluster recover` was run twice: node %s uses the later recovery, which lacks this node's changes since the "+
		"earlier one. Nothing has been discarded yet. Choose the node whose metadata to keep: stop all nodes, repeat `cluster "+
		"recover` on that node, and start it. Then create the empty file %s and restart this node to discard its metadata and rejoin", by, filepath.Join(dir, acceptLossFile))
}

// settleOvertaken lets a node that has yielded start only when an operator gives its log up.
func (s *stores) settleOvertaken(dir string) error {
	by := s.ballot.paper().Overtaken
	if by == "" {
		return nil
	}
	err := s.fs.Remove(filepath.Join(dir, acceptLossFile))
	if errors.Is(err, vfs.ErrNotExist) {
		return errOvertaken(dir, by)
	}
	if err = errors.Join(err, s.fs.SyncDir(dir)); err != nil {
		return fmt.Errorf("raftmeta: %w", err)
	}
	return s.ballot.update(func(p *ballotPaper) { p.Overtaken, p.GivenUp = "", true })
}

// dropGivenUp removes a log that was given up. Its snapshots are kept under other names.
func (s *stores) dropGivenUp() error {
	if !s.ballot.paper().GivenUp {
		return nil
	}
	if err := s.loses("the log was discarded after `cluster recover`", true); err != nil {
		return err
	}
	if err := s.cut(); err != nil {
		return err
	}
	conf, _, err := s.configuration()
	if err != nil {
		return err
	}
	for _, m := range conf.Servers {
		s.former = append(s.former, Member{Server: Server{ID: id.DirectoryID(m.ID), Addr: string(m.Address)}})
	}
	if err := s.dropAll(); err != nil {
		return err
	}
	return s.ballot.update(func(p *ballotPaper) { p.Lives, p.Recovered, p.GivenUp = p.Lives+1, 0, false })
}

// FormerMembers are those of the log that Start has dropped, if any. Nothing else tells this node where the others are.
func (n *Node) FormerMembers() []Member { return n.stores.former }
