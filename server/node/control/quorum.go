package control

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	surveyLimit       = 3 * time.Second // timeout of a survey, in which each node dials the others
	surveyMinInterval = time.Second     // doubles while work remains
	surveyMaxInterval = 5 * time.Second
	changePause       = 100 * time.Millisecond // polling interval of changeVoters
	maxStartupWait    = 2 * time.Second        // how long a starting leader keeps leading while another voter is ready
)

// Membership is the Raft configuration as its leader changes it (raftmeta.Node).
type Membership interface {
	Members() []raftmeta.Member
	AddVoter(context.Context, raftmeta.Server) error
	// AddNonvoter adds a non-voter. For an existing member it only updates the address.
	AddNonvoter(context.Context, raftmeta.Server) error
	RemoveServer(context.Context, id.DirectoryID) error
	// RevokeVote makes a voter a non-voter.
	RevokeVote(context.Context, id.DirectoryID) error
	TransferTo(context.Context, raftmeta.Server) error
}

// QuorumConfig is what a Quorum needs; all fields but Log and YieldPartitions are required.
type QuorumConfig struct {
	Self  id.DirectoryID
	Views state.Source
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
	// MinLevel is the lowest feature level at which this node serves clients.
	MinLevel uint32
	Log      *slog.Logger
}

