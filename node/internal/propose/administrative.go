package propose

import (
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// administrativeLimit is how long the response to an administrative change waits for the other brokers
// to apply it. Tools read such a change back from any broker. One that takes longer is slow or
// unreachable, and must not hold up each change.
const administrativeLimit = 100 * time.Millisecond

// isAdministrative reports whether c changes existing topics, configurations, quotas, credentials or
// ACLs. Such commands are rare, unlike writes of ordinary znodes.
func isAdministrative(c *statepb.Command) bool {
	path := ""
	switch body := c.GetBody().(type) {
	case *statepb.Command_SetConfig, *statepb.Command_DeleteTopic, *statepb.Command_CreatePartitions,
		*statepb.Command_ReassignPartitions, *statepb.Command_ElectLeaders:
		return true
	case *statepb.Command_Multi:
		return slices.ContainsFunc(body.Multi.Parts, isAdministrative) ||
			slices.ContainsFunc(body.Multi.Pipeline, func(step *statepb.PipelineStep) bool { return isAdministrative(step.Command) })
	case *statepb.Command_CreateZnode:
		path = body.CreateZnode.Path
	case *statepb.Command_SetZnode:
		path = body.SetZnode.Path
	case *statepb.Command_DeleteZnode:
		path = body.DeleteZnode.Path
	}
	return state.HoldsRights(path) || strings.HasPrefix(path, "/delegation_token/")
}
