package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

// Deprecated: use GateGenerations.
const GateBarrier = GateGenerations

// Deprecated: use GateGaveUp.
const GateGhost = GateGaveUp

// Deprecated: use GateWithhold.
const GatePause = GateWithhold

// Deprecated: use MaxUnseenResults.
const MaxLaneResults = MaxUnseenResults

// Deprecated: use Group.ByKafka.
func (g *Group) Classic() bool { return g.ByKafka() }

// Deprecated: use State.SequenceLast.
func (s *State) LaneLast(lane uint64) (last uint64, ok bool) { return s.SequenceLast(lane) }

// Deprecated: use State.SequenceResult.
func (s *State) LaneResult(lane, seq uint64) (r *statepb.Result, settled, ended bool) {
	return s.SequenceResult(lane, seq)
}
