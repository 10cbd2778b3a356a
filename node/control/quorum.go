package control

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/internal/stepaside"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	surveyLimit       = 3 * time.Second // timeout of a survey, in which each node dials the others
	surveyMinInterval = time.Second     // doubles while work remains
	surveyMaxInterval = 5 * time.Second
	changePause       = 100 * time.Millisecond // polling interval of changeVoters
	maxStartupWait    = 2 * time.Second        // how long a starting leader keeps leading while another voter is ready
)

// CodeNotTakenIn rejects a join that needs operator action. It is not retriable.
const CodeNotTakenIn cluster.Code = cluster.CodeFirstOfRooms

// Membership is the Raft configuration as its leader changes it (raftmeta.Node).
type Membership interface {
	Members() []raftmeta.Member
	AddVoter(context.Context, raftmeta.Server) error
	// AddNonvoter adds a non-voter. For an existing member it only updates the address.
	AddNonvoter(context.Context, raftmeta.Server) error
	RemoveServer(context.Context, id.DirectoryID) error
	// DemoteVoter makes a voter a non-voter.
	DemoteVoter(context.Context, id.DirectoryID) error
	TransferTo(context.Context, raftmeta.Server) error
}

// Reached is a node's response to a connectivity survey.
type Reached struct {
	Serves bool                      `json:"serves"` // its client ports are open
	Whole  bool                      `json:"whole"`  // it has lost no committed data, so it may vote
	Index  id.Index                  `json:"index"`  // applied index
	Failed map[id.DirectoryID]string `json:"failed"` // dial errors by node
}

// QuorumConfig is what a Quorum needs; all fields but Log and YieldPartitions are required.
type QuorumConfig struct {
	Self  id.DirectoryID
	Views Views
	Raft  Membership
	// Dial checks that the node at the server's address has the expected directory ID.
	Dial func(context.Context, raftmeta.Server) error
	// Unfound returns why the other voters cannot reach this node's advertised address, or "" if one
	// can or none responds. They may still reach it at a previous address.
	Unfound func(context.Context) string
	// Ask makes a node, possibly this one, dial the others at the addresses that it knows.
	Ask func(ctx context.Context, node id.DirectoryID, others []raftmeta.Server) (Reached, error)
	// Entrust sends a node what it needs before it is promoted to voter.
	Entrust func(ctx context.Context, node id.DirectoryID) error
	// Heard returns the other nodes that gossip considers alive. Call Look when they change.
	Heard func() []raftmeta.Server
	// YieldPartitions transfers this node's partitions if the view shows it as demoted.
	YieldPartitions func(context.Context, *state.View)
	// ReplaceAfter is how long a voter may be unavailable before it is replaced. 0 means never.
	ReplaceAfter time.Duration
	Log          *slog.Logger
}

// Quorum manages the Raft configuration on the leader. Nodes join as non-voters, so one that is
// later rejected or exits cannot affect availability. Ready nodes that all voters can reach are
// promoted, keeping the voter count odd and spread over racks. Leadership is transferred if the
// voters can reach another node but not this one, or if another voter is ready for clients and this
// one is not, or has a slow disk.
type Quorum struct {
	cfg  QuorumConfig
	wake chan struct{} // buffered 1

	applied atomic.Pointer[state.View] // view passed to the last Applied

	leads atomic.Bool
	stays atomic.Bool

	away map[id.DirectoryID]absence // unavailable voters in this term; owned by Run

	changing sync.Mutex   // serializes voter changes
	began    time.Time    // start of the term, and time origin of voting
	voting   lease.Voting // decides when leases permit a voter change
}

// NewQuorum returns a Quorum that is idle until Run.
func NewQuorum(cfg QuorumConfig) *Quorum {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Quorum{cfg: cfg, wake: make(chan struct{}, 1)}
}

// Applied triggers a survey if an applied entry changes brokers or their configuration. It does not
// block.
func (q *Quorum) Applied(v *state.View, changes []state.Change) {
	q.applied.Store(v)
	for i := range changes {
		switch c := &changes[i]; c.Kind {
		case state.BrokerRegistered, state.BrokerFenced, state.BrokerUnregistered, state.BrokerDemotionChanged:
			q.Look()
			return
		case state.ConfigCreated, state.ConfigData, state.ConfigDeleted:
			if c.Type != "brokers" {
				continue
			}
			q.Look()
			return
		}
	}
}

