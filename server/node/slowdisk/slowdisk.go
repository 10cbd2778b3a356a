// Package slowdisk demotes this broker while one of its disks is much slower than those of its peers
// (docs/dev/design/partial-failures.md).
//
// The duration of ordinary syncs depends on each broker's load, so a slow one only raises a suspicion.
// The broker then has all brokers time the same small sync, once a second, and outlierDetector
// evaluates these rounds. A healthy cluster makes no such measurements.
//
// A demoted broker gives up leadership, and leaves the ISRs, wherever the other replicas suffice. It sets
// that flag in the metadata itself, and at most one broker is demoted at a time.
package slowdisk

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

const (
	// methodProbe asks a node for a measurement, in JSON.
	methodProbe = "node.syncprobe"

	roundInterval  = time.Second
	proposeTimeout = 10 * time.Second
)

// Deps holds the dependencies of Watcher.
type Deps struct {
	Config  config.Failover
	Log     *slog.Logger
	Clock   clock.Clock
	FS      vfs.FS
	Cluster *peer.Cluster
	Raft    *raftmeta.Node
	Life    *lifecycle.State
	Peers   *peers.Network
	Dirs    func() []string // the log directories that accept writes
}

// Watcher owns this broker's demotion flag. Its methods may be called while Run runs.
type Watcher struct {
	Deps
	prober    prober
	suspected atomic.Bool // a sync was slow since the last round
	requested atomic.Bool // see RequestProbe
	problem   lifecycle.Problem

	// Owned by Run:
	detector outlierDetector
	evidence string // describes the last round in which the disk was slow
	effect   string // as last logged
}

// New registers an RPC handler, so it must be called before the cluster port starts.
func New(d Deps) *Watcher {
	w := &Watcher{Deps: d, prober: prober{fs: d.FS, dirs: d.Dirs, pending: map[string]*probe{}}}
	w.detector.MaxProbation = d.Config.MaxProbation
	w.Cluster.Handle(methodProbe, func(context.Context, peer.Peer, []byte) ([]byte, error) {
		if !w.Life.Serving.Load() {
			return nil, raftmeta.ErrNotStarted
		}
		return json.Marshal(w.prober.measure())
	})
	return w
}

// Synced takes the duration of each sync of partition logs.
func (w *Watcher) Synced(took time.Duration) {
	if took >= SlowSync {
		w.suspected.Store(true)
	}
}

// RequestProbe has each log directory written and synced within a round, so that a hung one shows a stall.
func (w *Watcher) RequestProbe() { w.requested.Store(true) }

// Problem names the slow disk and what is being done about it, or returns "".
func (w *Watcher) Problem() string { return w.problem.Text() }

// Run measures while there is a suspicion, and keeps the demotion flag in line with the result.
func (w *Watcher) Run(ctx context.Context) error {
	beat := clock.NewBeat(w.Clock, roundInterval)
	defer beat.Stop()
	for ; ; beat.Next() {
		select {
		case <-ctx.Done():
			return nil
		case <-beat.C:
		}
		if !w.Life.Serving.Load() || w.Life.Withdrawn.Load() {
			continue
		}
		if w.suspected.Swap(false) || w.Raft.SlowAppend() || !w.detector.Idle() {
			w.runRound(ctx)
		}
		if w.requested.Swap(false) {
			w.prober.measure()
		}
		w.report(w.reconcile(ctx))
	}
}

func (w *Watcher) runRound(ctx context.Context) {
	v := w.Raft.View()
	if len(v.LiveBrokers()) < 2 && w.detector.Idle() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeWait+roundInterval/10)
	defer cancel()
	local := make(chan measurement, 1)
	go func() { local <- w.prober.measure() }()
	replies := peers.Query[measurement](ctx, w.Peers, peers.Request{Method: methodProbe})
	own := <-local
	round := outlierRound{Own: own.Took, Scheduling: own.Scheduling}
	for b, reply := range replies {
		switch row, ok := v.Broker(b); {
		case !ok || row.ControllerOnly: // its disk is idle even when all brokers are overloaded
		case reply.Err != nil || reply.Value.Dir == "":
			round.Silent++
		default:
			round.Peers = append(round.Peers, reply.Value.Took)
		}
	}
	w.detector.Observe(round, w.Clock.Boot())
	w.Log.Debug("compared sync latencies", "own", round.Own, "scheduling", round.Scheduling, "peers", round.Peers, "silent", round.Silent)
	if w.detector.Slow() && own.Took >= SlowSync && len(round.Peers) > 0 {
		w.evidence = fmt.Sprintf("%s is slow: a sync took at least %v, and %v on the fastest other broker", own.Dir,
			own.Took.Round(time.Millisecond), slices.Min(round.Peers).Round(10*time.Microsecond))
	}
}

// reconcile proposes a change of the demotion flag if one is due. It returns why this broker should
// not be demoted, or "".
func (w *Watcher) reconcile(ctx context.Context) (obstacle string) {
	v := w.Raft.View()
	self, epoch := w.Life.BrokerEpoch()
	row, ok := v.Broker(self)
	if !ok || row.Epoch != epoch || row.Liveness != state.Live {
		return "it is fenced"
	}
	obstacle = "most other brokers are not much faster"
	if w.detector.Outlier() {
		obstacle = demotionObstacle(v, row, !w.Config.NoDemotion)
	}
	if wanted := obstacle == ""; wanted != row.Demoted {
		ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
		defer cancel()
		res, err := w.Raft.Proposer.Propose(ctx, &statepb.Command{Version: state.CommandVersion,
			Body: &statepb.Command_SetBrokerDemoted{SetBrokerDemoted: &statepb.SetBrokerDemoted{
				Broker:  int32(self),
				Epoch:   uint64(epoch),
				Demoted: wanted,
			}}})
		if err != nil || res.Code != statepb.Code_OK {
			w.Log.Info("failed to change this broker's demotion; retrying", "demoted", wanted, "error", err, "reason", res.GetText())
			return "the change is not committed yet"
		}
	}
	return obstacle
}

// demotionObstacle returns why a slow node must not be demoted, or "". enabled is the value in its
// configuration file.
func demotionObstacle(v *state.View, self *state.Broker, enabled bool) string {
	if dynamic, ok := v.BrokerSources(self.ID, nil).Dynamic(setting.SlowBrokerDemotionEnable); ok {
		enabled = dynamic == "true"
	}
	switch {
	case !enabled:
		return state.SlowBrokerDemotion + " is false"
	case self.ControllerOnly:
		return "it has no replicas"
	}
	for _, other := range v.LiveBrokers() {
		if other.ID != self.ID && other.Demoted {
			return fmt.Sprintf("broker %d already is", other.ID)
		}
	}
	return ""
}

// report updates Problem, and logs its changes.
func (w *Watcher) report(obstacle string) {
	effect, problem := "", ""
	switch {
	case obstacle == "":
		effect = fmt.Sprintf("This broker is demoted: it gives up leadership where min.insync.replicas is met without it, "+
			"and leaves those ISRs if two members remain, until the disk has been fast for %v",
			w.detector.Probation())
	case w.detector.Slow():
		effect = "This broker is not demoted because " + obstacle
	}
	if effect != "" {
		problem = fmt.Sprintf("%s. %s. Check the device, its I/O limits and its other users", w.evidence, effect)
	}
	w.problem.Set(problem)
	switch {
	case effect == w.effect:
	case effect == "":
		w.Log.Info("disk is no longer slower than those of the other brokers")
	default:
		w.Log.Warn("disk is slow", "demoted", obstacle == "", "why", problem)
	}
	w.effect = effect
}
