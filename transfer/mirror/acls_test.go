package mirror

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestRevokedACLsStayRevoked(t *testing.T) {
	p := acl.Pattern{Type: acl.Topic, Name: "orders", Prefixed: true}
	allow, deny := []acl.Entry{{Principal: "User:a", Allow: true}}, []acl.Entry{{Principal: "User:a"}}
	tracked := []string{aclKey(p, allow[0])}
	for name, c := range map[string]struct {
		failback                   bool
		keys, promoted, track      []string
		local, remote, add, remove []acl.Entry
	}{
		"granted at the source":        {remote: allow, add: allow, track: tracked},
		"copied by an earlier mirror":  {local: allow, remote: allow, track: tracked},
		"revoked at the source":        {keys: tracked, local: allow, remove: allow},
		"granted here":                 {local: allow},
		"revoked before a failback":    {failback: true, local: allow, remove: allow},
		"denied before a failback":     {failback: true, local: deny},
		"granted after a failback":     {failback: true, keys: []string{adoptedKey(""), adoptedKey("orders")}, local: allow},
		"topic that fails back later":  {failback: true, keys: []string{adoptedKey("")}, local: allow, remove: allow},
		"revoked for a promoted topic": {keys: tracked, promoted: []string{"orders-eu"}, remote: allow},
	} {
		m := &state.Mirror{Failback: c.failback, CopiedACLs: c.keys, Promoted: c.promoted}
		r := &round{mirror: m, notes: findings{}}
		changes, _ := r.planACLs(m, []string{"orders"}, map[acl.Pattern][]acl.Entry{p: c.local}, map[acl.Pattern][]acl.Entry{p: c.remote})
		if got := changes[0]; !slices.Equal(got.add, c.add) || !slices.Equal(got.remove, c.remove) || !slices.Equal(got.track, c.track) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