// Quorum manages the Raft configuration on the leader. Nodes join as non-voters, so one that is
// later rejected or exits cannot affect availability. Ready nodes that all voters can reach are
// promoted, keeping the voter count odd and spread over racks. Leadership is transferred if the
// voters can reach another node but not this one, or if another voter is ready for clients and this
// one is not, or has a slow disk.
//
// Run repeats a survey (survey.go), and then changes the voters (promotion.go, racks.go) or transfers
// leadership (leadership.go). join.go adds new members, and members.go maintains the existing ones.
type Quorum struct {
	cfg  QuorumConfig
	wake chan struct{} // buffered 1

	applied atomic.Pointer[state.View] // view passed to the last Applied

	leads atomic.Bool // Run is running
	stays atomic.Bool // see Stays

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

// changeVoters runs change, which adds or removes one voter, once the leases allow it.
// A broker lease rests on the confirmation of a quorum, so lease.Voting keeps successive changes apart.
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
	voterCount := 0
	for _, m := range q.cfg.Raft.Members() {
		if m.Voter {
			voterCount++
		}
	}
	q.changing.Lock()
	q.began = time.Now()
	q.voting = lease.NewVoting(0, voterCount)
	q.changing.Unlock()
	q.leads.Store(true)
	defer func() {
		q.leads.Store(false)
		q.stays.Store(false)
	}()
	q.away = map[id.DirectoryID]absence{}
	pause := surveyMinInterval
	begun := time.Now()
	poorlyConnected := false // the last survey found a better connected voter
	logged := ""             // the last result of promotionBlocker
	for ctx.Err() == nil {
		v := q.view()
		q.readdress(ctx, v)
		q.revokeUnregistered(ctx, v)
		q.forgetPredecessor(ctx, v)
		dismissed := q.dismiss(ctx, v)
		readmitted := q.readmit(ctx, v)
		surveyed := q.survey(ctx)
		if q.replace(ctx, surveyed) {
			surveyed = q.survey(ctx)
		}
		whyUnreachable := q.cfg.Unfound(ctx)
		target := v.Voters()
		toPromote := nextPromotion(surveyed, target)
		surplus := surplusVoter(q.cfg.Self, surveyed, target)
		if toPromote == nil && surplus == nil {
			toPromote = nextRackPromotion(q.cfg.Self, surveyed, target)
		}
		betterConnected, stays := betterConnectedLeader(q.cfg.Self, whyUnreachable == "", surveyed)
		q.stays.Store(stays && ctx.Err() == nil)
		successor := readySuccessor(q.cfg.Self, surveyed)
		var err error
		switch { // at most one of these changes follows a survey
		case ctx.Err() != nil:
		case toPromote != nil:
			q.cfg.Log.Info("promoting a node to voter", "directory", toPromote.ID, "address", toPromote.Addr, "rack", toPromote.rack)
			err = q.changeVoters(ctx, func() error {
				if err := q.cfg.Entrust(ctx, toPromote.ID); err != nil { // also detects that it died during the wait
					return err
				}
				return q.cfg.Raft.AddVoter(ctx, toPromote.Server)
			})
		case surplus != nil:
			q.cfg.Log.Info("revoking a vote to reach the configured voter count",
				"directory", surplus.ID, "address", surplus.Addr, "rack", surplus.rack)
			err = q.changeVoters(ctx, func() error { return q.cfg.Raft.RevokeVote(ctx, surplus.ID) })
		case betterConnected != nil && poorlyConnected: // require two surveys, since load can make one fail
			q.cfg.Log.Warn("transferring Raft leadership because other voters cannot reach this node: "+
				"correct cluster.advertised.listener or check the network",
				"next", betterConnected.ID, "why", whyUnreachable, "unreachable_from", unreachableFrom(surveyed, q.cfg.Self))
			err = q.cfg.Raft.TransferTo(ctx, betterConnected.Server)
		case successor != nil && v.Level() < q.cfg.MinLevel:
			q.cfg.Log.Info("transferring Raft leadership to a voter that serves the cluster's feature level", "next", successor.ID)
			err = q.cfg.Raft.TransferTo(ctx, successor.Server)
		case successor != nil && isControllerOnly(q.cfg.Self, surveyed):
			q.cfg.Log.Info("transferring Raft leadership to a broker, where clients can reach the coordinators", "next", successor.ID)
			err = q.cfg.Raft.TransferTo(ctx, successor.Server)
		case successor != nil && isSlow(q.cfg.Self, surveyed):
			err = q.yieldForSlowDisk(ctx, successor.Server)
		case successor != nil && time.Since(begun) >= maxStartupWait:
			q.cfg.Log.Info("transferring Raft leadership to a ready voter because this node is still loading its logs", "next", successor.ID)
			err = q.cfg.Raft.TransferTo(ctx, successor.Server)
		}
		poorlyConnected = betterConnected != nil
		if err != nil && ctx.Err() == nil {
			q.cfg.Log.Warn("failed to change the Raft configuration; retrying", "error", err)
		} else if toPromote != nil || surplus != nil {
			continue // another change may now be possible
		}
		if why := promotionBlocker(surveyed, target); why != logged && ctx.Err() == nil {
			logged = why
			if why != "" {
				q.cfg.Log.Warn("cannot promote a node to voter: voters must be able to reach each other", "why", why)
			}
		}
		reachable := !poorlyConnected && whyUnreachable == ""
		nothingPending := reachable && dismissed && readmitted && settled(q.cfg.Self, surveyed, target)
		pause = q.awaitNextSurvey(ctx, pause, nothingPending)
	}
}

// Stays reports whether this node is the leader and has no connectivity reason to step down. Such a node
// registers even if no other voter has confirmed its advertised address.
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

// settled reports whether surveys can pause until membership changes: all voters are live and
// connected, self serves clients, and no promotion is pending.
func settled(self id.DirectoryID, surveyed []*memberStatus, target int) bool {
	waiting := 0 // non-voters
	for _, s := range surveyed {
		switch {
		case s.Voter && (!s.live || !s.answers || len(s.Failed) > 0):
			return false // a voter is in trouble
		case s.ID == self && (!s.coordinates() || s.slow):
			return false // leadership should move
		case !s.Voter && s.isLiveBroker() && lacksBrokers(surveyed), s.improvesPlacement(self, voters(surveyed)):
			return false // a vote should move to s
		case !s.Voter:
			waiting++
		}
	}
	return len(voters(surveyed)) == target || waiting < wanted(surveyed)
}
