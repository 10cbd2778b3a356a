package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/idle"
	"github.com/barnabas-mq/barnabas/mirror"
	"github.com/barnabas-mq/barnabas/mirror/api"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	methodMirror         = "mirror.action"   // a mirrorCall to the Raft leader; returns a mirrorReply
	methodMirrorProgress = "mirror.progress" // a mirror's name; returns the []api.Partition that the callee leads
	mirrorElectionWait   = 10 * time.Second
)

type mirrorCall struct {
	Name    string
	Action  api.Action
	Request api.Request
}

type mirrorReply struct {
	Response  *api.Response
	Error     string
	NotLeader bool // nothing was done
}

// runMirrors runs the control plane of mirroring for one term.
func (n *node) runMirrors(ctx context.Context, term id.Term) {
	for n.kafka.Load() == nil {
		select {
		case <-ctx.Done():
			return
		case <-time.After(registerPause):
		}
	}
	s := mirror.Start(ctx, mirror.Config{
		View: n.raft.View, Progress: n.mirrorProgress, Local: n.kafka.Load(), Authorizer: n.authorizer != nil,
		MaxPartitions: n.cfg.Topics.MaxPartitions, Log: n.log.With("component", "mirror"),
		Keys: n.mirrorKeys, Credentials: n.openMirrorCredentials,
		Propose: func(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error) {
			res, err := n.raft.ProposeInTerm(ctx, term, cmd)
			if err == nil && cmd.GetPromoteTopics() != nil { // a broker that lags would reject producers permanently
				n.awaitOthers(ctx, id.Index(res.Index))
			}
			return res, err
		},
	})
	n.mirrors.Store(s)
	s.Wait()
	n.mirrors.CompareAndSwap(s, nil)
}

// mirrorAction is an api.Handler that forwards to the Raft leader.
func (n *node) mirrorAction(ctx context.Context, name string, action api.Action, req api.Request) (*api.Response, error) {
	if level := n.raft.View().Level(); level < state.Release02Level {
		return nil, fmt.Errorf("mirrors need feature level %d, and the cluster is at %d: upgrade all nodes, then run `barnabas cluster level`", state.Release02Level, level)
	}
	payload, err := json.Marshal(mirrorCall{name, action, req})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, api.Timeout)
	defer cancel()
	for began := time.Now(); ctx.Err() == nil && time.Since(began) < mirrorElectionWait; time.Sleep(othersPause) {
		leader := n.raft.Leader().ID
		if leader == "" {
			continue
		}
		var reply mirrorReply
		b, err := n.cluster.CallBulk(ctx, cluster.ToDirectory(leader), methodMirror, payload)
		if err == nil {
			err = json.Unmarshal(b, &reply)
		}
		switch {
		case reply.NotLeader, err != nil && cluster.NotSent(err):
		case err != nil:
			return nil, fmt.Errorf("%w: %w", api.ErrUnavailable, err)
		case reply.Error == api.ErrUnavailable.Error():
			return nil, api.ErrUnavailable
		case reply.Error != "":
			return nil, errors.New(reply.Error)
		default:
			return reply.Response, nil
		}
	}
	return nil, api.ErrUnavailable
}

func (n *node) handleMirror(ctx context.Context, _ cluster.Peer, payload []byte) ([]byte, error) {
	var call mirrorCall
	if json.Unmarshal(payload, &call) != nil {
		return nil, errors.New("malformed mirror request")
	}
	s := n.mirrors.Load()
	if s == nil {
		return json.Marshal(mirrorReply{NotLeader: true})
	}
	resp, err := s.Handle(ctx, call.Name, call.Action, call.Request)
	if err != nil {
		return json.Marshal(mirrorReply{Error: err.Error()})
	}
	return json.Marshal(mirrorReply{Response: resp})
}

// mirrorProgress collects the reports of the current partition leaders. Those of a broker that does
// not respond are missing.
func (n *node) mirrorProgress(ctx context.Context, name string) []api.Partition {
	brokers := state.WithBrokerRole(n.raft.View().LiveBrokers())
	reports := make([][]api.Partition, len(brokers))
	var wg sync.WaitGroup
	for i, b := range brokers {
		wg.Go(func() {
			ctx, cancel := idle.WithTimeout(ctx, endsLimit)
			defer cancel()
			var led []api.Partition
			if reply, err := n.cluster.CallBulk(ctx, cluster.ToBroker(b.ID), methodMirrorProgress, []byte(name)); err != nil || json.Unmarshal(reply, &led) != nil {
				return
			}
			reports[i] = slices.DeleteFunc(led, func(p api.Partition) bool {
				row, ok := n.raft.View().Partition(p.Topic, p.Partition)
				return !ok || row.Leader != b.ID
			})
		})
	}
	wg.Wait()
	return slices.Concat(reports...)
}

func (n *node) handleMirrorProgress(_ context.Context, _ cluster.Peer, name []byte) ([]byte, error) {
	return json.Marshal(n.ledMirrors()[string(name)])
}

// ledMirrors returns the mirrored partitions that this node leads, by mirror.
func (n *node) ledMirrors() map[string][]api.Partition {
	led := map[string][]api.Partition{}
	for _, s := range n.parts.MirrorStatus() {
		p := api.Partition{Topic: s.Topic, Partition: s.Partition, State: cmp.Or(s.Fault, api.Mirroring), Reason: s.Reason, End: int64(s.HighWatermark),
			LagSeconds: s.SinceCaughtUp.Seconds(), ContactSeconds: s.SinceContact.Seconds(), OpenTransactions: s.OpenTransactions,
			Start: int64(s.Start), CompactedTo: int64(s.CompactedTo), Transactional: s.Transactional, Unverified: s.Unverified, Retaining: s.Retaining, RolledBack: s.RolledBack}
		p.SetSourceEnd(int64(s.SourceEnd))
		led[s.Mirror] = append(led[s.Mirror], p)
	}
	return led
}

// DescribeMirrors serves the console's pages.
func (s consoleNode) DescribeMirrors(ctx context.Context, name string) (*api.Response, error) {
	return s.n.mirrorAction(ctx, name, api.Describe, api.Request{})
}
