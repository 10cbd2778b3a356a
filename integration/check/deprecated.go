// Package check forwards to cli/verify/check.
//
// Deprecated: import cli/verify/check.
package check

import (
	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// Aliases of the moved types.
type (
	Record    = check.Record
	Place     = check.Place
	History   = check.History
	Fault     = check.Fault
	Ownership = check.Ownership
	Sightings = check.Sightings
	Receipt   = check.Receipt
)

// The moved functions and variables.
var (
	NewRecord    = check.NewRecord
	NoLoss       = check.NoLoss
	NoDuplicate  = check.NoDuplicate
	OffsetUnique = check.OffsetUnique
	OneOwner     = check.OneOwner
	ReadByOwner  = check.ReadByOwner
	Rand         = check.Rand
)
