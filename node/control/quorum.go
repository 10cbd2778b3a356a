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
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	surveyLimit       = 3 * time.Second // for one node's answer, which dials the others itself
	surveyMinInterval = time.Second     // between surveys that leave something to do, and twice as long after each
	surveyMaxInterval = 5 * time.Second
	changePause       = 100 * time.Millisecond // between looks whether the voters may change
	maxStartupWait    = 2 * time.Second        // that a leader may take to open its ports while another voter has
)

// CodeNotTakenIn: the cluster refuses a node for what only a person can change; asking again is of no use.
const CodeNotTakenIn cluster.Code = cluster.CodeFirstOfRooms

// Membership is the Raft configuration as its leader changes it (raftmeta.Node).
type Membership interface {
	Members() []raftmeta.Member
	AddVoter(context.Context, raftmeta.Server) error
	// AddNonvoter takes a server in without a vote; of a member it changes no more than the address.
	AddNonvoter(context.Context, raftmeta.Server) error
	RemoveServer(context.Context, id.DirectoryID) error
	// DemoteVoter takes a member's vote.
	DemoteVoter(context.Context, id.DirectoryID) error
	TransferTo(context.Context, raftmeta.Server) error
}

// Reached is a node's answer to the question which others it reaches.
type Reached struct {
	Serves bool                      `json:"serves"` // its client ports are open
	Whole  bool                      `json:"whole"`  // it has forgotten nothing, and votes if it is a voter
	Index  id.Index                  `json:"index"`  // it has applied the metadata log up to there
	Failed map[id.DirectoryID]string `json:"failed"` // those that it does not reach, and why
}

// QuorumConfig is what a Quorum needs; all fields but Log are required.
type QuorumConfig struct {
	Self  id.DirectoryID
	Views Views
	Raft  Membership
	// Dial says whether that directory, and no other, answers at its address.
	Dial func(context.Context, raftmeta.Server) error
	// Unfound is why the other voters do not find this node where it tells them that it is; "" if one does, or nobody answers. They
	// may still reach it where they know it to be from before.
	Unfound func(context.Context) string
	// Ask has a node, or this one, dial others where it knows them to be.
	Ask func(ctx context.Context, node id.DirectoryID, others []raftmeta.Server) (Reached, error)
	// Entrust gives a node what it must have before it votes.
	Entrust func(ctx context.Context, node id.DirectoryID) error
	// Heard are the other nodes that gossip knows to run. Look is to be called when they change.
	Heard func() []raftmeta.Server
	// ReplaceAfter is for how long a voter may be away before another node gets its vote; 0: for ever.
	ReplaceAfter time.Duration
	Log          *slog.Logger
}

// Quorum looks after the Raft configuration on its leader. It takes nodes in, without a vote at first: one that can still be
// refused, or that ends, then harms nobody. It gives votes to nodes that serve and that all voters reach, so that their number
// is odd. And it gives the leadership away when the other voters reach another one and not this, or when another one serves and this does not yet.
type Quorum struct {
	cfg  QuorumConfig
	wake chan struct{} // buffered 1

	applied atomic.Pointer[state.View] // of the last entry that it was told of

	leads atomic.Bool
	stays atomic.Bool

	away map[id.DirectoryID]absence // of voters, in this term; Run's

	changing sync.Mutex   // held by who changes the voters
	began    time.Time    // of this term; voting counts from there
	voting   lease.Voting // when they may change
}

// NewQuorum starts nothing.
func NewQuorum(cfg QuorumConfig) *Quorum {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Quorum{cfg: cfg, wake: make(chan struct{}, 1)}
}

