package node

import (
	"context"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// lead runs while this node is the Raft leader; ctx ends with the term. It bootstraps the metadata
// if necessary, announces the controller, and runs the leader-only components.
func (n *node) lead(ctx context.Context, term id.Term) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { n.quorum.Run(ctx) }) // first: registration may depend on whether this node stays leader
	if !n.members.BootstrapState(ctx, term) || !n.members.Announce(ctx, term) {
		return
	}
	wg.Go(func() { n.groups.Run(ctx, term) })
	wg.Go(func() { n.controller.Run(ctx, term) })
	wg.Go(func() { n.ports.DeleteTokens(ctx) })
	wg.Go(func() { n.mirrors.Run(ctx, term) })
	wg.Go(func() { n.archive.Run(ctx, term) })
}
