package raftmeta

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A voter that has forgotten a vote, or an entry that it acknowledged, can undo what a majority has committed. So a node takes part in
// Raft only when it knows that its memory is whole, or from where on it is again. docs/design/damaged-disks.md has the rule and why it holds.

const (
	recallPause   = 20 * time.Millisecond // between questions to one node while this one does not take part
	recallEvery   = time.Second           // and when it does, if it has come further
	recallTimeout = 2 * time.Second
	holeSay       = 30 * time.Second // between two lines in the log about a hole that stays
	holeFirst     = 3 * time.Second  // until the first
)

// standing is what a node may do in Raft.
type standing int32

const (
	asking   standing = iota // nothing: it has not heard from enough others what they remember of it
	learning                 // follow, and vote for those who have all that it may have acknowledged
	whole                    // everything
)

var errNotWhole = errors.New("raftmeta: this node is not participating until it has verified its Raft state with the other nodes")

// memory is what two nodes tell each other, in question and answer alike.
type memory struct {
	Mine  reach `json:"mine"`
	Yours reach `json:"yours"` // what the sender remembers of the receiver
	Note  bool  `json:"note"`  // the receiver is to remember Mine
	Sound bool  `json:"sound"` // the sender's own memory has no hole that it knows of

	EndIndex uint64 `json:"endIndex"` // the last entry that the sender has, or may have sent already
	EndTerm  uint64 `json:"endTerm"`

	ConfIndex uint64           `json:"confIndex"` // the newest configuration that it knows
	Voters    []id.DirectoryID `json:"voters"`

	Leads     uint64 `json:"leads,omitempty"`     // the term in which the sender leads
	GoesOn    bool   `json:"goesOn,omitempty"`    // see Node.goesOn
	Recovered uint64 `json:"recovered,omitempty"` // see ballotPaper

	Recoveries state.Recoveries `json:"recoveries,omitempty"` // also of a sender that ends: it may lead for a moment yet
	Stands     bool             `json:"stands,omitempty"`     // see Node.stands
}

// recall is a node's knowledge of its own memory.
type recall struct {
	standing atomic.Int32
	run      uint64
	wake     chan struct{}          // 1
	bygone   atomic.Pointer[Leader] // the last one that was refused: see Node.refuses

	mu      sync.Mutex
	heard   map[id.DirectoryID]memory // answers since this start
	failed  map[id.DirectoryID]string // why there is none
	asked   map[id.DirectoryID]time.Time
	told    map[id.DirectoryID]reach
	busy    map[id.DirectoryID]bool
	callers map[id.DirectoryID]bool // who speaks to this node as a member of Raft
	bar     entryRef                // a log that ends here or later has all that this node can have acknowledged; set when it begins to learn
	said    time.Time
}

func newRecall() *recall {
	r := &recall{wake: make(chan struct{}, 1), said: time.Now().Add(holeFirst - holeSay), heard: map[id.DirectoryID]memory{}, failed: map[id.DirectoryID]string{},
		asked: map[id.DirectoryID]time.Time{}, told: map[id.DirectoryID]reach{}, busy: map[id.DirectoryID]bool{}, callers: map[id.DirectoryID]bool{}}
	for r.run == 0 {
		r.run = rand.Uint64()
	}
	return r
}

func (r *recall) is(s standing) bool { return standing(r.standing.Load()) == s }

func (r *recall) kick() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// alone decides about a hole in the memory of a node without another voter. Nobody can have what it has lost, so it does not go on without
// that. But it has voted for nobody else, so if the log is whole the rest is in there. The caller holds recall.mu.
func (n *Node) alone() error {
	paper := n.stores.ballot.paper()
	if paper.Gone || paper.Back {
		return fmt.Errorf("raftmeta: %s has lost part of the metadata log, and no other voter has it (%s): restore the data directory from a copy, or "+
			"create the empty file %s there to accept the loss", n.cfg.Dir, paper.Lost, acceptLossFile)
	}
	end, err := n.stores.log.reaches()
	if err != nil {
		return err
	}
	n.cfg.Logger.Warn("a Raft state file was corrupt; the metadata log is intact", "why", paper.Lost)
	if err := n.stores.ballot.update(func(p *ballotPaper) { p.Lost, p.Term = "", max(p.Term, end.term) }); err != nil {
		return err
	}
	n.requestReopen() // with the term
	return nil
}