// Applied takes in an applied entry. It does not wait.
func (q *Quorum) Applied(v *state.View, changes []state.Change) {
	q.applied.Store(v)
	for i := range changes {
		switch c := &changes[i]; c.Kind {
		case state.BrokerRegistered, state.BrokerFenced, state.BrokerUnregistered:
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

// view is the newest one. Applied wakes Run before Views shows the entry.
func (q *Quorum) view() *state.View {
	v := q.cfg.Views.View()
	if applied := q.applied.Load(); applied != nil && applied.Index() > v.Index() {
		return applied
	}
	return v
}

// Look has the members asked soon whom they reach. It does not wait.
func (q *Quorum) Look() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// Join takes a node in that will register with c. The error is a *cluster.Error of CodeNotTakenIn when a person must act first.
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
		return fmt.Errorf("the Raft leader cannot reach this node at its advertised address %s: %w: correct its cluster.advertised.listener (if it is "+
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
			// It may come back elsewhere, and is heard only as a member. Raft lets no two members have one address.
			q.cfg.Log.Warn("a new node has the address of an offline broker", "broker", b.ID, "address", s.Addr, "new", s.ID)
			if err := q.cfg.Raft.AddNonvoter(ctx, raftmeta.Server{ID: m.ID, Addr: placeholderAddress(m.ID)}); err != nil {
				return err
			}
		case known && (c.Replace || b.Liveness == state.Unregistered) && int32(b.ID) == c.WantedId, m.Addr == s.Addr && (!m.Voter || c.Replace):
			// Another directory is at its address, or its place is taken: it does not come back.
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
			return joinRejected("%s belongs to %s, which has another data directory (%s): restore that directory or, only if it is permanently lost, start this node with %s to replace it", s.Addr, name, m.ID, flags)
		}
	}
	return q.cfg.Raft.AddNonvoter(ctx, s)
}

// succeeds says whether a node answers where a broker that is still taken for live was: that one is dead.
func (q *Quorum) succeeds(ctx context.Context, s raftmeta.Server, b *state.Broker) bool {
	return s.Addr == address(b.Cluster.Host, b.Cluster.Port) && q.cfg.Dial(ctx, s) == nil
}

func joinRejected(format string, args ...any) error {
	return &cluster.Error{Code: CodeNotTakenIn, Message: fmt.Sprintf(format, args...)}
}

func address(host string, port int32) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

// readdress brings the addresses of the configuration up to date: after a stop of all nodes they are what voters find each
// other by.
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

// demote takes the votes of nodes that are not expected back, so that others can have them.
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

// dismiss takes unregistered nodes that do not answer out of the configuration: Raft would dial them for ever. It says whether none is left in there.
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

// readmit takes brokers in again that were dismissed, and run: without the log they cannot register. It says whether none is left outside.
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

// nowhere stands for the address of a member when another one has that in the configuration.
func placeholderAddress(d id.DirectoryID) string { return "an unknown address (" + string(d) + ")" }

// forgetPredecessor removes the lost directory whose address and broker id this node has taken. Join does so for others, but who begins with a backup does not join.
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

// absence is that of a voter that is no live broker, and does not go on with the metadata log.
type absence struct {
	since   time.Time
	applied id.Index // as it said last; 0: it has not answered
}

// replace takes the vote of a node that has been away for too long, if another one can have it. First this: with four voters the death of
// one more would be one too many.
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
	q.cfg.Log.Warn("replacing a voter that has been unavailable for too long; it will rejoin as a non-voter", "away", lost.ID, "address", lost.Addr,
		"since", q.away[lost.ID].since, "metadata_stalled", lost.answers, "next", able[0].ID)
	if err := q.changeVoters(ctx, func() error { return q.cfg.Raft.DemoteVoter(ctx, lost.ID) }); err != nil {
		q.cfg.Log.Warn("failed to demote an unavailable voter; retrying", "directory", lost.ID, "error", err)
		return false
	}
	delete(q.away, lost.ID)
	return true
}

// changeVoters does what gives one vote or takes one, when the leases allow it.
func (q *Quorum) changeVoters(ctx context.Context, change func() error) error {
	q.changing.Lock()
	defer q.changing.Unlock()
	for !q.voting.MayChange(time.Since(q.began)) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(changePause):
		}
	}
	defer func() { q.voting.Changed(time.Since(q.began)) }() // it may have happened also if it has failed
	return change()
}

