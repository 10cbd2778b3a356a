package adminops

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/console"
	"github.com/barnabas-mq/barnabas/server/lagtime"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// methodHistory takes a console.Subject and returns []console.Sample, both as JSON.
const methodHistory = "console.history"

// Histories collects the samples of all live brokers.
func (pg *Pages) Histories(ctx context.Context, of console.Subject) [][]console.Sample {
	subject, _ := json.Marshal(of) // cannot fail
	out := [][]console.Sample{pg.history.Samples(of)}
	query := peers.Request{Method: methodHistory, Payload: subject}
	for _, answer := range peers.Query[[]console.Sample](ctx, pg.Peers, query) {
		out = append(out, answer.Value)
	}
	return out
}

func (pg *Pages) handleHistory(_ context.Context, _ peer.Peer, subject []byte) ([]byte, error) {
	var of console.Subject
	if err := json.Unmarshal(subject, &of); err != nil {
		return nil, fmt.Errorf("malformed console request: %w", err)
	}
	return json.Marshal(pg.history.Samples(of))
}

// RecordHistory samples this node's traffic and consumer lag until ctx ends.
func (pg *Pages) RecordHistory(ctx context.Context) error {
	pg.history.Run(ctx, pg.Clock, pg.measure)
	return nil
}

// measure samples consumer lag and topic traffic for the console's history.
func (pg *Pages) measure() map[console.Subject]console.Reading {
	out := map[console.Subject]console.Reading{}
	stored := pg.Parts.StoredBytes()
	if pg.history.NeedsGroups() {
		out = pg.measureLags()
	}
	for topic, t := range pg.Parts.Traffic() {
		out[console.Subject{Topic: topic}] = console.Reading{Written: t.Written, Read: t.Read, Stored: stored[topic]}
	}
	return out
}

// measureLags returns each group's lag in the partitions that this node leads.
func (pg *Pages) measureLags() map[console.Subject]console.Reading {
	v := pg.Raft.View()
	return console.Lags(v, pg.Lags.OwnLogs(v))
}

// GroupLogs implements console.Node.
func (pg *Pages) GroupLogs(ctx context.Context, v *state.View, groups []string) *groupcoord.LagLogs {
	return pg.Lags.Lookup(ctx, v, groups)
}

// GroupLagTimes implements console.Node.
func (pg *Pages) GroupLagTimes(ctx context.Context, v *state.View, groups []string) map[string][]lagtime.Row {
	return pg.Lags.LagTimes(ctx, v, groups)
}