// entryDamaged ends this node: a log entry that somebody was to get is not what was stored.
func (n *Node) entryDamaged(err error) {
	n.fail(errors.Join(fmt.Errorf("%w: restart this node to recover the lost entries from the other nodes", err), n.stores.loses(err.Error(), true)))
}

// entryUndone ends this node: its state has an entry that the leader's log has not, so it would part from the others'. What they remember
// of it counts no more from its next start on, since it is to follow them.
func (n *Node) entryUndone(index uint64) {
	if n.Err() != nil {
		return // raft tries on
	}
	err := fmt.Errorf("raftmeta: the leader does not have entry %d, which was committed: the disks of other nodes were rolled back and later "+
		"metadata changes are lost: restart this node to adopt the cluster's metadata", index)
	n.fail(errors.Join(err, n.stores.ballot.update(func(p *ballotPaper) { p.Undone = true })))
}

// snapshotDamaged puts a snapshot aside that a follower was to get. This node's state is whole, so it takes another.
func (n *Node) snapshotDamaged(name string) {
	n.cfg.Logger.Error("snapshot is corrupt; taking a new one", "file", name, "error", n.stores.putAside([]string{name}))
	n.limit.Store(0)
	select {
	case n.full <- struct{}{}:
	default:
	}
}

// Hole says why this node does not take part in Raft as it did, and what it waits for; empty if it does.
func (n *Node) Hole() string {
	if !n.opened.Load() || n.recall.is(whole) {
		return ""
	}
	lost := n.stores.ballot.paper().Lost
	if lost == "" {
		return ""
	}
	ask, own := n.whom(), n.config()
	n.recall.mu.Lock()
	defer n.recall.mu.Unlock()
	return n.holeText(lost, n.recall.newest(own), ask)
}

// holeText names the voters that have not answered, or who else was asked when none is known. The caller holds recall.mu.
func (n *Node) holeText(lost string, newest config, asked []id.DirectoryID) string {
	r, voters := n.recall, newest.voters
	if len(voters) == 0 {
		voters = asked
	}
	text := fmt.Sprintf("this node has lost part of the metadata log (%s): it can vote and lead again after it has contacted all other voters and caught up", lost)
	var waits []string
	for _, v := range voters {
		if m, ok := r.heard[v]; v != n.cfg.ID && !ok {
			waits = append(waits, fmt.Sprintf("%s (%s)", v, cmp.Or(r.failed[v], "not contacted yet")))
		} else if v != n.cfg.ID && !m.Sound {
			waits = append(waits, fmt.Sprintf("%s (has also lost Raft state)", v))
		}
	}
	if len(waits) == 0 {
		return text
	}
	return text + "; waiting for " + strings.Join(waits, ", ") + ". Start them, moving a data directory to another machine if necessary. If they are permanently lost, entries stored only on " +
		"them and this node may be lost too. To accept that, create the empty file " +
		filepath.Join(n.cfg.Dir, acceptLossFile) + " and restart this node"
}

// RolledBack says that this node's data directory was found to be older than the node: it was put back from a copy, or emptied, and what
// the node has acknowledged since is gone from it. It is settled before this node takes part in anything, and stays, over restarts, until
// RollbackSettled.
func (n *Node) RolledBack() bool { return n.stores.ballot.paper().Back }

// RollbackSettled notes that the cluster knows that this node's directory went back.
func (n *Node) RollbackSettled() error {
	if !n.RolledBack() {
		return nil
	}
	return n.stores.ballot.update(func(p *ballotPaper) { p.Back = false })
}

// runRecall asks the others what they remember until this node takes part, and goes on telling them how far it is.
func (n *Node) runRecall() {
	for {
		if err := n.judge(); err != nil {
			n.fail(err)
			return
		}
		n.campaignIfNewAndAlone()
		n.askOthers()
		n.maintainBallot()
		pause := recallPause
		if n.recall.is(whole) {
			pause = clock.UntilBeat(n.cfg.Clock, recallEvery)
		}
		t := time.NewTimer(pause)
		select {
		case <-n.stopped:
			t.Stop()
			return
		case <-n.recall.wake:
			t.Stop()
		case <-t.C:
		}
	}
}

// config is a Raft configuration as far as it matters here.
type config struct {
	index           uint64
	voters, members []id.DirectoryID
}

func (c config) votes(d id.DirectoryID) bool { return slices.Contains(c.voters, d) }