// view returns the latest view. Applied can wake Run before Views publishes the entry.
func (q *Quorum) view() *state.View {
	v := q.cfg.Views.View()
	if applied := q.applied.Load(); applied != nil && applied.Index() > v.Index() {
		return applied
	}
	return v
}

// Look triggers a survey. It does not block.
func (q *Quorum) Look() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// Join adds the node that will register with c as a non-voter. It returns a *cluster.Error with
// CodeNotTakenIn if operator action is needed.
func (q *Quorum) Join(ctx context.Context, c *statepb.RegisterBroker) error {
	v := q.view()
	if !q.leads.Load() || v.ClusterID() == "" {
		return &cluster.Error{Code: cluster.CodeNotLeader, Message: "this node is not the active controller yet: retry"}
	}
	s := raftmeta.Server{ID: id.DirectoryID(c.DirectoryId), Addr: address(c.Cluster.GetHost(), c.Cluster.GetPort())}
	if why := v.RefusesBroker(c); why != "" {
		if b, ok := v.Broker(id.BrokerID(c.WantedId)); ok && b.Liveness == state.Live && b.Directory != s.ID && (c.Replace || q.succeeds(ctx, s, b)) {
			return fmt.Errorf("broker %d is live, or was recently, with data directory %s: stop it before replacing it", b.ID, b.Directory)
		}
		return joinRejected("%s", why)
	}
	if err := q.cfg.Dial(ctx, s); err != nil {
		return fmt.Errorf("the Raft leader cannot reach this node at its advertised address %s: %w: "+
			"correct its cluster.advertised.listener (if it is "+
			"not set, advertised.listeners) or check the network", s.Addr, err)
	}
	q.readdress(ctx, v)
	for _, m := range q.cfg.Raft.Members() {
		b, known := v.BrokerByDirectory(m.ID)
		switch {
		case m.ID == s.ID:
			return nil
		case m.Addr == s.Addr && known && b.Liveness == state.Live:
			return fmt.Errorf("%s was recently used by broker %d: retry", s.Addr, b.ID)
		case m.Addr == s.Addr && known && b.Liveness == state.Fenced && !m.Voter && !c.Replace:
			// The offline broker must stay a member in order to return at another address, but Raft
			// requires unique addresses.
			q.cfg.Log.Warn("a new node has the address of an offline broker", "broker", b.ID, "address", s.Addr, "new", s.ID)
			if err := q.cfg.Raft.AddNonvoter(ctx, raftmeta.Server{ID: m.ID, Addr: placeholderAddress(m.ID)}); err != nil {
				return err
			}
		case known && (c.Replace || b.Liveness == state.Unregistered) && int32(b.ID) == c.WantedId,
			m.Addr == s.Addr && (!m.Voter || c.Replace):
			// The member's address or broker ID has been taken over, so it will not return.
			q.cfg.Log.Warn("replacing a member's lost data directory", "lost", m.ID, "new", s.ID, "voter", m.Voter)
			remove := func() error { return q.cfg.Raft.RemoveServer(ctx, m.ID) }
			if m.Voter {
				remove = func() error { return q.changeVoters(ctx, func() error { return q.cfg.Raft.RemoveServer(ctx, m.ID) }) }
			}
			if err := remove(); err != nil {
				return err
			}
		case m.Addr == s.Addr:
			name, flags := "a voter", "--replace"
			if known {
				name, flags = fmt.Sprintf("broker %d, a voter", b.ID), fmt.Sprintf("--replace --node.id %d", b.ID)
			}
			return joinRejected("%s belongs to %s, which has another data directory (%s): "+
				"restore that directory or, only if it is permanently lost, start this node with %s to replace it",
				s.Addr, name, m.ID, flags)
		}
	}
	return q.cfg.Raft.AddNonvoter(ctx, s)
}

// succeeds reports whether s responds at the address of b, which shows that b is dead though still
// marked live.
func (q *Quorum) succeeds(ctx context.Context, s raftmeta.Server, b *state.Broker) bool {
	return s.Addr == address(b.Cluster.Host, b.Cluster.Port) && q.cfg.Dial(ctx, s) == nil
}

func joinRejected(format string, args ...any) error {
	return &cluster.Error{Code: CodeNotTakenIn, Message: fmt.Sprintf(format, args...)}
}

func address(host string, port int32) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

