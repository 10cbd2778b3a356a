package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// A node is waiting while the cluster's feature level is below the lowest that the node serves. It runs Raft,
// but does not register. Its replicas, client ports, controller and coordinator all start after the
// registration, so they never run at such a level, and to the other nodes it is an offline broker.
//
// The metadata refuses a level that a live broker's row does not support. If all nodes were stopped for the
// upgrade, some rows still show processes of the earlier release as live, and no controller runs to fence them.
// RaiseLevel therefore corrects those rows first.

// awaitLevel blocks while this node is waiting. The view must have caught up, because the log of a cluster may
// begin at any level.
func (mm *Manager) awaitLevel(ctx context.Context) error {
	defer mm.waiting.Store(false)
	for v := mm.Raft.View(); v.Level() < mm.Life.Levels.Min; v = mm.Raft.View() {
		mm.waiting.Store(true)
		mm.Life.JoinProblem.Set(fmt.Sprintf("the cluster is at feature level %d, and this version serves clients only from level %d on: "+
			"once every running node has version 0.9.0 or later, run `barnabas cluster level` on this one, which cannot be undone",
			v.Level(), mm.Life.Levels.Min))
		mm.fenceFormerProcess(ctx, v)
		attempt, cancel := context.WithTimeout(ctx, reachPause)
		err := mm.Raft.WaitIndex(attempt, v.Index()+1)
		retryIsDue := attempt.Err() != nil && ctx.Err() == nil
		cancel()
		if err != nil && !retryIsDue {
			return err
		}
	}
	mm.Life.JoinProblem.Set("")
	return nil
}

// fenceFormerProcess fences the row of this waiting node if a crash has left it live and the Raft leader serves. That
// leader's controller fences nobody while half of the voters vote but send no heartbeats, as waiting nodes do.
func (mm *Manager) fenceFormerProcess(ctx context.Context, v *state.View) {
	b, known := v.BrokerByDirectory(mm.Dir.Directory)
	if !known || b.Liveness != state.Live {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peers.ProbeTimeout)
	defer cancel()
	leader, err := mm.Cluster.Probe(ctx, peer.ToDirectory(mm.Raft.Leader().ID))
	if err != nil || leader.MinLevel > v.Level() {
		return
	}
	if _, err := mm.Raft.Proposer.ProposeRaw(ctx, fence(b, "its node waits for a higher feature level")); err != nil {
		mm.Log.Debug("failed to fence this broker's former process; retrying", "error", err)
	}
}

func fence(b *state.Broker, reason string) *statepb.Command {
	return &statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{
		Broker: int32(b.ID), Epoch: uint64(b.Epoch), Reason: reason,
	}}}
}

// ErrLevelFell makes node.Run start the node again, so that it waits with its replicas and ports closed. A node
// that has passed awaitLevel meets a lower level if a recovered leader replaces its metadata, which also fences it.
var ErrLevelFell = errors.New("the feature level has changed to one that this version does not serve")

// LevelSurvey shows what runs in place of the broker rows, which may be outdated in a cluster with waiting nodes.
// The zero value leaves the rows as they are.
type LevelSurvey struct {
	level       uint32                    // the cluster's
	minLevel    uint32                    // the lowest that this node serves
	running     map[id.BrokerID]peer.Peer // the nodes that responded
	leaderWaits bool                      // so no controller runs
}

// SurveyLevels probes the brokers if this node is waiting, which takes at most peers.ProbeTimeout.
func (mm *Manager) SurveyLevels(ctx context.Context) LevelSurvey {
	if !mm.waiting.Load() {
		return LevelSurvey{}
	}
	return mm.surveyLevels(ctx, mm.Raft.View())
}

func (mm *Manager) surveyLevels(ctx context.Context, v *state.View) LevelSurvey {
	ctx, cancel := context.WithTimeout(ctx, peers.ProbeTimeout)
	defer cancel()
	s := LevelSurvey{level: v.Level(), minLevel: mm.Life.Levels.Min, running: map[id.BrokerID]peer.Peer{}}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, b := range v.RegisteredBrokers() {
		wg.Go(func() {
			if p, err := mm.Cluster.Probe(ctx, peer.ToDirectory(b.Directory)); err == nil {
				mu.Lock()
				defer mu.Unlock()
				s.running[b.ID] = p
			}
		})
	}
	leader, err := mm.Cluster.Probe(ctx, peer.ToDirectory(mm.Raft.Leader().ID)) // it may have no row
	wg.Wait()
	s.leaderWaits = err == nil && leader.MinLevel > s.level
	return s
}

// IsWaiting reports whether a broker's node runs and waits for a higher level.
func (s LevelSurvey) IsWaiting(b *state.Broker) bool { return s.running[b.ID].MinLevel > s.level }

// IsLive is false for a live row that only keeps the cluster from opening: its node is down, and no controller
// will fence it.
func (s LevelSurvey) IsLive(b *state.Broker) bool {
	_, responded := s.running[b.ID]
	isAbandoned := !responded && s.leaderWaits && b.MaxLevel < s.minLevel
	return b.Liveness == state.Live && !isAbandoned
}

// MaxLevel returns the highest level that a broker's node supports.
func (s LevelSurvey) MaxLevel(b *state.Broker) uint32 {
	return cmp.Or(s.running[b.ID].MaxLevel, b.MaxLevel)
}