// Run looks after the configuration until ctx, a term of this node, ends.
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
	pause, outvoted, told, begun := surveyMinInterval, false, "", time.Now()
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
		yield, stays := betterConnectedLeader(q.cfg.Self, unfound == "", seats)
		q.stays.Store(stays && ctx.Err() == nil)
		relief := readySuccessor(q.cfg.Self, seats)
		var err error
		switch {
		case ctx.Err() != nil:
		case vote != nil:
			q.cfg.Log.Info("promoting a node to voter", "directory", vote.ID, "address", vote.Addr)
			err = q.changeVoters(ctx, func() error {
				if err := q.cfg.Entrust(ctx, vote.ID); err != nil { // it may have died while this waited
					return err
				}
				return q.cfg.Raft.AddVoter(ctx, vote.Server)
			})
		case spare != nil:
			q.cfg.Log.Info("demoting a voter to reach the configured voter count", "directory", spare.ID, "address", spare.Addr)
			err = q.changeVoters(ctx, func() error { return q.cfg.Raft.DemoteVoter(ctx, spare.ID) })
		case yield != nil && outvoted: // twice in a row: one survey may have met a busy machine
			q.cfg.Log.Warn("transferring Raft leadership because other voters cannot reach this node: correct cluster.advertised.listener or check the network",
				"next", yield.ID, "why", unfound, "unreachable_from", unreachableFrom(seats, q.cfg.Self))
			err = q.cfg.Raft.TransferTo(ctx, yield.Server)
		case relief != nil && isControllerOnly(q.cfg.Self, seats):
			q.cfg.Log.Info("transferring Raft leadership to a broker, where clients can reach the coordinators", "next", relief.ID)
			err = q.cfg.Raft.TransferTo(ctx, relief.Server)
		case relief != nil && time.Since(begun) >= maxStartupWait:
			q.cfg.Log.Info("transferring Raft leadership to a ready voter because this node is still loading its logs", "next", relief.ID)
			err = q.cfg.Raft.TransferTo(ctx, relief.Server)
		}
		outvoted = yield != nil
		if err != nil && ctx.Err() == nil {
			q.cfg.Log.Warn("failed to change the Raft configuration; retrying", "error", err)
		} else if vote != nil || spare != nil {
			continue // the next one may have waited for this
		}
		if why := promotionBlocker(seats, most); why != told && ctx.Err() == nil {
			if told = why; why != "" {
				q.cfg.Log.Warn("cannot promote a node to voter: voters must be able to reach each other", "why", why)
			}
		}
		pause = q.awaitNextSurvey(ctx, pause, !outvoted && unfound == "" && dismissed && readmitted && settled(q.cfg.Self, seats, most))
	}
}

// Stays says that this node leads, and that nobody should in its place.
func (q *Quorum) Stays() bool { return q.stays.Load() }

// rest waits until it is worth to look again, and returns how long to rest the next time.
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

// seat is a member as a survey found it. Reached is of a node that answered.
type memberStatus struct {
	raftmeta.Member
	live           bool // as a broker
	answers        bool
	controllerOnly bool
	Reached
}

func (s *memberStatus) reaches(to id.DirectoryID) bool { return s.answers && s.Failed[to] == "" }

// needed says that a voter answers, and that without it too few would. One that applies nothing may still store entries.
func (s *memberStatus) needed(seats []*memberStatus) bool {
	rest := slices.DeleteFunc(voters(seats), func(o *memberStatus) bool { return o == s })
	answering := slices.DeleteFunc(slices.Clone(rest), func(o *memberStatus) bool { return !o.answers })
	return s.answers && len(answering) <= len(rest)/2
}

// unreaching names the members that do not reach a node.
func unreachableFrom(seats []*memberStatus, to id.DirectoryID) (from []id.DirectoryID) {
	for _, o := range seats {
		if o.answers && o.Failed[to] != "" {
			from = append(from, o.ID)
		}
	}
	return from
}