// readdress updates the addresses in the Raft configuration. Voters need them to find each other
// after a full cluster restart.
func (q *Quorum) readdress(ctx context.Context, v *state.View) {
	for _, m := range q.cfg.Raft.Members() {
		b, ok := v.BrokerByDirectory(m.ID)
		if !ok || b.Liveness != state.Live || b.Cluster.Port == 0 {
			continue
		}
		if now := address(b.Cluster.Host, b.Cluster.Port); now != m.Addr {
			if err := q.cfg.Raft.AddNonvoter(ctx, raftmeta.Server{ID: m.ID, Addr: now}); err != nil {
				q.cfg.Log.Warn("a member's new address is not in the Raft configuration yet", "broker", b.ID, "address", now, "error", err)
			}
		}
	}
}

// demote demotes unregistered voters, so that other nodes can be promoted.
func (q *Quorum) demote(ctx context.Context, v *state.View) {
	for _, m := range q.cfg.Raft.Members() {
		if b, ok := v.BrokerByDirectory(m.ID); !m.Voter || !ok || b.Liveness != state.Unregistered {
			continue
		}
		q.cfg.Log.Info("demoting an unregistered voter", "directory", m.ID, "address", m.Addr)
		if err := q.changeVoters(ctx, func() error { return q.cfg.Raft.DemoteVoter(ctx, m.ID) }); err != nil && ctx.Err() == nil {
			q.cfg.Log.Warn("failed to demote an unregistered voter; retrying", "directory", m.ID, "error", err)
		}
	}
}

// dismiss removes unregistered, unreachable non-voters, which Raft would otherwise dial forever. It
// reports whether no unregistered members remain.
func (q *Quorum) dismiss(ctx context.Context, v *state.View) (done bool) {
	if v.Level() < state.DismissLevel {
		return true
	}
	done = true
	for _, m := range q.cfg.Raft.Members() {
		if b, ok := v.BrokerByDirectory(m.ID); !ok || b.Liveness != state.Unregistered {
			continue
		}
		if m.Voter || q.cfg.Dial(ctx, raftmeta.Server{ID: m.ID}) == nil || q.cfg.Raft.RemoveServer(ctx, m.ID) != nil {
			done = false
			continue
		}
		q.cfg.Log.Info("removing an unregistered node from the Raft configuration", "directory", m.ID, "address", m.Addr)
	}
	return done
}

// readmit adds back dismissed brokers that are running again, since they need the log to register.
// It reports whether all were added.
func (q *Quorum) readmit(ctx context.Context, v *state.View) (done bool) {
	done = true
	for _, s := range q.cfg.Heard() {
		members := q.cfg.Raft.Members()
		if _, known := v.BrokerByDirectory(s.ID); !known || slices.ContainsFunc(members, func(m raftmeta.Member) bool { return m.ID == s.ID }) {
			continue
		}
		err := q.cfg.Dial(ctx, s)
		if slices.ContainsFunc(members, func(m raftmeta.Member) bool { return m.Addr == s.Addr }) {
			s.Addr = placeholderAddress(s.ID)
		}
		if err != nil || q.cfg.Raft.AddNonvoter(ctx, s) != nil {
			done = false
			continue
		}
		q.cfg.Log.Info("adding a previously unregistered node back to the Raft configuration", "directory", s.ID, "address", s.Addr)
	}
	return done
}

// placeholderAddress returns a unique dummy address for a member whose real one is in use by
// another.
func placeholderAddress(d id.DirectoryID) string { return "an unknown address (" + string(d) + ")" }

// forgetPredecessor removes the lost directory whose address and broker ID this node took over.
// Join normally does that, but a node restored from a backup does not join.
func (q *Quorum) forgetPredecessor(ctx context.Context, v *state.View) {
	self, ok := v.BrokerByDirectory(q.cfg.Self)
	if !ok {
		return
	}
	for _, m := range q.cfg.Raft.Members() {
		if _, known := v.BrokerByDirectory(m.ID); known || m.Voter || m.Addr != address(self.Cluster.Host, self.Cluster.Port) {
			continue
		}
		if err := q.cfg.Raft.RemoveServer(ctx, m.ID); err != nil && ctx.Err() == nil {
			q.cfg.Log.Warn("failed to remove a lost directory from the Raft configuration", "directory", m.ID, "error", err)
		}
	}
}

// absence tracks a voter that is neither live nor making progress on the metadata log.
type absence struct {
	since   time.Time
	applied id.Index // last reported applied index, or 0
}