// target returns the level to raise to: the requested one or, for 0, the highest that all live and waiting nodes
// support. It fails if that would leave nodes waiting.
func (s LevelSurvey) target(brokers []*state.Broker, requested, highest uint32) (uint32, error) {
	if requested != 0 && requested < s.minLevel {
		return 0, fmt.Errorf("this version serves clients only from feature level %d on: choose that or a higher one", s.minLevel)
	}
	needed := cmp.Or(requested, s.minLevel)
	for _, b := range brokers {
		if !s.IsLive(b) && !s.IsWaiting(b) {
			continue
		}
		if s.MaxLevel(b) < needed {
			return 0, fmt.Errorf("broker %d supports feature levels up to %d, not %d: upgrade it first", b.ID, s.MaxLevel(b), needed)
		}
		highest = min(highest, s.MaxLevel(b))
	}
	return cmp.Or(requested, highest), nil
}

// corrections returns the commands that keep outdated rows from blocking a level.
func (s LevelSurvey) corrections(brokers []*state.Broker, level uint32) (commands []*statepb.Command) {
	for _, b := range brokers { // first, so that no leadership moves to a node that is down
		if b.Liveness == state.Live && !s.IsLive(b) {
			commands = append(commands, fence(b, "it was down when the feature level was raised"))
		}
	}
	for _, b := range brokers {
		if b.Liveness == state.Live && s.IsWaiting(b) && b.MaxLevel < level {
			reg := withVersionOf(s.running[b.ID], b)
			commands = append(commands, &statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: reg}})
		}
	}
	return commands
}

// withVersionOf repeats a broker's registration with the version that it runs now. Fencing would leave each
// partition with a single in-sync replica, whereas this changes no ISR. The node's own registration follows, and
// takes it out of the ISRs if it has lost records.
func withVersionOf(running peer.Peer, b *state.Broker) *statepb.RegisterBroker {
	endpoint := func(e state.Endpoint) *statepb.Endpoint {
		return &statepb.Endpoint{Listener: e.Listener, Host: e.Host, Port: e.Port, Protocol: e.Protocol}
	}
	reg := &statepb.RegisterBroker{
		DirectoryId:    string(b.Directory),
		Nonce:          datadir.NewUUID(),
		WantedId:       int32(b.ID),
		EndsBelow:      uint64(b.Epoch) + 1,
		KeepsLog:       true,
		MinLevel:       b.MinLevel,
		MaxLevel:       running.MaxLevel,
		Build:          running.Version,
		Rack:           b.Rack,
		MinIsr:         b.MinISR,
		ControllerOnly: b.ControllerOnly,
		Cluster:        endpoint(b.Cluster),
		Zookeeper:      endpoint(b.ZooKeeper),
		Admin:          endpoint(b.Admin),
	}
	for _, e := range b.Endpoints {
		reg.Endpoints = append(reg.Endpoints, endpoint(e))
	}
	return reg
}

// RaiseLevel raises the feature level, and returns the level after that. 0 means the highest that all live and
// waiting nodes support. It needs no registration.
func (mm *Manager) RaiseLevel(ctx context.Context, requested uint32) (uint32, error) {
	levels := mm.Life.Levels
	if requested > levels.Max {
		return 0, fmt.Errorf("this build supports feature levels %d to %d, not %d: use a newer node", levels.Min, levels.Max, requested)
	}
	if err := mm.Life.Await(ctx, mm.Life.Started); err != nil {
		return 0, fmt.Errorf("this node has not started yet (see its log): %w", err)
	}
	if err := mm.catchUp(ctx); err != nil {
		return 0, err
	}
	v := mm.Raft.View()
	var survey LevelSurvey
	if v.Level() < levels.Min {
		survey = mm.surveyLevels(ctx, v)
	}
	level, err := survey.target(v.RegisteredBrokers(), requested, levels.Max)
	if err != nil {
		return 0, err
	}
	for _, c := range survey.corrections(v.RegisteredBrokers(), level) {
		// A correction is refused if its row has changed meanwhile. The last command checks all rows.
		if _, err := mm.Raft.Proposer.ProposeRaw(ctx, c); err != nil {
			return 0, err
		}
	}
	raise := &statepb.RaiseLevel{Level: level}
	if v.Level() < state.SecuredSidesLevel && level >= state.SecuredSidesLevel {
		raise.Secured = mm.Drift.HasSecuredBroker(ctx)
	}
	res, err := mm.Raft.Proposer.ProposeRaw(ctx, &statepb.Command{Body: &statepb.Command_RaiseLevel{RaiseLevel: raise}})
	if err != nil {
		return 0, err
	}
	if res.Code != statepb.Code_OK {
		return 0, errors.New(res.Text)
	}
	return mm.Raft.View().Level(), nil
}

// PreviewSides returns what raising the level to state.SecuredSidesLevel would do to the sides of groups.
func (mm *Manager) PreviewSides(ctx context.Context) state.SecuredSides {
	if mm.Raft.View().Level() >= state.SecuredSidesLevel || !mm.Drift.HasSecuredBroker(ctx) {
		return state.SecuredSides{}
	}
	return mm.Raft.View().PreviewSecuredSides()
}