// survey asks all members which of them they reach.
func (q *Quorum) survey(ctx context.Context) []*memberStatus {
	ctx, cancel := context.WithTimeout(ctx, surveyLimit)
	defer cancel()
	v := q.view()
	var seats []*memberStatus
	var all []raftmeta.Server
	for _, m := range q.cfg.Raft.Members() {
		b, ok := v.BrokerByDirectory(m.ID)
		live := ok && b.Liveness == state.Live
		if m.Voter || live {
			seats, all = append(seats, &memberStatus{Member: m, live: live, controllerOnly: ok && b.ControllerOnly}), append(all, raftmeta.Server{ID: m.ID})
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

// giveVote is who gets the next vote, nil for nobody. An even number of voters bears no more failures than one less, so a lone
// voter stays alone until two others can vote.
func nextPromotion(seats []*memberStatus, most int) *memberStatus {
	may := candidates(seats)
	if i := slices.IndexFunc(may, (*memberStatus).isLiveBroker); i >= 0 && lacksBrokers(seats) && len(voters(seats)) <= most {
		return may[i] // takeVote then restores the count
	}
	if !hasVacancy(seats, most) || len(may) < wanted(seats) {
		return nil
	}
	return may[0]
}

// takeVote is who loses a vote where more have one than are to have it: one that does not answer, then a controller-only node, and never this node, which leads.
func nextDemotion(self id.DirectoryID, seats []*memberStatus, most int) (spare *memberStatus) {
	vs := voters(seats)
	if len(vs) <= most {
		return nil
	}
	for _, s := range vs {
		if s.ID != self && (spare == nil || !s.answers || spare.answers && (s.controllerOnly || !spare.controllerOnly)) {
			spare = s
		}
	}
	return spare
}

// candidates could vote, and do not.
func candidates(seats []*memberStatus) []*memberStatus {
	return slices.DeleteFunc(slices.Clone(seats), func(s *memberStatus) bool {
		return s.Voter || !s.live || !s.Serves || s.connectivityProblem(seats) != ""
	})
}

// open says that there are votes to give.
func hasVacancy(seats []*memberStatus, most int) bool { return len(voters(seats)) < most }

// wanted is how many new voters make the number odd.
func wanted(seats []*memberStatus) int { return 1 + len(voters(seats))%2 }

// parted says which voter that answers does not reach s, or is not reached by it, and why.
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

// unfit says why a live node gets none of the votes that there are to give.
func promotionBlocker(seats []*memberStatus, most int) string {
	for _, s := range seats {
		if hasVacancy(seats, most) && !s.Voter && s.answers && s.connectivityProblem(seats) != "" {
			return s.connectivityProblem(seats)
		}
	}
	return ""
}

// giveWay says whether self, which leads, stays. It does not when no majority of voters reaches it, or none finds it where it says that it is,
// while more of them reach another one, which itself reaches a majority. next is the best of those, one that serves before others; nil if it is
// to lead until one serves: while a majority does reach self, any other would give the leadership back (reliefOf).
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

// reaching counts the voters that reach one of them, which does itself.
func reaching(vs []*memberStatus, to id.DirectoryID) (n int) {
	for _, v := range vs {
		if v.ID == to || v.reaches(to) {
			n++
		}
	}
	return n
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

// reliefOf is a voter that could lead at once while self, which leads, does not serve yet: the coordinator of groups runs on a leader that does. It
// is nil when self serves, or when nobody else could.
func readySuccessor(self id.DirectoryID, seats []*memberStatus) *memberStatus {
	vs := voters(seats)
	if slices.ContainsFunc(vs, func(v *memberStatus) bool { return v.ID == self && (v.coordinates() || !v.answers) }) {
		return nil
	}
	for _, v := range vs {
		if v.ID != self && v.coordinates() && v.Whole && reaching(vs, v.ID) > len(vs)/2 && v.reachesMajority(vs) {
			return v
		}
	}
	return nil
}

// settled says that there is nothing to look at until a broker comes or goes: all voters are live and reach each other, self serves, and no vote is left
// that a live node could have.
func settled(self id.DirectoryID, seats []*memberStatus, most int) bool {
	waiting := 0
	for _, s := range seats {
		if s.Voter && (!s.live || !s.answers || len(s.Failed) > 0) || s.ID == self && !s.coordinates() || !s.Voter && s.isLiveBroker() && lacksBrokers(seats) {
			return false
		}
		if !s.Voter {
			waiting++
		}
	}
	return len(voters(seats)) == most || waiting < wanted(seats)
}