// replace demotes a voter that has been unavailable for ReplaceAfter if there is a candidate, and
// reports whether it did. Demotion comes first, because four voters with one down could not survive
// another failure.
func (q *Quorum) replace(ctx context.Context, seats []*memberStatus) bool {
	if q.cfg.ReplaceAfter <= 0 {
		return false
	}
	var lost *memberStatus
	for _, s := range voters(seats) {
		switch was, known := q.away[s.ID]; {
		case s.live || s.answers && s.Index >= q.view().Index():
			delete(q.away, s.ID)
		case !known || s.answers && s.Index != was.applied:
			q.away[s.ID] = absence{time.Now(), s.Index}
		case time.Since(was.since) >= q.cfg.ReplaceAfter && !s.needed(seats):
			lost = s
		}
	}
	able := candidates(seats)
	if lost == nil || len(able) == 0 || hasVacancy(seats, q.view().Voters()) || ctx.Err() != nil {
		return false
	}
	q.cfg.Log.Warn("replacing a voter that has been unavailable for too long; it will rejoin as a non-voter",
		"away", lost.ID, "address", lost.Addr,
		"since", q.away[lost.ID].since, "metadata_stalled", lost.answers, "next", able[0].ID)
	if err := q.changeVoters(ctx, func() error { return q.cfg.Raft.DemoteVoter(ctx, lost.ID) }); err != nil {
		q.cfg.Log.Warn("failed to demote an unavailable voter; retrying", "directory", lost.ID, "error", err)
		return false
	}
	delete(q.away, lost.ID)
	return true
}

// changeVoters runs change, which adds or removes one voter, once the leases allow it.
func (q *Quorum) changeVoters(ctx context.Context, change func() error) error {
	q.changing.Lock()
	defer q.changing.Unlock()
	for !q.voting.MayChange(time.Since(q.began)) {
		if !clock.Sleep(ctx, changePause) {
			return ctx.Err()
		}
	}
	defer func() { q.voting.Changed(time.Since(q.began)) }() // a failed change may still have committed
	return change()
}

// Run manages the configuration until ctx, which spans one leadership term, ends.
func (q *Quorum) Run(ctx context.Context) {
	vote := 0
	for _, m := range q.cfg.Raft.Members() {
		if m.Voter {
			vote++
		}
	}
	q.changing.Lock()
	q.began, q.voting = time.Now(), lease.NewVoting(0, vote)
	q.changing.Unlock()
	q.leads.Store(true)
	defer func() { q.leads.Store(false); q.stays.Store(false) }()
	q.away = map[id.DirectoryID]absence{}
	pause, outvoted, logged, begun := surveyMinInterval, false, "", time.Now()
	for ctx.Err() == nil {
		v := q.view()
		q.readdress(ctx, v)
		q.demote(ctx, v)
		q.forgetPredecessor(ctx, v)
		dismissed, readmitted := q.dismiss(ctx, v), q.readmit(ctx, v)
		seats := q.survey(ctx)
		if q.replace(ctx, seats) {
			seats = q.survey(ctx)
		}
		unfound := q.cfg.Unfound(ctx)
		most := v.Voters()
		vote, spare := nextPromotion(seats, most), nextDemotion(q.cfg.Self, seats, most)
		if vote == nil && spare == nil {
			vote = nextRackPromotion(q.cfg.Self, seats, most)
		}
		yield, stays := betterConnectedLeader(q.cfg.Self, unfound == "", seats)
		q.stays.Store(stays && ctx.Err() == nil)
		relief := readySuccessor(q.cfg.Self, seats)
		var err error
		switch {
		case ctx.Err() != nil:
		case vote != nil:
			q.cfg.Log.Info("promoting a node to voter", "directory", vote.ID, "address", vote.Addr, "rack", vote.rack)
			err = q.changeVoters(ctx, func() error {
				if err := q.cfg.Entrust(ctx, vote.ID); err != nil { // also detects that it died during the wait
					return err
				}
				return q.cfg.Raft.AddVoter(ctx, vote.Server)
			})
		case spare != nil:
			q.cfg.Log.Info("demoting a voter to reach the configured voter count",
				"directory", spare.ID, "address", spare.Addr, "rack", spare.rack)
			err = q.changeVoters(ctx, func() error { return q.cfg.Raft.DemoteVoter(ctx, spare.ID) })
		case yield != nil && outvoted: // require two surveys, since load can make one fail
			q.cfg.Log.Warn("transferring Raft leadership because other voters cannot reach this node: "+
				"correct cluster.advertised.listener or check the network",
				"next", yield.ID, "why", unfound, "unreachable_from", unreachableFrom(seats, q.cfg.Self))
			err = q.cfg.Raft.TransferTo(ctx, yield.Server)
		case relief != nil && isControllerOnly(q.cfg.Self, seats):
			q.cfg.Log.Info("transferring Raft leadership to a broker, where clients can reach the coordinators", "next", relief.ID)
			err = q.cfg.Raft.TransferTo(ctx, relief.Server)
		case relief != nil && isSlow(q.cfg.Self, seats):
			err = q.yieldForSlowDisk(ctx, relief.Server)
		case relief != nil && time.Since(begun) >= maxStartupWait:
			q.cfg.Log.Info("transferring Raft leadership to a ready voter because this node is still loading its logs", "next", relief.ID)
			err = q.cfg.Raft.TransferTo(ctx, relief.Server)
		}
		outvoted = yield != nil
		if err != nil && ctx.Err() == nil {
			q.cfg.Log.Warn("failed to change the Raft configuration; retrying", "error", err)
		} else if vote != nil || spare != nil {
			continue // another change may now be possible
		}
		if why := promotionBlocker(seats, most); why != logged && ctx.Err() == nil {
			if logged = why; why != "" {
				q.cfg.Log.Warn("cannot promote a node to voter: voters must be able to reach each other", "why", why)
			}
		}
		pause = q.awaitNextSurvey(ctx, pause, !outvoted && unfound == "" && dismissed && readmitted && settled(q.cfg.Self, seats, most))
	}
}

