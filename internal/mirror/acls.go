package mirror

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// aclKey identifies an ACL in state.Mirror.CopiedACLs.
func aclKey(p acl.Pattern, e acl.Entry) string {
	return fmt.Sprintf("%q %q %q %d %t", p.Path(), e.Principal, e.Host, e.Operation, e.Allow)
}

// syncACLs adds the source's ACLs, and removes those that the mirror added and the source has dropped.
func (r *round) syncACLs(ctx context.Context) {
	if r.mirror.ACLs {
		r.problems.check("ACLs", r.copyACLs(ctx))
	}
}

func (r *round) copyACLs(ctx context.Context) error {
	remote, err := r.remote.ACLs(ctx)
	v := r.View()
	m, ok := v.Mirror(r.mirror.Name)
	if err != nil || r.dryRun || !ok || m.Finished {
		return err
	}
	local := map[acl.Pattern][]acl.Entry{}
	for _, list := range acl.FromZnodes(v).Chosen(&acl.Filter{Type: kmsg.ACLResourceTypeAny, Kind: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, Permission: kmsg.ACLPermissionTypeAny}) {
		local[list.Pattern] = list.Entries
		if remote[list.Pattern] == nil {
			remote[list.Pattern] = []acl.Entry{}
		}
	}
	topics := topicNames(v.MirroredTopics(m.Name))
	for p, entries := range remote {
		if !r.coversResource(p, topics) {
			continue
		}
		add := slices.DeleteFunc(slices.Clone(entries), func(e acl.Entry) bool {
			return slices.Contains(local[p], e)
		})
		remove := slices.DeleteFunc(slices.Clone(local[p]), func(e acl.Entry) bool {
			_, copied := slices.BinarySearch(m.CopiedACLs, aclKey(p, e))
			return !copied || slices.Contains(entries, e)
		})
		if len(add)+len(remove) > 0 {
			r.problems.check("ACLs of "+p.Name, r.changeACL(ctx, p, add, remove))
		}
	}
	return nil
}

// coversResource reports whether the clients of the sorted mirrored topics may depend on a resource pattern.
func (r *round) coversResource(p acl.Pattern, topics []string) bool {
	switch p.Type {
	case acl.Topic:
		i, found := slices.BinarySearch(topics, p.Name)
		return found || p.Name == "*" || p.Prefixed && i < len(topics) && strings.HasPrefix(topics[i], p.Name)
	case acl.Group:
		return r.groups.matches(p.Name) || r.mirror.Groups != "" && (p.Prefixed || p.Name == "*")
	}
	return p.Type == acl.TransactionalID
}

// changeACL tracks an entry before it is added and until it is removed, so that a new controller can finish the change.
func (r *round) changeACL(ctx context.Context, p acl.Pattern, add, remove []acl.Entry) error {
	track := func(add, remove []acl.Entry) error {
		if len(add)+len(remove) == 0 {
			return nil
		}
		cmd := &statepb.TrackMirrorAcls{Mirror: r.mirror.Name}
		for _, e := range add {
			cmd.Add = append(cmd.Add, aclKey(p, e))
		}
		for _, e := range remove {
			cmd.Remove = append(cmd.Remove, aclKey(p, e))
		}
		return r.write(ctx, &statepb.Command{Body: &statepb.Command_TrackMirrorAcls{TrackMirrorAcls: cmd}})
	}
	if err := track(add, nil); err != nil {
		return err
	}
	if err := r.Local.ChangeACL(ctx, "Mirror:"+r.mirror.Name, p, add, remove); err != nil {
		return err
	}
	return track(nil, remove)
}
