package adminops

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// methodStalls takes a group, or nothing for all groups, and returns a JSON []display.Stall.
const methodStalls = "console.stalls"

// GroupStalls collects a group's stalled partitions from all live brokers, or those of all groups for "".
// A partition is stalled if records wait in it and its consumer makes no progress (package stall).
// silent lists the brokers that did not report theirs.
func (pg *Pages) GroupStalls(ctx context.Context, group string) (all []display.Stall, silent []id.BrokerID) {
	all = pg.localStalls(group)
	query := peers.Request{Method: methodStalls, Payload: []byte(group), Bulk: true}
	for broker, answer := range peers.Query[[]display.Stall](ctx, pg.Peers, query) {
		all = append(all, answer.Value...)
		if answer.Err != nil {
			silent = append(silent, broker)
		}
	}
	slices.Sort(silent)
	return all, silent
}

func (pg *Pages) localStalls(group string) []display.Stall {
	ofOtherGroup := func(s display.Stall) bool { return group != "" && s.Group != group }
	return slices.DeleteFunc(slices.Clone(pg.Health.GroupStalls()), ofOtherGroup)
}

func (pg *Pages) handleStalls(_ context.Context, _ peer.Peer, group []byte) ([]byte, error) {
	return json.Marshal(pg.localStalls(string(group)))
}
