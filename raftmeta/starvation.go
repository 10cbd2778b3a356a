package raftmeta

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A leader can commit through a majority while its entries or snapshots never reach another member,
// which then starves. The member's progress does not show whose link is at fault, so the voters test
// their links to it. The leader hands over only to one that passes a test which the leader fails.
// Safety depends on none of this.
//
// A check is the leader's query of a member's progress, once per progressInterval. A link test is a large
// request on a new connection, and a node reaches the members that respond to one. A member is live if the
// metadata has it as a registered broker that is not fenced.

const (
	// methodTestLinks takes a JSON list of members, and returns those to which the callee can deliver a
	// large request.
	methodTestLinks = "raft.test-links"

	linkTestBytes = 32 << 10 // several jumbo frames
	// linkTestTimeout applies to a successor. The leader gets twice as long, so that the difference
	// between two slow links decides nothing.
	linkTestTimeout = 2 * time.Second
	// handOverPause is the least time between two attempts of a node to hand over its leadership.
	handOverPause = 30 * time.Second
)

// memberWatch follows a member through one term.
type memberWatch struct {
	latest  followerProgress
	current bool // it responded, and has the entries that were committed before
	starved int  // consecutive checks at which it lacked entries and had received none
}

// observe takes a member's progress, or nil if it did not respond, and the leader's commit index
// from before the query. The heartbeats of a live broker show that its silence is only a delay.
func (w *memberWatch) observe(now *followerProgress, commit uint64, live bool) {
	w.current = now != nil && now.LastIndex >= commit
	starving := !live
	if now != nil {
		// A member that is not live may have a long log that diverges.
		mayDiverge := !live && now.Applied < commit
		lacksEntries := !w.current || mayDiverge
		starving = lacksEntries && now.unchangedSince(w.latest)
		w.latest = *now
	}
	if starving {
		w.starved++
	} else {
		w.starved = 0
	}
}

// watchMembers makes this node give up its leadership if another voter could serve a starved member.
// Its queries also keep the probe connections open: a TLS handshake needs large packets, so they could
// not be opened once a link drops those.
func (lw *linkWatch) watchMembers() {
	var term uint64
	var lastAttempt time.Time
	watches := map[id.DirectoryID]*memberWatch{}
	beat := clock.NewBeat(lw.n.cfg.Clock, progressInterval)
	defer beat.Stop()
	for ; ; beat.Next() {
		select {
		case <-beat.C:
		case <-lw.n.stopped:
			return
		}
		if now := lw.n.leaderTerm(); now != term {
			term = now
			clear(watches)
		}
		if term == 0 {
			continue
		}
		starved := lw.findStarved(watches)
		due := len(starved) > 0 && time.Since(lastAttempt) >= handOverPause
		if !due {
			continue
		}
		tried := lw.seekSuccessor(term, starved, watches)
		if tried {
			lastAttempt = time.Now()
		}
	}
}

// findStarved updates watches, and returns the members that have starved for another starvedChecks. It
// skips non-voters that are live: they can be many, and one that starves is fenced.
func (lw *linkWatch) findStarved(watches map[id.DirectoryID]*memberWatch) (starved []id.DirectoryID) {
	v := lw.n.View()
	var asked []id.DirectoryID
	for _, m := range lw.n.Members() {
		if m.ID != lw.n.cfg.ID && (m.Voter || !isLive(v, m.ID)) {
			asked = append(asked, m.ID)
		} else {
			delete(watches, m.ID)
		}
	}
	for i, progress := range lw.askProgress(asked) {
		member := asked[i]
		if watches[member] == nil {
			watches[member] = &memberWatch{}
		}
		w := watches[member]
		w.observe(progress, uint64(v.Index()), isLive(v, member))
		if w.starved > 0 && w.starved%starvedChecks == 0 {
			starved = append(starved, member)
		}
	}
	return starved
}

func isLive(v *state.View, member id.DirectoryID) bool {
	b, ok := v.BrokerByDirectory(member)
	return ok && b.Liveness == state.Live
}

// wouldKeepLeading excludes the nodes that pass leadership on as soon as they get it.
//
// Those are brokers that are not live, controller-only nodes, and a broker that is demoted for being slow.
func wouldKeepLeading(v *state.View, member id.DirectoryID) bool {
	b, ok := v.BrokerByDirectory(member)
	switch {
	case !ok:
		return true // it has not registered, so nothing speaks against it
	case b.Liveness != state.Live:
		return false
	}
	return !b.ControllerOnly && !v.Demoted(b.ID)
}