// config is the newest configuration that this node's log has.
func (n *Node) config() (c config) {
	f := n.inst.Load().r.GetConfiguration()
	if f.Error() != nil {
		return c
	}
	servers := f.Configuration().Servers
	c.index = n.stores.configIndex(servers)
	for _, s := range servers {
		c.members = append(c.members, id.DirectoryID(s.ID))
		if s.Suffrage == raft.Voter {
			c.voters = append(c.voters, id.DirectoryID(s.ID))
		}
	}
	return c
}

// newest is own, or what another has answered if that is newer. The caller holds mu.
func (r *recall) newest(own config) config {
	for _, m := range r.heard {
		if m.ConfIndex > own.index {
			own = config{index: m.ConfIndex, voters: m.Voters, members: m.Voters}
		}
	}
	return own
}

// whom are those to ask and to tell: the members, and who else may know them while this node does not take part.
func (n *Node) whom() []id.DirectoryID {
	own := n.config()
	n.recall.mu.Lock()
	ask := maps.Clone(n.recall.callers)
	members := n.recall.newest(own).members
	n.recall.mu.Unlock()
	if n.recall.is(whole) {
		clear(ask)
	} else {
		for _, s := range n.cfg.Bootstrap {
			members = append(members, s.ID)
		}
		members = append(members, n.stores.others.names()...)
	}
	for _, m := range members {
		ask[m] = true
	}
	delete(ask, n.cfg.ID)
	return slices.Sorted(maps.Keys(ask))
}

// reach is how far this node is, as it may tell others: what is not committed may be cut off again.
func (n *Node) reach() (reach, error) {
	p := n.stores.ballot.paper()
	r := reach{Lives: p.Lives, Starts: p.Starts, Run: n.recall.run, Term: p.Term}
	index := n.inst.Load().r.AppliedIndex()
	of, err := n.stores.log.termOf(index)
	if of > 0 {
		r.Index, r.Of = index, of
	}
	return r, err
}

// lacks says what this node has forgotten of what another remembers of it; empty if nothing.
func (n *Node) lacks(o reach) (string, error) {
	p := n.stores.ballot.paper()
	mine := reach{Lives: p.Lives, Starts: p.Starts, Run: n.recall.run, Term: p.Term, Index: o.Index}
	if what := mine.lacks(o); what != "" || p.Lost != "" || o.Lives < p.Lives {
		return what, nil // when it is known that entries are gone, that does not make the whole directory an older one
	}
	end, err := n.stores.log.reaches()
	if mine.Index = end.index; err != nil || end.index < o.Index {
		return mine.lacks(o), err
	}
	of, err := n.stores.log.termOf(o.Index)
	if err == nil && of > 0 && o.Of > 0 && of != o.Of {
		return fmt.Sprintf("entry %d of term %d", o.Index, o.Of), nil
	}
	return "", err
}

// tells is what this node says to another.
func (n *Node) tells(to id.DirectoryID) (m memory, err error) {
	if m.Mine, err = n.reach(); err != nil {
		return m, err
	}
	leads := n.leaderTerm()
	end, err := n.stores.log.reaches()
	if m.EndIndex, m.EndTerm = end.index, end.term; leads == n.leaderTerm() {
		m.Leads = leads
	}
	m.Recovered = n.stores.ballot.paper().Recovered // before GoesOn: a node that just begins to lead says one of the two
	m.Yours, m.Sound = n.stores.others.remembered(to), n.stores.ballot.paper().Lost == ""
	own := n.config()
	m.ConfIndex, m.Voters = own.index, own.voters
	m.GoesOn, m.Stands, m.Recoveries = n.goesOn(own), n.stands(), n.View().Recoveries()
	return m, err
}

func (n *Node) askOthers() {
	r, now := n.recall, time.Now()
	mine, err := n.reach()
	if err != nil {
		return
	}
	for _, to := range n.whom() {
		r.mu.Lock()
		due := !r.busy[to] && now.Sub(r.asked[to]) >= recallPause
		if r.is(whole) {
			due = due && r.told[to] != mine
		}
		if due {
			r.busy[to], r.asked[to] = true, now
		}
		r.mu.Unlock()
		if due {
			n.wg.Go(func() { n.ask(to) })
		}
	}
}

