package control

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// succession is an immutable record of a controller and the one that it replaced, which the metadata
// does not keep. A nil *succession knows of no controller.
//
// A node applies the entry that announces its own term, and never learns of it from a snapshot. The
// view before that entry names the predecessor, even after a restart.
type succession struct {
	term        id.Term
	controller  id.BrokerID
	predecessor id.BrokerID // id.NoBroker if it is unknown, or if the controller was re-elected
}

// after returns the record for the next view.
func (s *succession) after(v *state.View) *succession {
	term := v.ControllerTerm()
	switch {
	case term == 0:
		return nil // the cluster has had no controller yet
	case s != nil && s.term == term:
		return s
	}
	controller, _ := v.Controller()
	next := &succession{term: term, controller: controller, predecessor: id.NoBroker}
	if s != nil && s.controller != controller {
		next.predecessor = s.controller
	}
	return next
}

// predecessorIn returns the broker that the controller of a term has replaced, or id.NoBroker.
func (s *succession) predecessorIn(term id.Term) id.BrokerID {
	if s == nil || s.term != term {
		return id.NoBroker
	}
	return s.predecessor
}
