// Package minds forwards to node/control.
//
// Deprecated: import node/control.
package minds

import (
	"github.com/barnabas-mq/barnabas/node/control"
	"github.com/barnabas-mq/barnabas/raftmeta/term"
)

// Aliases of the moved types.
type (
	Views            = control.Views
	ControllerConfig = control.ControllerConfig
	Controller       = control.Controller
	DeathsConfig     = control.DeathsConfig
	Deaths           = control.Deaths
	TermProposer     = term.Proposer
)

// The moved functions and variables.
var (
	ErrNotLeader  = control.ErrNotLeader
	NewController = control.NewController
	NewDeaths     = control.NewDeaths
)