func (n *Node) ask(to id.DirectoryID) {
	r := n.recall
	r.mu.Lock()
	_, heard := r.heard[to]
	r.mu.Unlock()
	snapshot := n.stores.log.snapshot()
	mine, answer, err := n.exchange(to, heard)
	if err == nil {
		n.meetRival(to, answer)
	}
	if err == nil && n.outlasts(snapshot, answer) {
		n.giveUp(to, answer, fmt.Sprintf("the metadata of leader %s diverged from this node's at a `cluster recover`", to))
	}
	if err == nil && !heard { // first what it remembers, then what it is to remember: an answer may be lost
		n.hearOfMyself(to, answer.Yours)
		mine, answer, err = n.exchange(to, true)
	}
	r.mu.Lock()
	r.busy[to] = false
	if err != nil {
		r.failed[to] = err.Error()
		r.mu.Unlock()
		return
	}
	r.told[to] = mine
	r.mu.Unlock()
	n.hear(to, answer)
}

// exchange asks another what it remembers; with note it is to remember what this node says of itself.
func (n *Node) exchange(to id.DirectoryID, note bool) (mine reach, answer memory, err error) {
	m, err := n.tells(to)
	if err != nil {
		return mine, answer, err
	}
	m.Note = note
	ctx, cancel := context.WithTimeout(n.ctx, recallTimeout)
	defer cancel()
	b, err := n.cfg.Peers.Call(ctx, to, MethodRecall, mustJSON(m))
	if err == nil {
		err = json.Unmarshal(b, &answer)
	}
	return m.Mine, answer, err
}

// handleRecall answers MethodRecall.
func (n *Node) handleRecall(_ context.Context, from id.DirectoryID, p []byte) ([]byte, error) {
	if !n.opened.Load() {
		return nil, fmt.Errorf("%w: it is starting", errNotWhole)
	}
	var q memory
	if err := json.Unmarshal(p, &q); err != nil {
		return nil, fmt.Errorf("%w: %w", errBadRequest, err)
	}
	n.meetRival(from, q)
	if n.outlasts(n.stores.log.snapshot(), q) { // the question may be old: this node asks back
		n.recall.mu.Lock()
		delete(n.recall.told, from)
		n.recall.mu.Unlock()
	}
	m, err := n.tells(from) // before what it says of itself is noted
	if err != nil {
		return nil, err
	}
	if q.Note {
		if _, err := n.stores.others.told(from, q.Mine); err != nil {
			return nil, err
		}
	}
	n.hearOfMyself(from, q.Yours)
	return mustJSON(m), nil
}

// hear takes an answer.
func (n *Node) hear(from id.DirectoryID, m memory) {
	n.hearOfMyself(from, m.Yours)
	if _, err := n.stores.others.told(from, m.Mine); err != nil {
		n.cfg.Logger.Warn("failed to record another node's Raft progress", "node", from, "error", err)
	}
	n.recall.mu.Lock()
	n.recall.heard[from] = m
	n.recall.mu.Unlock()
	n.recall.kick()
}

// hearOfMyself compares what another remembers of this node with what this node remembers.
func (n *Node) hearOfMyself(from id.DirectoryID, remembered reach) {
	n.recall.mu.Lock()
	defer n.recall.mu.Unlock()
	lacks, err := n.lacks(remembered)
	if err != nil {
		n.fail(err)
	}
	if err != nil || lacks == "" {
		return
	}
	why := fmt.Sprintf("the data directory was rolled back: node %s has a record of %s", from, lacks)
	n.cfg.Logger.Error("this node's data directory was rolled back", "why", why)
	if err := n.stores.ballot.update(func(p *ballotPaper) {
		p.Lost, p.Back, p.Starts, p.Term = cmp.Or(p.Lost, why), true, max(p.Starts, remembered.Starts+1), max(p.Term, remembered.Term)
	}); err != nil {
		n.fail(err)
		return
	}
	if n.recall.is(whole) { // what it has done since cannot be taken back
		n.fail(fmt.Errorf("raftmeta: %s: restart this node to recover the lost state from the other nodes", why))
	}
}

// judge lets this node take part, or do more than before, when it may.
func (n *Node) judge() error {
	r := n.recall
	if r.is(whole) {
		return nil
	}
	ask, own := n.whom(), n.config()
	r.mu.Lock()
	defer r.mu.Unlock()
	newest := r.newest(own)
	heard, term, bar := r.witnesses(newest.voters)
	need := len(newest.voters)/2 + 1
	paper := n.stores.ballot.paper()
	lost := paper.Lost
	switch {
	case paper.GivenUp:
		return nil
	case lost == "" && paper.Recovered > 0:
		return n.beginRecovered(ask)
	case lost == "":
		if newest.votes(n.cfg.ID) {
			need-- // a quorum with itself
		}
		if heard >= need {
			r.standing.Store(int32(whole))
		}
		return nil
	}
	if newest.votes(n.cfg.ID) {
		need = len(newest.voters) - 1
	}
	switch {
	case need == 0 && !slices.ContainsFunc(ask, func(d id.DirectoryID) bool { _, ok := r.heard[d]; return !ok }):
		return n.alone()
	case need == 0, len(newest.voters) == 0, heard < need:
		if time.Since(r.said) > holeSay {
			r.said = time.Now()
			n.cfg.Logger.Error(n.holeText(lost, newest, ask))
		}
		return nil
	case r.is(asking):
		return n.beginLearning(term, bar)
	}
	return n.learn(bar)
}

