package peerwire

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// MethodSalvage asks a replica in any role for its valid batches in a range.
const MethodSalvage = "replica.salvage"

// SalvageRequest is the payload of MethodSalvage, in big-endian order. To is exclusive.
type SalvageRequest struct {
	Key      state.TopicIDPartition
	From, To id.Offset
}
