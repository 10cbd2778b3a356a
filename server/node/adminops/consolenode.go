package adminops

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/server/console"
)

// consoleNode is the web console's node: the data of Pages, and the operations of API that have a form.
type consoleNode struct {
	*Pages
	api *API
}

var _ console.Node = consoleNode{}

// UndeleteTopic implements console.Node.
func (n consoleNode) UndeleteTopic(ctx context.Context, name, id string, replace, dryRun bool) (offsets int64, err error) {
	done, err := n.api.Undelete(ctx, adminapi.UndeleteRequest{Name: name, ID: id, Replace: replace, DryRun: dryRun})
	return done.Offsets, err
}

// LacksQuorum implements console.Node.
func (n consoleNode) LacksQuorum() bool { return n.Health.LacksQuorum() }
