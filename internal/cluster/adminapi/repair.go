package adminapi

import (
	"context"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// RepairTimeout allows for reading and rewriting a full segment on a slow disk.
const RepairTimeout = 10 * time.Minute

// Repairer is implemented by a node.
type Repairer interface {
	// Repair gives up the records of a partition that no replica can read.
	Repair(ctx context.Context, req RepairRequest) (Repair, error)
}

// OffsetRange is the offsets from First to Last, inclusive.
type OffsetRange struct {
	First id.Offset `json:"first"`
	Last  id.Offset `json:"last"`
}

func (r OffsetRange) String() string { return fmt.Sprintf("%d to %d", r.First, r.Last) }

// RepairRequest selects a partition. A repair gives up only what the request names, so the caller
// takes Drop and Lost from a dry run.
type RepairRequest struct {
	Topic     string        `json:"topic"`
	Partition int32         `json:"partition"`
	DryRun    bool          `json:"dryRun,omitempty"`
	Force     bool          `json:"force,omitempty"` // drop records although some replicas could not be asked for them
	Drop      []OffsetRange `json:"drop,omitempty"`
	Lost      *OffsetRange  `json:"lost,omitempty"`
}

// Repair describes what a repair did or, in a dry run, would do.
type Repair struct {
	Broker   id.BrokerID   `json:"broker"`             // the leader
	Corrupt  bool          `json:"corrupt"`            // a segment is rewritten
	Copied   int           `json:"copied"`             // batches taken from other replicas
	Drop     []OffsetRange `json:"drop,omitempty"`     // corrupt, and without a copy
	Unasked  []id.BrokerID `json:"unasked,omitempty"`  // replicas that did not say whether they have a copy
	SetAside string        `json:"setAside,omitempty"` // directory on Broker that has the corrupt bytes
	More     bool          `json:"more,omitempty"`     // another segment is corrupt
	Scanning bool          `json:"scanning,omitempty"` // the leader is still verifying the rest of the log
	Lost     *OffsetRange  `json:"lost,omitempty"`     // a reported loss, whose report ends
	// Undecided has the offsets of the transactions whose marker may be among the dropped batches, so that they are aborted.
	Undecided []OffsetRange `json:"undecided,omitempty"`
}