// seekSuccessor looks for a voter with better links than this node's, and reports whether it tried to hand
// over to one.
func (lw *linkWatch) seekSuccessor(term uint64, starved []id.DirectoryID, watches map[id.DirectoryID]*memberWatch) bool {
	members := slices.DeleteFunc(lw.n.Members(), func(m Member) bool { return m.ID == lw.n.cfg.ID })
	var others []id.DirectoryID
	for _, m := range members {
		others = append(others, m.ID)
	}
	for _, next := range members {
		w := watches[next.ID]
		switch {
		case !next.Voter:
			continue
		case w == nil || !w.current:
			continue // it could not win the election
		case slices.Contains(starved, next.ID):
			continue // its log is long enough, but may diverge
		case !wouldKeepLeading(lw.n.View(), next.ID):
			continue
		}

		// gained are the starved members that next reaches and this node does not. They are tested first,
		// because most of them are simply down.
		gained := lw.askToTestLinks(next.ID, starved)
		gained = without(gained, lw.testLinks(lw.n.ctx, gained, 2*linkTestTimeout))
		if len(gained) == 0 {
			continue
		}
		// abandoned are the members that this node reaches and next does not.
		reached := lw.askToTestLinks(next.ID, others)
		abandoned := lw.testLinks(lw.n.ctx, without(others, reached), linkTestTimeout)
		switch {
		case len(abandoned) > 0:
			continue // another member would starve instead
		case len(without(gained, reached)) > 0:
			continue // the second test did not confirm the first
		case lw.n.leaderTerm() != term:
			continue // the tests take seconds
		}
		lw.n.cfg.Logger.Warn("transferring Raft leadership: this node's entries do not reach members that another "+
			"voter can reach; check the network between them for a firewall, packet loss or an MTU mismatch",
			"members", gained, "next", next.ID)
		lw.handOver(term, next.Server)
		return true
	}
	return false
}

// handOver transfers leadership. That fails if this node's last entries do not reach the successor
// either. If it then commits nothing, it steps down for as long as the successor reaches a majority.
func (lw *linkWatch) handOver(term uint64, next Server) {
	r := lw.n.inst.Load().r
	commit := r.CommitIndex()
	err := lw.n.TransferTo(lw.n.ctx, next)
	if err == nil || lw.n.leaderTerm() != term {
		return
	}
	lw.n.cfg.Logger.Warn("failed to transfer Raft leadership", "next", next.ID, "error", err)
	voters := votersOf(r)
	replaceable := func() bool {
		return len(lw.askToTestLinks(next.ID, without(voters, []id.DirectoryID{lw.n.cfg.ID}))) > len(voters)/2
	}
	reached := lw.testLinks(lw.n.ctx, voters, 2*linkTestTimeout)
	switch {
	case len(reached) > len(voters)/2:
		return // this node can still commit
	case r.CommitIndex() != commit:
		return // it has, whatever the test says
	case !replaceable():
		return // the cluster would have no leader at all
	case lw.n.leaderTerm() != term:
		return // it was deposed during the tests
	}
	lw.stepDown(term, commit, replaceable)
}

func without(all, excluded []id.DirectoryID) []id.DirectoryID {
	return slices.DeleteFunc(slices.Clone(all), func(d id.DirectoryID) bool { return slices.Contains(excluded, d) })
}

// askToTestLinks returns the members that a voter reaches, or none if it does not respond.
func (lw *linkWatch) askToTestLinks(voter id.DirectoryID, members []id.DirectoryID) (reached []id.DirectoryID) {
	ctx, cancel := context.WithTimeout(lw.n.ctx, linkTestTimeout+progressInterval)
	defer cancel()
	request, _ := json.Marshal(members) // strings cannot fail
	response, err := lw.n.cfg.Peers.CallProbe(ctx, voter, methodTestLinks, request)
	if err != nil || json.Unmarshal(response, &reached) != nil {
		return nil
	}
	return reached
}

func (lw *linkWatch) handleTestLinks(ctx context.Context, _ id.DirectoryID, request []byte) ([]byte, error) {
	if !lw.n.opened.Load() {
		return nil, ErrNotStarted
	}
	var members []id.DirectoryID
	if err := json.Unmarshal(request, &members); err != nil {
		return nil, fmt.Errorf("raftmeta: malformed list of members: %w", err)
	}
	if lw.n.isWithdrawn() || lw.n.stores.Full() { // it could not lead, whatever its links
		members = nil
	}
	return json.Marshal(lw.testLinks(ctx, members, linkTestTimeout))
}

// testLinks returns the members that respond to a large request on a new connection. This node counts
// as reached.
func (lw *linkWatch) testLinks(ctx context.Context, members []id.DirectoryID, timeout time.Duration) (reached []id.DirectoryID) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	padding := make([]byte, linkTestBytes)
	errs := make([]error, len(members))
	var calls sync.WaitGroup
	for i, member := range members {
		if member != lw.n.cfg.ID {
			calls.Go(func() { _, errs[i] = lw.n.cfg.Peers.CallOnce(ctx, member, methodProgress, padding) })
		}
	}
	calls.Wait()
	for i, member := range members {
		if errs[i] == nil {
			reached = append(reached, member)
		}
	}
	return reached
}
