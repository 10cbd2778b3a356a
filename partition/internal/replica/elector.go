package replica

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// elector probes successors and asks the controller to elect them.
//
// Package stepaside decides whether a leader with a fault may hand over, from the Condition of each candidate:
// Working, Impaired, or Unknown if it is down or has not responded. The verdict is Go if enough candidates
// work, Wait if the unknown ones might make up the number, and otherwise Stay.
type elector struct{ env *env.Env }

// elect proposes elections and returns how many were accepted, or 0 if the outcome is unknown.
func (e elector) elect(ctx context.Context, elections ...*statepb.Election) (accepted int) {
	ctx, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
	defer cancel()
	res, err := e.env.Propose(ctx, &statepb.Command{
		Version: state.CommandVersion, Level: state.MinLevel,
		Body: &statepb.Command_ElectLeaders{ElectLeaders: &statepb.ElectLeaders{Elections: elections}},
	})
	if err != nil {
		return 0
	}
	for _, part := range res.Parts {
		if part.Code == statepb.Code_OK {
			accepted++
		}
	}
	return accepted
}

// reachable probes a broker with an empty replica fetch. The metadata learns of a crash late, and a
// partition handed to a dead broker could stay leaderless until that returns.
func (e elector) reachable(ctx context.Context, b id.BrokerID) bool {
	if !e.env.IsLive(b) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, lease.Duration)
	defer cancel()
	// A broker that is shutting down refuses such a fetch.
	req := peerwire.Request{Replica: id.NoBroker, SessionEpoch: peerwire.NoSession}
	_, err := e.env.Call(ctx, b, peerwire.MethodFetch, req.AppendTo(peerwire.Header()))
	return err == nil
}

// condition asks a broker whether its replica could lead.
func (e elector) condition(ctx context.Context, b id.BrokerID, key state.TopicIDPartition) stepaside.Condition {
	v := e.env.View()
	row, ok := v.Broker(b)
	switch {
	case !ok || row.Liveness != state.Live:
		return stepaside.Unknown
	case v.InLostDir(row, key.Topic, key.Partition):
		return stepaside.Impaired
	}
	ctx, cancel := context.WithTimeout(ctx, lease.Duration)
	defer cancel()
	request, _ := binary.Append(nil, binary.BigEndian, key) // it has a fixed size
	reply, err := e.env.Call(ctx, b, peerwire.MethodCanLead, request)
	switch {
	case err == nil && slices.Equal(reply, []byte{1}):
		return stepaside.Working
	case err == nil:
		return stepaside.Impaired // its log has failed
	}
	return stepaside.Unknown
}

// firstSuccessor probes the candidates in order, until one can take over. Without one it returns NoBroker.
func firstSuccessor(
	fault stepaside.Fault, candidates []id.BrokerID, probe func(id.BrokerID) stepaside.Condition,
) (id.BrokerID, stepaside.Verdict) {
	s := stepaside.Situation{Fault: fault, Action: stepaside.Transfer}
	for _, b := range candidates {
		s.Others.Add(probe(b))
		if stepaside.Decide(s) == stepaside.Go {
			return b, stepaside.Go
		}
	}
	return id.NoBroker, stepaside.Decide(s)
}
