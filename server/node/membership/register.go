package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
)

// A registration is a RegisterBroker command. Its Raft result gives the broker ID and a new epoch, which go
// to Life.Committed at once, for the heartbeats, and to Life.Self once the local view has the entry.
// Raft.Propose numbers its commands under that epoch and blocks until StartSequence, so this file uses
// commitRaw.
//
// Two fields tell the cluster how far to trust the local logs. KeepsLog says that the disk has everything
// that earlier runs acknowledged, so the broker stays in its ISRs. Alone adds that it has just started, and
// that no log is corrupt or misses records. EndsBelow makes the cluster refuse a registration that arrives
// after a later one.

// registerPause is the retry delay while no Raft leader accepts a proposal, or a registration is otherwise ready.
const registerPause = 50 * time.Millisecond

// reachPause is the retry delay while this node is withdrawn, or its address is unreachable or taken.
const reachPause = time.Second

// Register registers this broker at startup, and again with a new epoch whenever it is fenced. A
// known broker opens its logs first, because it may be elected leader as soon as it registers.
func (mm *Manager) Register(ctx context.Context) error {
	err := mm.awaitReached(ctx)
	if err == nil {
		err = mm.openKnown(ctx)
	}
	if err == nil {
		// Opening can wait for a stalled disk, during which the node may have withdrawn.
		err = mm.awaitInService(ctx)
	}
	for first := true; ; first = false {
		var r *lifecycle.Registration
		if err == nil {
			r, err = mm.registerOnce(ctx, first)
		}
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		if err := mm.Raft.Proposer.StartSequence(r.Epoch); err != nil {
			return err
		}
		mm.Life.Self.Store(r)
		mm.Cluster.SetRegistration(r.Broker, r.Epoch)
		mm.Parts.SelfChanged()
		mm.Log.Info("registered", "broker", r.Broker, "epoch", r.Epoch)
		if first {
			mm.letReplicasOpen()
			close(mm.Life.Registered)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-mm.Raft.Proposer.Fenced():
			mm.Log.Warn("this broker was fenced; registering again", "broker", r.Broker, "epoch", r.Epoch)
			err = mm.awaitReached(ctx)
		}
	}
}

// catchUp waits until the view has every entry committed before the call.
func (mm *Manager) catchUp(ctx context.Context) error {
	res, err := mm.commitRaw(ctx, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	if err != nil {
		return err
	}
	return mm.Raft.WaitIndex(ctx, id.Index(res.Index))
}

// openKnown waits until the view has caught up, and is at a feature level that this node serves. If the
// directory belongs to a known broker, it also waits for the replicas to open.
func (mm *Manager) openKnown(ctx context.Context) error {
	if err := mm.catchUp(ctx); err != nil {
		return err
	}
	b, known := mm.Raft.View().BrokerByDirectory(mm.Dir.Directory)
	if known {
		mm.Life.Self.Store(&lifecycle.Registration{Broker: b.ID})
	}
	if err := mm.awaitLevel(ctx); err != nil || !known {
		return err
	}
	mm.letReplicasOpen()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-mm.Parts.Ready():
		return nil
	}
}

// awaitInService blocks while the node is withdrawn. It sends no heartbeats then, so a registration
// would make it a leader or an in-sync replica only until the controller fences it.
func (mm *Manager) awaitInService(ctx context.Context) error {
	for mm.Life.Withdrawn.Load() {
		if !clock.Sleep(ctx, registerPause) {
			return ctx.Err()
		}
	}
	return nil
}

// ReplicasMayOpen is closed once the view has caught up with what the disk holds.
func (mm *Manager) ReplicasMayOpen() <-chan struct{} { return mm.open }

func (mm *Manager) letReplicasOpen() { mm.openOnce.Do(func() { close(mm.open) }) }

// registerOnce proposes one registration until its outcome is known; retries use the same nonce.
// first is true if no local replica has been a leader in this run.
func (mm *Manager) registerOnce(ctx context.Context, first bool) (*lifecycle.Registration, error) {
	reg, err := mm.registerCommand()
	if err != nil {
		return nil, err
	}
	if why := mm.Raft.View().RefusesRole(reg); why != "" {
		return nil, errors.New(why)
	}
	reg.Alone = first && reg.KeepsLog && mm.Parts.Sound()
	res, err := mm.registerAsSuccessor(ctx, reg)
	for err == nil && res.Code == statepb.Code_ADDRESS_TAKEN { // perhaps by a broker that moved and is not fenced yet
		mm.Life.JoinProblem.Set(res.Text)
		if !clock.Sleep(ctx, reachPause) {
			return nil, ctx.Err()
		}
		res, err = mm.registerAsSuccessor(ctx, reg)
	}
	mm.Life.JoinProblem.Set("")
	switch {
	case err != nil:
		return nil, err
	case res.Code == statepb.Code_LEVEL: // a level that is too high stops the metadata log instead
		return nil, fmt.Errorf("%w: %s", ErrLevelFell, res.Text)
	case res.Code != statepb.Code_OK:
		return nil, fmt.Errorf("this broker cannot join the cluster: %s", res.Text)
	}
	r := &lifecycle.Registration{Broker: id.BrokerID(res.Value), Epoch: id.BrokerEpoch(res.Epoch)}
	mm.Life.Committed.Store(r)
	if err := mm.Raft.WaitIndex(ctx, id.Index(res.Index)); err != nil {
		return nil, err
	}
	// A data directory is rolled back if it was emptied or replaced by an older copy. The registration has
	// reported that through KeepsLog, so the mark can go.
	if err := mm.Raft.Recovery.RollbackSettled(); err != nil { // its replicas have left their ISRs
		return nil, err
	}
	if err := mm.Dir.MarkRegistered(!mm.Config.Log.FlushOnAck); err != nil {
		return nil, err
	}
	if err := mm.Dir.SetClusterID(mm.Raft.View().ClusterID()); err != nil {
		return nil, err
	}
	mm.Cluster.SetClusterID(mm.Dir.ClusterID())
	return r, nil
}

