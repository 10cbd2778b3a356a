package acl

import "github.com/twmb/franz-go/pkg/kmsg"

// unlistedSuffix makes a name for which no literal ACL exists, to stand for all such names.
const unlistedSuffix = "\x01unlisted"

// HidesNames reports whether c is denied Describe on some topic, group or transactional ID, existing or not.
func (p *Policy) HidesNames(r *Rules, c Client) bool {
	hides := func(typ kmsg.ACLResourceType, name string) bool { return !p.Allowed(r, c, Describe, typ, name) }
	for _, typ := range []kmsg.ACLResourceType{Topic, Group, TransactionalID} {
		if hides(typ, unlistedSuffix) {
			return true
		}
		for pattern := range r.lists {
			name := pattern.Name
			if pattern.Prefixed {
				name += unlistedSuffix
			}
			if pattern.Type == typ && hides(typ, name) {
				return true
			}
		}
	}
	return false
}

// AllowsByName reports whether an allow entry for n has c's own principal, as opposed to User:*. It ignores deny entries.
func (r *Rules) AllowsByName(c Client, n Need) (found bool) {
	r.eachMatching(n.Type, ResourceName(n.Type, n.Name), func(entries []Entry) bool {
		for _, e := range entries {
			if e.Allow && e.Principal == c.Principal && e.appliesTo(c, n.Operation) {
				found = true
			}
		}
		return !found
	})
	return found
}
