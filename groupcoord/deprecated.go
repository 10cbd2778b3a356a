package groupcoord

import (
	"github.com/barnabas-mq/barnabas/raftmeta/term"
)

// Deprecated: use term.Proposer.
type TermProposer = term.Proposer

// Deprecated: use term.Views.
type Views = term.Views