// registerAsSuccessor proposes a registration that supersedes the last known broker epoch. It
// retries if a delayed registration was applied first.
func (mm *Manager) registerAsSuccessor(ctx context.Context, reg *statepb.RegisterBroker) (*statepb.Result, error) {
	for {
		reg.EndsBelow = mm.Raft.View().EndsBelow(mm.Dir.Directory)
		res, err := mm.commitRaw(ctx, &statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: reg}})
		if err != nil || res.Code != statepb.Code_STALE {
			return res, err
		}
		if err := mm.Raft.WaitIndex(ctx, id.Index(res.Index)); err != nil {
			return nil, err
		}
	}
}

// commitRaw retries an idempotent command, without a sequence number, until the leader of a
// bootstrapped cluster returns a result. It may not be applied here yet.
func (mm *Manager) commitRaw(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error) {
	for {
		res, err := mm.Raft.Proposer.CommitRaw(ctx, cmd)
		hasResult := err == nil && res.Code != statepb.Code_NOT_BOOTSTRAPPED
		if hasResult || errors.Is(err, raftmeta.ErrStopped) {
			return res, err
		}
		if !clock.Sleep(ctx, registerPause) {
			return nil, ctx.Err()
		}
	}
}

func (mm *Manager) registerCommand() (*statepb.RegisterBroker, error) {
	r := &statepb.RegisterBroker{
		DirectoryId: string(mm.Dir.Directory),
		Nonce:       datadir.NewUUID(),
		WantedId:    int32(mm.Config.NodeID),
		MinLevel:    mm.Life.Levels.Min,
		MaxLevel:    mm.Life.Levels.Max,
		Build:       mm.Config.Version,
		Rack:        mm.Config.Rack,
		KeepsLog:    mm.Dir.KeepsLog && !mm.Raft.Recovery.RolledBack(),
		Replace:     mm.Config.Replace,
		MinIsr:      int32(mm.Config.Topics.MinISR),
		Secured:     mm.Config.IsSecuredBroker(),
	}
	for _, l := range mm.Config.Advertised {
		r.Endpoints = append(r.Endpoints, &statepb.Endpoint{Listener: l.Name, Host: l.Host, Port: int32(l.Port), Protocol: l.Protocol})
	}
	if mm.Config.ControllerOnly {
		r.ControllerOnly = true
		r.Endpoints = nil
	}
	var err error
	if r.Cluster, err = ParseEndpoint(mm.Peers.Advertised(), ""); err != nil {
		return nil, err
	}
	host := r.Cluster.Host
	if mm.Config.ZooKeeperListen != "" {
		if r.Zookeeper, err = ParseEndpoint(mm.Config.ZooKeeperListen, host); err != nil {
			return nil, err
		}
	}
	if mm.Config.AdminListen != "" {
		if r.Admin, err = ParseEndpoint(mm.Config.AdminListen, host); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// ParseEndpoint parses host:port, substituting host for an empty or wildcard host.
func ParseEndpoint(addr, host string) (*statepb.Endpoint, error) {
	h, p, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("address %q: %w", addr, err)
	}
	port, err := strconv.Atoi(p)
	if err != nil {
		return nil, fmt.Errorf("address %q: %w", addr, err)
	}
	ip := net.ParseIP(h)
	isWildcard := h == "" || ip != nil && ip.IsUnspecified()
	if isWildcard && host != "" {
		h = host
	}
	return &statepb.Endpoint{Host: h, Port: int32(port)}, nil
}

// awaitReached blocks until another voter reaches this node at its advertised address, there is no
// other voter, or this node is to remain the Raft leader. It also blocks while the node is
// withdrawn.
func (mm *Manager) awaitReached(ctx context.Context) error {
	for {
		reached, why := mm.Peers.Reachable(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if (reached || mm.Quorum.Stays()) && !mm.Life.Withdrawn.Load() {
			mm.Life.JoinProblem.Set("")
			return nil
		}
		pause := registerPause
		if mm.Life.Withdrawn.Load() {
			pause = reachPause
		}
		if why != "" { // if no voter responded, keep the previous reason
			pause = reachPause
			mm.Life.JoinProblem.Set(why)
		}
		if !clock.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}
