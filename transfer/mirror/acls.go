package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// With --acls, each round makes the local ACLs of the mirrored resources follow the source's. An entry is
// tracked if its key is in state.Mirror.CopiedACLs, which means that it was seen at the source. When the
// source lacks a local entry, a tracked one is removed and an untracked one is kept. The exception is
// adoption, which a failback does once for each topic: the source was the active cluster meanwhile, so an
// untracked allow entry is removed as well.

// aclKey identifies an ACL in state.Mirror.CopiedACLs.
func aclKey(p acl.Pattern, e acl.Entry) string {
	return fmt.Sprintf("%q %q %q %d %t", p.Path(), e.Principal, e.Host, e.Operation, e.Allow)
}

// adoptedKey, in state.Mirror.CopiedACLs, records that a failback has reconciled the ACLs of a topic,
// or for "" those of groups and transactional IDs.
func adoptedKey(topic string) string { return "adopted " + topic }

func tracks(m *state.Mirror, key string) bool {
	_, found := slices.BinarySearch(m.CopiedACLs, key)
	return found
}

// aclChange is what one resource pattern needs to follow the source.
type aclChange struct {
	pattern     acl.Pattern
	add, remove []acl.Entry
	track       []string // keys for state.Mirror.CopiedACLs
	untrack     []string
}

// syncACLs adds the source's ACLs and removes those that it has revoked.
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
	changes, adopted := r.planACLs(m, topicNames(v.MirroredTopics(m.Name)), localACLs(v), remote)
	for _, c := range changes {
		if err := r.changeACL(ctx, c); err != nil {
			r.problems.check("ACLs of "+c.pattern.Name, err)
			// The adoption is not recorded, so that the next sync repeats it.
			adopted = nil
		}
	}
	return r.trackACLs(ctx, adopted, nil)
}

// previewACLs reports what mirroring the sorted topics would revoke, or fail to revoke.
func (r *round) previewACLs(ctx context.Context, topics []string) error {
	if !r.mirror.ACLs {
		if r.mirror.Failback && r.Authorizer {
			r.notes.add("ACLs", "those that were revoked at the source stay in effect here unless you add --acls")
		}
		return nil
	}
	remote, err := r.remote.ACLs(ctx)
	if err != nil {
		return err
	}
	changes, _ := r.planACLs(r.mirror, topics, localACLs(r.View()), remote)
	for _, c := range changes {
		for _, e := range c.remove {
			r.notes.add(aclName(c.pattern, e), "the source does not have this ACL, so it is removed here")
		}
	}
	return nil
}

func aclName(p acl.Pattern, e acl.Entry) string {
	return fmt.Sprintf("%s %v on %v %s", e.Principal, e.Operation, p.Type, p.Name)
}

func localACLs(v *state.View) map[acl.Pattern][]acl.Entry {
	local := map[acl.Pattern][]acl.Entry{}
	for _, list := range acl.FromZnodes(v).Chosen(&acl.Filter{
		Type:       kmsg.ACLResourceTypeAny,
		Kind:       kmsg.ACLResourcePatternTypeAny,
		Operation:  kmsg.ACLOperationAny,
		Permission: kmsg.ACLPermissionTypeAny,
	}) {
		local[list.Pattern] = list.Entries
	}
	return local
}

// planACLs compares the ACLs of the sorted topics. An entry follows the source once it was seen there.
// When a failback takes a topic over, a permission that only this cluster has counts as revoked at the
// source; adopted are the keys that record this step.
func (r *round) planACLs(m *state.Mirror, topics []string, local, remote map[acl.Pattern][]acl.Entry) (changes []aclChange, adopted []string) {
	if m.Failback && len(topics) == 0 { // the source may be the outdated side
		return nil, nil
	}
	var adopting []string
	for _, name := range append([]string{""}, topics...) {
		if m.Failback && !tracks(m, adoptedKey(name)) {
			adopting, adopted = append(adopting, name), append(adopted, adoptedKey(name))
		}
	}
	patterns := maps.Clone(local)
	maps.Copy(patterns, remote)
	for p := range patterns {
		if r.coversResource(p, topics) {
			// adopting begins with "" only at the first adoption, which covers every pattern. A later one
			// covers only the literal and prefixed patterns of the topics that are new.
			adopt := len(adopting) > 0 && (adopting[0] == "" || p.Type == acl.Topic && p.Name != "*" && r.coversResource(p, adopting))
			changes = append(changes, r.planPattern(m, p, local[p], remote[p], adopt))
		}
	}
	return changes, adopted
}

// planPattern compares the local and the source's entries of one pattern. It adds a note for each difference
// that it leaves. m.Promoted lists the topics that are writable here again.
func (r *round) planPattern(m *state.Mirror, p acl.Pattern, local, remote []acl.Entry, adopt bool) aclChange {
	c := aclChange{pattern: p}
	for _, e := range remote {
		tracked := tracks(m, aclKey(p, e))
		if !tracked {
			c.track = append(c.track, aclKey(p, e))
		}
		switch {
		case slices.Contains(local, e):
		case tracked && e.Allow && len(m.Promoted) > 0 && r.coversResource(p, m.Promoted):
			r.notes.add(aclName(p, e), "revoked here after a promotion, so it is not copied again")
		default:
			c.add = append(c.add, e)
		}
	}
	for _, e := range local {
		switch {
		case slices.Contains(remote, e):
		case tracks(m, aclKey(p, e)) || adopt && e.Allow:
			c.remove, c.untrack = append(c.remove, e), append(c.untrack, aclKey(p, e))
		default:
			r.notes.add(aclName(p, e), "this ACL exists only here, and is kept")
		}
	}
	return c
}

// coversResource reports whether the clients of the sorted mirrored topics may depend on a resource
// pattern.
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

// changeACL tracks an entry before it is added and until it is removed, so that a new controller
// can finish the change.
func (r *round) changeACL(ctx context.Context, c aclChange) error {
	if err := r.trackACLs(ctx, c.track, nil); err != nil || len(c.add)+len(c.remove) == 0 {
		return err
	}
	if err := r.Local.ChangeACL(ctx, "Mirror:"+r.mirror.Name, c.pattern, c.add, c.remove); err != nil {
		return err
	}
	return r.trackACLs(ctx, nil, c.untrack)
}

func (r *round) trackACLs(ctx context.Context, add, remove []string) error {
	if len(add)+len(remove) == 0 {
		return nil
	}
	return r.write(ctx, &statepb.Command{
		Body: &statepb.Command_TrackMirrorAcls{
			TrackMirrorAcls: &statepb.TrackMirrorAcls{Mirror: r.mirror.Name, Add: add, Remove: remove},
		},
	})
}
