package raftmeta

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A leader can commit through a majority while its entries or snapshots never reach another member,
// which then starves. The member's progress does not show whose link is at fault, so the voters test
// their links to it. The leader hands over only to one that passes a test which the leader fails.
// Safety depends on none of this.

const (
	// methodTestLinks takes a JSON list of members, and returns those to which the callee can deliver a
	// large request. Releases up to 0.5.0 do not serve it.
	methodTestLinks = "raft.test-links"

	linkTestBytes = 32 << 10 // several jumbo frames
	// linkTestTimeout applies to a successor. The leader gets twice as long, so that the difference
	// between two slow links decides nothing.
	linkTestTimeout = 2 * time.Second
	// giveWayPause is the least time before a node that gave way does so again.
	giveWayPause = 30 * time.Second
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
	starving := !live
	if w.current = now != nil && now.LastIndex >= commit; now != nil {
		// A member that is not live may have a long log that diverges.
		starving = (!w.current || !live && now.Applied < commit) && now.unchangedSince(w.latest)
		w.latest = *now
	}
	if w.starved++; !starving {
		w.starved = 0
	}
}

// watchMembers makes this node give up its leadership if another voter could serve a starved member.
// Its queries also keep the probe connections open: a TLS handshake needs large packets, so they could
// not be opened once a link drops those.
func (n *Node) watchMembers() {
	var term uint64
	var gaveWay time.Time
	watches := map[id.DirectoryID]*memberWatch{}
	beat := clock.NewBeat(n.cfg.Clock, progressInterval)
	defer beat.Stop()
	for ; ; beat.Next() {
		select {
		case <-beat.C:
		case <-n.stopped:
			return
		}
		if now := n.leaderTerm(); now != term {
			term = now
			clear(watches)
		}
		if term == 0 {
			continue
		}
		starved := n.findStarved(watches)
		if len(starved) > 0 && time.Since(gaveWay) >= giveWayPause && n.giveWay(term, starved, watches) {
			gaveWay = time.Now()
		}
	}
}

// findStarved updates watches, and returns the members that have starved for another starvedChecks. It
// skips non-voters that are live: they can be many, and one that starves is fenced.
func (n *Node) findStarved(watches map[id.DirectoryID]*memberWatch) (starved []id.DirectoryID) {
	v := n.View()
	var asked []id.DirectoryID
	for _, m := range n.Members() {
		if m.ID != n.cfg.ID && (m.Voter || !isLive(v, m.ID)) {
			asked = append(asked, m.ID)
		} else {
			delete(watches, m.ID)
		}
	}
	for i, progress := range n.askProgress(asked) {
		member := asked[i]
		if watches[member] == nil {
			watches[member] = &memberWatch{}
		}
		w := watches[member]
		if w.observe(progress, uint64(v.Index()), isLive(v, member)); w.starved > 0 && w.starved%starvedChecks == 0 {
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
func wouldKeepLeading(v *state.View, member id.DirectoryID) bool {
	b, ok := v.BrokerByDirectory(member)
	return !ok || b.Liveness == state.Live && !b.ControllerOnly && !v.Demoted(b.ID)
}

// giveWay looks for a voter with better links than this node's, and reports whether it tried to hand over to one.
func (n *Node) giveWay(term uint64, starved []id.DirectoryID, watches map[id.DirectoryID]*memberWatch) bool {
	members := slices.DeleteFunc(n.Members(), func(m Member) bool { return m.ID == n.cfg.ID })
	var others []id.DirectoryID
	for _, m := range members {
		others = append(others, m.ID)
	}
	for _, next := range members {
		w := watches[next.ID]
		if !next.Voter || w == nil || !w.current || slices.Contains(starved, next.ID) || !wouldKeepLeading(n.View(), next.ID) {
			continue
		}
		// The starved members come first, because most of them are simply down.
		gained := n.askToTestLinks(next.ID, starved)
		if gained = without(gained, n.testLinks(n.ctx, gained, 2*linkTestTimeout)); len(gained) == 0 {
			continue
		}
		reached := n.askToTestLinks(next.ID, others)
		lost := n.testLinks(n.ctx, without(others, reached), linkTestTimeout)
		if len(lost) > 0 || len(without(gained, reached)) > 0 || n.leaderTerm() != term {
			continue
		}
		n.cfg.Logger.Warn("transferring Raft leadership: this node's entries do not reach members that another voter can reach; check the network between them for a firewall, packet loss or an MTU mismatch",
			"members", gained, "next", next.ID)
		n.handOver(term, next.Server)
		return true
	}
	return false
}

// handOver transfers leadership. That fails if this node's last entries do not reach the successor
// either. If it then commits nothing, it steps down for as long as the successor reaches a majority.
func (n *Node) handOver(term uint64, next Server) {
	r := n.inst.Load().r
	commit := r.CommitIndex()
	err := n.TransferTo(n.ctx, next)
	if err == nil || n.leaderTerm() != term {
		return
	}
	n.cfg.Logger.Warn("failed to transfer Raft leadership", "next", next.ID, "error", err)
	voters := votersOf(r)
	replaceable := func() bool {
		return len(n.askToTestLinks(next.ID, without(voters, []id.DirectoryID{n.cfg.ID}))) > len(voters)/2
	}
	cutOff := len(n.testLinks(n.ctx, voters, 2*linkTestTimeout)) <= len(voters)/2
	if cutOff && r.CommitIndex() == commit && replaceable() && n.leaderTerm() == term {
		n.stepDown(term, commit, replaceable)
	}
}

func without(all, excluded []id.DirectoryID) []id.DirectoryID {
	return slices.DeleteFunc(slices.Clone(all), func(d id.DirectoryID) bool { return slices.Contains(excluded, d) })
}

// askToTestLinks returns the members that a voter reaches, or none if it does not respond.
func (n *Node) askToTestLinks(voter id.DirectoryID, members []id.DirectoryID) (reached []id.DirectoryID) {
	ctx, cancel := context.WithTimeout(n.ctx, linkTestTimeout+progressInterval)
	defer cancel()
	request, _ := json.Marshal(members) // strings cannot fail
	response, err := n.prober().CallProbe(ctx, voter, methodTestLinks, request)
	if err != nil || json.Unmarshal(response, &reached) != nil {
		return nil
	}
	return reached
}

func (n *Node) handleTestLinks(ctx context.Context, _ id.DirectoryID, request []byte) ([]byte, error) {
	if !n.opened.Load() {
		return nil, ErrNotStarted
	}
	var members []id.DirectoryID
	if err := json.Unmarshal(request, &members); err != nil {
		return nil, fmt.Errorf("raftmeta: malformed list of members: %w", err)
	}
	if n.isWithdrawn() || n.stores.Full() { // it could not lead, whatever its links
		members = nil
	}
	return json.Marshal(n.testLinks(ctx, members, linkTestTimeout))
}

// testLinks returns the members that respond to a large request on a new connection. This node counts
// as reached.
func (n *Node) testLinks(ctx context.Context, members []id.DirectoryID, timeout time.Duration) (reached []id.DirectoryID) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	padding, errs := make([]byte, linkTestBytes), make([]error, len(members))
	var calls sync.WaitGroup
	for i, member := range members {
		if member != n.cfg.ID {
			calls.Go(func() { _, errs[i] = n.prober().CallOnce(ctx, member, methodProgress, padding) })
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
