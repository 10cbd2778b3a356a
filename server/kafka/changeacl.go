package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// znodeUpdateTries limits the compare-and-set attempts on an ACL or token znode.
const znodeUpdateTries = 100

// changeLists concurrently applies change to each pattern's ACL and its given entries, and returns
// the outcomes.
func (h *securityHandlers) changeLists(
	ctx context.Context,
	given map[acl.Pattern][]acl.Entry,
	change func(now, given []acl.Entry) []acl.Entry,
) map[acl.Pattern]*fault {
	patterns, faults := slices.Collect(maps.Keys(given)), make([]*fault, len(given))
	h.changeEach(ctx, len(patterns), smallLimit, func(ctx context.Context, i int) {
		faults[i] = h.changeList(ctx, patterns[i], func(now []acl.Entry) []acl.Entry { return change(now, given[patterns[i]]) })
	})
	outcome := map[acl.Pattern]*fault{}
	for i, p := range patterns {
		outcome[p] = faults[i]
	}
	return outcome
}

// changeList applies change to the ACL znode of a resource pattern by compare-and-set, retrying on
// conflict.
func (h *securityHandlers) changeList(ctx context.Context, p acl.Pattern, change func([]acl.Entry) []acl.Entry) *fault {
	path := p.Path()
	for range znodeUpdateTries {
		z, there := h.deps.Views.View().Znode(path)
		var now []acl.Entry
		if there {
			var err error
			if now, err = acl.Decode(z.Data); err != nil {
				return faultOf(kerr.UnknownServerError, fmt.Sprintf(
					"the ACL at %s cannot be parsed and was left unchanged: %v",
					path, err))
			}
		}
		next := change(slices.Clone(now))
		if slices.Equal(now, next) {
			return nil
		}
		cmd := &statepb.Command{}
		switch {
		case !there:
			cmd.Body = &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: path, Data: acl.Encode(next)}}
		case len(next) == 0 && z.Stat.Children == 0:
			cmd.Body = &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{Path: path, Version: z.Stat.Version}}
		default:
			cmd.Body = &statepb.Command_SetZnode{
				SetZnode: &statepb.SetZnode{Path: path, Data: acl.Encode(next), Version: z.Stat.Version},
			}
		}
		r, err := h.propose(ctx, 0, cmd)
		switch {
		case err != nil:
			return resultFault(r, err)
		case r.Code == statepb.Code_NO_NODE && !there:
			if f := h.createParents(ctx, path); f != nil {
				return f
			}
		// Each of these four codes means that the znode has changed since it was read, so the loop reads it
		// again. Any other result is final.
		case r.Code != statepb.Code_BAD_VERSION &&
			r.Code != statepb.Code_NO_NODE &&
			r.Code != statepb.Code_NODE_EXISTS &&
			r.Code != statepb.Code_NOT_EMPTY:
			return resultFault(r, nil)
		}
	}
	return faultOf(kerr.UnknownServerError, "concurrent modification of "+path+"; retry the request")
}

// createParents creates the missing ancestors of a znode.
func (h *securityHandlers) createParents(ctx context.Context, path string) *fault {
	for i := range path {
		if i == 0 || path[i] != '/' {
			continue
		}
		if _, exists := h.deps.Views.View().Znode(path[:i]); exists {
			continue
		}
		cmd := &statepb.CreateZnode{Path: path[:i], Null: true}
		r, err := h.propose(ctx, 0, &statepb.Command{Body: &statepb.Command_CreateZnode{CreateZnode: cmd}})
		if r.GetCode() != statepb.Code_NODE_EXISTS {
			if f := resultFault(r, err); f != nil {
				return f
			}
		}
	}
	return nil
}
