package replica

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// elector probes successors and asks the controller to elect them.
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
	req := peerwire.Request{Replica: id.NoBroker, SessionEpoch: peerwire.NoSession}
	_, err := e.env.Call(ctx, b, peerwire.MethodFetch, req.AppendTo(peerwire.Header()))
	return err == nil
}