// yieldForSlowDisk transfers this node's partitions, and then Raft leadership. A new term costs the node
// about six syncs, in which it applies no entry. It would not fetch from partition leaders that were
// elected meanwhile, and their producers would wait for it.
func (q *Quorum) yieldForSlowDisk(ctx context.Context, next raftmeta.Server) error {
	if q.cfg.YieldPartitions != nil {
		q.cfg.YieldPartitions(ctx, q.view())
	}
	q.cfg.Log.Warn("transferring Raft leadership because this node's disk is slow", "next", next.ID)
	return q.cfg.Raft.TransferTo(ctx, next)
}

// Stays reports whether this node is the leader and has no connectivity reason to step down.
func (q *Quorum) Stays() bool { return q.stays.Load() }

// awaitNextSurvey waits for Look or, unless settled, for pause. It returns the next pause.
func (q *Quorum) awaitNextSurvey(ctx context.Context, pause time.Duration, settled bool) time.Duration {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	again := timer.C
	if settled {
		again = nil
	}
	select {
	case <-ctx.Done():
	case <-q.wake:
		return surveyMinInterval
	case <-again:
	}
	return min(2*pause, surveyMaxInterval)
}

// memberStatus is the survey result for a member. Reached is valid only if answers is set.
type memberStatus struct {
	raftmeta.Member
	live           bool // as a broker
	answers        bool
	controllerOnly bool
	slow           bool // see state.View.Demoted
	rack           string
	Reached
}

func (s *memberStatus) reaches(to id.DirectoryID) bool { return s.answers && s.Failed[to] == "" }

// needed reports whether s responds and the other voters would lack a majority without it. A voter
// that has stopped applying entries may still store them.
func (s *memberStatus) needed(seats []*memberStatus) bool {
	rest := slices.DeleteFunc(voters(seats), func(o *memberStatus) bool { return o == s })
	answering := slices.DeleteFunc(slices.Clone(rest), func(o *memberStatus) bool { return !o.answers })
	return s.answers && len(answering) <= len(rest)/2
}

// unreachableFrom returns the members that failed to dial a node.
func unreachableFrom(seats []*memberStatus, to id.DirectoryID) (from []id.DirectoryID) {
	for _, o := range seats {
		if o.answers && o.Failed[to] != "" {
			from = append(from, o.ID)
		}
	}
	return from
}