// beginLearning has raft opened again on what is sound, if that has not begun. The caller holds recall.mu.
func (n *Node) beginLearning(term uint64, bar entryRef) error {
	if n.recall.bar != (entryRef{}) {
		return nil
	}
	n.recall.bar = bar
	if err := n.stores.ballot.update(func(p *ballotPaper) {
		p.Term = max(p.Term, term)
		p.VotedIn, p.VotedFor = p.Term, []byte(votedUnknown)
	}); err != nil {
		return err
	}
	n.requestReopen()
	return nil
}

// learn ends when this node's log has reached the bar. The caller holds recall.mu.
func (n *Node) learn(bar entryRef) error {
	r := n.recall
	if bar.before(r.bar) { // each bar is enough, and a leader may have died before it had written what the first one names
		r.bar = bar
	}
	end, err := n.stores.log.reaches()
	if err != nil || end.before(r.bar) {
		return err
	}
	if err := n.stores.ballot.update(func(p *ballotPaper) { p.Lost, p.Gone, p.Recovered = "", false, 0 }); err != nil {
		return err
	}
	n.cfg.Logger.Info("recovered the lost Raft state; voting again", "entry", end.index, "term", end.term)
	r.standing.Store(int32(whole))
	return nil
}

// witnesses counts the answers of voters, or of anybody when none is known, that stand on a whole memory; term is the latest in which
// this node can have voted, and bar ends a log that has everything it can have acknowledged, if all other voters are among them.
func (r *recall) witnesses(voters []id.DirectoryID) (heard int, term uint64, bar entryRef) {
	for from, m := range r.heard {
		if !m.Sound || len(voters) > 0 && !slices.Contains(voters, from) {
			continue
		}
		heard++
		term = max(term, m.Mine.Term, m.Yours.Term)
		if end := (entryRef{m.EndIndex, m.EndTerm}); bar.before(end) {
			bar = end
		}
	}
	return heard, term, bar
}

// relearn readies stores and state for following the others again, if that is due; no raft instance runs.
func (n *Node) relearn() error {
	r := n.recall
	r.mu.Lock()
	due := r.is(asking) && r.bar != entryRef{}
	r.mu.Unlock()
	if !due {
		return nil
	}
	if err := n.stores.forget(n.cfg.ID); err != nil {
		return err
	}
	n.fsm.reset()
	r.standing.Store(int32(learning))
	return nil
}

// admit says what becomes of a request of another member: it is answered here if it is not admitted.
func (n *Node) admit(q any) (answer any, err error, ok bool) {
	r := n.recall
	if n.refuses(q) {
		return nil, errBygone, false
	}
	if q, ok := q.(*raft.InstallSnapshotRequest); ok && !r.is(asking) {
		if err := n.mayInstall(id.DirectoryID(q.ID)); err != nil {
			return nil, err, false
		}
	}
	if r.is(whole) {
		return nil, nil, true
	}
	if h, ok := q.(raft.WithRPCHeader); ok && r.is(asking) {
		r.mu.Lock()
		r.callers[id.DirectoryID(h.GetRPCHeader().ID)] = true
		r.mu.Unlock()
		r.kick()
	}
	if r.is(asking) {
		return nil, errNotWhole, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	term := n.stores.ballot.paper().Term
	switch q := q.(type) {
	case *raft.RequestVoteRequest:
		if (entryRef{q.LastLogIndex, q.LastLogTerm}).before(r.bar) {
			return &raft.RequestVoteResponse{RPCHeader: n.tr.header(), Term: term}, nil, false
		}
	case *raft.RequestPreVoteRequest:
		if (entryRef{q.LastLogIndex, q.LastLogTerm}).before(r.bar) {
			return &raft.RequestPreVoteResponse{RPCHeader: n.tr.header(), Term: term}, nil, false
		}
	case *raft.TimeoutNowRequest:
		return nil, errNotWhole, false
	}
	return nil, nil, true
}
