package lagwatch

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

const (
	// methodStalls takes a group, or nothing for all groups, and returns a JSON []display.Stall.
	methodStalls = "console.stalls"
	// methodMoves takes a JSON []Owner, and returns a JSON []Move.
	methodMoves = "group.moves"
)

// OwnStalls returns the stalled partitions that this broker leads. The result is shared.
func (s *Service) OwnStalls() []display.Stall { return s.detector.found() }

// Stalls collects a group's stalled partitions from all live brokers, or those of all groups for "".
// silent lists the brokers that did not report theirs.
func (s *Service) Stalls(ctx context.Context, group string) (all []display.Stall, silent []id.BrokerID) {
	all = s.ownStallsOf(group)
	query := peers.Request{Method: methodStalls, Payload: []byte(group), Bulk: true}
	for broker, answer := range peers.Query[[]display.Stall](ctx, s.Peers, query) {
		all = append(all, answer.Value...)
		if answer.Err != nil {
			silent = append(silent, broker)
		}
	}
	slices.Sort(silent)
	return all, silent
}

func (s *Service) ownStallsOf(group string) []display.Stall {
	ofOtherGroup := func(stall display.Stall) bool { return group != "" && stall.Group != group }
	return slices.DeleteFunc(slices.Clone(s.OwnStalls()), ofOtherGroup)
}

func (s *Service) handleStalls(_ context.Context, _ peer.Peer, group []byte) ([]byte, error) {
	return json.Marshal(s.ownStallsOf(string(group)))
}

// movesElsewhere asks the other brokers about owners. A broker that fails or lacks the method adds no
// moves, so it cannot hide a stall.
func (s *Service) movesElsewhere(ctx context.Context, owners []Owner) (moves []Move) {
	payload, _ := json.Marshal(owners) // strings always encode
	for _, response := range peers.Query[[]Move](ctx, s.Peers, peers.Request{Method: methodMoves, Payload: payload, Bulk: true}) {
		moves = append(moves, response.Value...)
	}
	return moves
}

func (s *Service) handleMoves(_ context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	var owners []Owner
	err := json.Unmarshal(payload, &owners)
	if err != nil {
		return nil, err
	}
	return json.Marshal(s.detector.moves(s.Clock.Boot(), owners))
}