// survey asks all voters and live members to dial each other.
func (q *Quorum) survey(ctx context.Context) []*memberStatus {
	ctx, cancel := context.WithTimeout(ctx, surveyLimit)
	defer cancel()
	v := q.view()
	var seats []*memberStatus
	var all []raftmeta.Server
	for _, m := range q.cfg.Raft.Members() {
		s := &memberStatus{Member: m}
		if b, ok := v.BrokerByDirectory(m.ID); ok {
			s.live, s.controllerOnly, s.slow, s.rack = b.Liveness == state.Live, b.ControllerOnly, v.Demoted(b.ID), b.Rack
		}
		if m.Voter || s.live {
			seats, all = append(seats, s), append(all, raftmeta.Server{ID: m.ID})
		}
	}
	var wg sync.WaitGroup
	for _, s := range seats {
		wg.Go(func() {
			var err error
			s.Reached, err = q.cfg.Ask(ctx, s.ID, all)
			s.answers = err == nil
		})
	}
	wg.Wait()
	return seats
}

func voters(seats []*memberStatus) (vs []*memberStatus) {
	return slices.DeleteFunc(slices.Clone(seats), func(s *memberStatus) bool { return !s.Voter })
}

// nextPromotion returns the member to promote, or nil. most is the target voter count. An even
// count adds no fault tolerance, so a single voter waits for two candidates.
func nextPromotion(seats []*memberStatus, most int) *memberStatus {
	may := candidates(seats)
	if i := slices.IndexFunc(may, (*memberStatus).isLiveBroker); i >= 0 && lacksBrokers(seats) && len(voters(seats)) <= most {
		return may[i] // nextDemotion then restores the count
	}
	if !hasVacancy(seats, most) || len(may) < wanted(seats) {
		return nil
	}
	return may[0]
}

// nextDemotion returns the voter to demote if there are more than most. It prefers unresponsive
// nodes, then the one that leaves the best placement, then controller-only ones, and never picks self.
func nextDemotion(self id.DirectoryID, seats []*memberStatus, most int) (spare *memberStatus) {
	vs := voters(seats)
	if len(vs) <= most {
		return nil
	}
	preferred := func(s *memberStatus) bool {
		if !s.answers || !spare.answers {
			return !s.answers
		}
		if order := placementWithout(vs, s).compare(placementWithout(vs, spare)); order != 0 {
			return order < 0
		}
		return s.controllerOnly || !spare.controllerOnly
	}
	for _, s := range vs {
		if s.ID != self && (spare == nil || preferred(s)) {
			spare = s
		}
	}
	return spare
}

// candidates returns the non-voters that are eligible for promotion, starting with the racks that
// have the fewest voters.
func candidates(seats []*memberStatus) []*memberStatus {
	eligible := slices.DeleteFunc(slices.Clone(seats), func(s *memberStatus) bool {
		return s.Voter || !s.live || !s.Serves || s.connectivityProblem(seats) != ""
	})
	vs := voters(seats)
	slices.SortStableFunc(eligible, func(a, b *memberStatus) int { return a.rackMates(vs) - b.rackMates(vs) })
	return eligible
}

// hasVacancy reports whether the voter count is below its target.
func hasVacancy(seats []*memberStatus, most int) bool { return len(voters(seats)) < most }

// wanted returns the number of promotions needed to reach the next odd voter count.
func wanted(seats []*memberStatus) int { return 1 + len(voters(seats))%2 }

// connectivityProblem describes a dial failure between s and a responsive voter, or returns "".
func (s *memberStatus) connectivityProblem(seats []*memberStatus) string {
	for _, v := range voters(seats) {
		if v.answers && v.Failed[s.ID] != "" {
			return fmt.Sprintf("%s does not reach %s: %s", v.ID, s.ID, v.Failed[s.ID])
		}
		if v.answers && s.Failed[v.ID] != "" {
			return fmt.Sprintf("%s does not reach %s: %s", s.ID, v.ID, s.Failed[v.ID])
		}
	}
	return ""
}

// promotionBlocker describes a dial failure that keeps a vacancy unfilled, or returns "".
func promotionBlocker(seats []*memberStatus, most int) string {
	for _, s := range seats {
		if hasVacancy(seats, most) && !s.Voter && s.answers && s.connectivityProblem(seats) != "" {
			return s.connectivityProblem(seats)
		}
	}
	return ""
}

