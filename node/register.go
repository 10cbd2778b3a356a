package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// registerPause is the retry delay while no Raft leader accepts a proposal.
const registerPause = 50 * time.Millisecond

// register registers this broker at startup, and again with a new epoch whenever it is fenced. A
// known broker opens its logs first, because it may be elected leader as soon as it registers.
func (n *node) register(ctx context.Context) error {
	err := n.awaitReached(ctx)
	if err == nil {
		err = n.openKnown(ctx)
	}
	for first := true; ; first = false {
		var r *registration
		if err == nil {
			r, err = n.registerOnce(ctx, first)
		}
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		if err := n.raft.StartSequence(r.Epoch); err != nil {
			return err
		}
		n.self.Store(r)
		n.cluster.SetRegistration(r.Broker, r.Epoch)
		n.parts.SelfChanged()
		n.log.Info("registered", "broker", r.Broker, "epoch", r.Epoch)
		if first {
			n.mayOpen()
			close(n.registered)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-n.raft.Fenced():
			n.log.Warn("this broker was fenced; registering again", "broker", r.Broker, "epoch", r.Epoch)
			err = n.awaitReached(ctx)
		}
	}
}

// openKnown waits until the view has every entry committed before the call. If the directory
// belongs to a known broker, it also waits for the replicas to open.
func (n *node) openKnown(ctx context.Context) error {
	res, err := n.proposeRaw(ctx, &statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
	if err != nil {
		return err
	}
	if err := n.raft.WaitIndex(ctx, id.Index(res.Index)); err != nil {
		return err
	}
	b, known := n.raft.View().BrokerByDirectory(n.dir.Directory)
	if !known {
		return nil
	}
	n.self.Store(&registration{Broker: b.ID})
	n.mayOpen()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-n.parts.Ready():
		return nil
	}
}

// mayOpen unblocks runPartitions.
func (n *node) mayOpen() { n.openOnce.Do(func() { close(n.open) }) }

// registerOnce proposes one registration until its outcome is known; retries use the same nonce.
// first is true if no local replica has been a leader in this run.
func (n *node) registerOnce(ctx context.Context, first bool) (*registration, error) {
	reg, err := n.registration()
	if err != nil {
		return nil, err
	}
	if why := n.raft.View().RefusesRole(reg); why != "" { // keep the field out of a log that version 0.1.0 reads
		return nil, errors.New(why)
	}
	reg.Alone = first && reg.KeepsLog && n.parts.Sound()
	res, err := n.registerAsSuccessor(ctx, reg)
	for err == nil && res.Code == statepb.Code_ADDRESS_TAKEN { // perhaps by a broker that moved and is not fenced yet
		n.joinProblem.note(res.Text)
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(reachPause):
		}
		res, err = n.registerAsSuccessor(ctx, reg)
	}
	n.joinProblem.note("")
	switch {
	case err != nil:
		return nil, err
	case res.Code != statepb.Code_OK:
		return nil, fmt.Errorf("this broker cannot join the cluster: %s", res.Text)
	}
	if err := n.raft.WaitIndex(ctx, id.Index(res.Index)); err != nil {
		return nil, err
	}
	if err := n.raft.RollbackSettled(); err != nil { // its replicas have left their ISRs
		return nil, err
	}
	if err := n.dir.markRegistered(!n.cfg.Log.FlushOnAck); err != nil {
		return nil, err
	}
	if err := n.dir.setClusterID(n.raft.View().ClusterID()); err != nil {
		return nil, err
	}
	n.cluster.SetClusterID(n.dir.clusterID())
	return &registration{id.BrokerID(res.Value), id.BrokerEpoch(res.Epoch)}, nil
}

// registerAsSuccessor proposes a registration that supersedes the last known broker epoch. It
// retries if a delayed registration was applied first.
func (n *node) registerAsSuccessor(ctx context.Context, reg *statepb.RegisterBroker) (*statepb.Result, error) {
	for {
		reg.EndsBelow = n.raft.View().EndsBelow(n.dir.Directory)
		res, err := n.proposeRaw(ctx, &statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: reg}})
		if err != nil || res.Code != statepb.Code_STALE {
			return res, err
		}
	}
}

// proposeRaw retries an idempotent command, without a sequence number, until the leader of a
// bootstrapped cluster returns a result.
func (n *node) proposeRaw(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error) {
	for {
		res, err := n.raft.ProposeRaw(ctx, cmd)
		if errors.Is(err, raftmeta.ErrStopped) || err == nil && res.Code != statepb.Code_NOT_BOOTSTRAPPED {
			return res, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(registerPause):
		}
	}
}

func (n *node) registration() (*statepb.RegisterBroker, error) {
	r := &statepb.RegisterBroker{
		DirectoryId: string(n.dir.Directory), Nonce: newUUID(), WantedId: int32(n.cfg.NodeID), MinLevel: state.MinLevel, MaxLevel: state.MaxLevel,
		Build: n.cfg.Version, Rack: n.cfg.Rack, KeepsLog: n.dir.keepsLog && !n.raft.RolledBack(), Replace: n.cfg.Replace,
		MinIsr: int32(n.cfg.Topics.MinISR),
	}
	for _, l := range n.cfg.Advertised {
		r.Endpoints = append(r.Endpoints, &statepb.Endpoint{Listener: l.Name, Host: l.Host, Port: int32(l.Port), Protocol: l.Protocol})
	}
	if n.cfg.ControllerOnly {
		r.ControllerOnly, r.Endpoints, r.MinLevel = true, nil, max(r.MinLevel, state.Release02Level)
	}
	var err error
	if r.Cluster, err = endpointOf(n.advertised(), ""); err != nil {
		return nil, err
	}
	host := r.Cluster.Host
	if n.cfg.ZooKeeperListen != "" {
		if r.Zookeeper, err = endpointOf(n.cfg.ZooKeeperListen, host); err != nil {
			return nil, err
		}
	}
	if n.cfg.AdminListen != "" {
		if r.Admin, err = endpointOf(n.cfg.AdminListen, host); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// endpointOf parses host:port, substituting host for an empty or wildcard host.
func endpointOf(addr, host string) (*statepb.Endpoint, error) {
	h, p, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("address %q: %w", addr, err)
	}
	port, err := strconv.Atoi(p)
	if err != nil {
		return nil, fmt.Errorf("address %q: %w", addr, err)
	}
	if ip := net.ParseIP(h); host != "" && (h == "" || ip != nil && ip.IsUnspecified()) {
		h = host
	}
	return &statepb.Endpoint{Host: h, Port: int32(port)}, nil
}

func hostPort(p state.Endpoint) string { return net.JoinHostPort(p.Host, strconv.Itoa(int(p.Port))) }

// advertised is the address of the cluster port that other nodes dial.
func (n *node) advertised() string {
	if n.cfg.ClusterAdvertise != "" {
		return n.cfg.ClusterAdvertise
	}
	return n.cluster.Addr().String()
}