// betterConnectedLeader decides whether the leader, self, should step down. stays is false if self
// is unreachable from a majority or at its advertised address (!found), while another voter is
// reached by more voters and itself reaches a majority.
//
// next is the best-connected such voter, with ties going to one that serves clients. While a
// majority still reaches self, next is nil until one serves, because any other would transfer
// leadership back (readySuccessor).
func betterConnectedLeader(self id.DirectoryID, found bool, seats []*memberStatus) (next *memberStatus, stays bool) {
	vs := voters(seats)
	most := reaching(vs, self)
	reached := most > len(vs)/2
	switch {
	case found && reached:
		return nil, true
	case !found:
		most = 1 // itself
	}
	stays = true
	for _, v := range vs {
		n := reaching(vs, v.ID)
		if v.ID == self || n <= most || !v.reachesMajority(vs) {
			continue
		}
		stays = false
		if reached && !v.Serves {
			continue
		}
		if next == nil || n > reaching(vs, next.ID) || n == reaching(vs, next.ID) && v.Serves && !next.Serves {
			next = v
		}
	}
	return next, stays
}

// reaching counts the voters that can reach to, including itself.
func reaching(vs []*memberStatus, to id.DirectoryID) (n int) {
	for _, v := range vs {
		if v.ID == to || v.reaches(to) {
			n++
		}
	}
	return n
}

// isCutOffFromABroker reports whether a dial has failed, in either direction, between s and a live broker
// that the leader reaches. As the leader, s would fence that broker.
func (s *memberStatus) isCutOffFromABroker(seats []*memberStatus) bool {
	for _, b := range seats {
		switch {
		case !b.live: // it is fenced already
		case !b.answers: // this leader does not reach it either
		case !s.reaches(b.ID):
			return true // it would get no entries
		case !b.reaches(s.ID):
			return true // its heartbeats would not arrive
		}
	}
	return false
}

func (s *memberStatus) reachesMajority(vs []*memberStatus) bool {
	n := 0
	for _, v := range vs {
		if s.reaches(v.ID) {
			n++
		}
	}
	return n > len(vs)/2
}

// readySuccessor returns a voter that could take over immediately if clients cannot reach the
// coordinators on the leader, self, or if its disk is slow and the other voters can commit without it.
// Otherwise it returns nil.
func readySuccessor(self id.DirectoryID, seats []*memberStatus) *memberStatus {
	vs := voters(seats)
	keepsLeadership := func(v *memberStatus) bool {
		yieldsForDisk := v.slow && canSpareSlowVoter(v.ID, vs)
		isSuitable := v.coordinates() && !yieldsForDisk
		return v.ID == self && (isSuitable || !v.answers)
	}
	if slices.ContainsFunc(vs, keepsLeadership) {
		return nil
	}
	isOnlySlow := slices.ContainsFunc(vs, func(v *memberStatus) bool { return v.ID == self && v.coordinates() })
	for _, v := range vs {
		if isOnlySlow && v.isCutOffFromABroker(seats) {
			continue // slow commits do less harm
		}
		if v.ID != self && v.coordinates() && v.Whole && reaching(vs, v.ID) > len(vs)/2 && v.reachesMajority(vs) {
			return v
		}
	}
	return nil
}

// canSpareSlowVoter reports whether a majority of the voters, vs, works without the slow one. If not, a
// transfer gains nothing, because every commit still waits for the slow disk. The election would wait
// for it too, and all leases would expire meanwhile.
func canSpareSlowVoter(slow id.DirectoryID, vs []*memberStatus) bool {
	s := stepaside.Situation{Fault: stepaside.SlowDisk, Action: stepaside.Withdraw, Voters: len(vs)}
	for _, v := range vs {
		switch {
		case v.ID == slow:
		case v.live && v.answers:
			s.Others.Add(stepaside.Working)
		default:
			s.Others.Add(stepaside.Unknown)
		}
	}
	return stepaside.Decide(s) == stepaside.Go
}

// settled reports whether surveys can pause until membership changes: all voters are live and
// connected, self serves clients, and no promotion is pending.
func settled(self id.DirectoryID, seats []*memberStatus, most int) bool {
	waiting := 0
	for _, s := range seats {
		if s.Voter && (!s.live || !s.answers || len(s.Failed) > 0) ||
			s.ID == self && !s.coordinates() ||
			!s.Voter && s.isLiveBroker() && lacksBrokers(seats) {
			return false
		}
		if s.ID == self && s.slow || s.improvesPlacement(self, voters(seats)) {
			return false
		}
		if !s.Voter {
			waiting++
		}
	}
	return len(voters(seats)) == most || waiting < wanted(seats)
}
