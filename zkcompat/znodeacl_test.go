package zkcompat_test

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// Compares every operation and permission set with ZooKeeper 3.9.5, for an unauthorized client, the
// owner and the super user.
func TestZnodeACLsMatchZooKeeper(t *testing.T) {
	const superDigest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=" // of super:test
	for _, skip := range []string{"no", "yes"} {
		t.Run("skipACL="+skip, func(t *testing.T) {
			real := realZooKeeper(t, "skipACL="+skip, "DigestAuthenticationProvider.superDigest="+superDigest, "forceSync=no")
			_, ours := serve(t, newFakeLog(t, 1).raise(t, state.MaxLevel).backend(t), func(c *zkcompat.Config) { c.SkipACL, c.SuperDigest = skip == "yes", superDigest })
			w := newLockstep(t, real, ours)
			as := func(login string) *pair {
				p := w.open()
				for _, c := range []*rawClient{p.real, p.ours} {
					c.must(jute.OpAuth, &jute.AuthRequest{Scheme: "digest", Auth: []byte(login)})
				}
				return p
			}
			owner := as("owner:secret")
			for i, login := range []string{"super:guess", "owner:secret", "super:test"} {
				who := owner
				if login != "owner:secret" {
					who = as(login) // not earlier: an idle session would expire on a slow machine
				}
				for perms := range int32(32) {
					tryAll(w, owner, who, fmt.Sprintf("/by%d-with%d", i, perms), perms)
				}
			}
		})
	}
}

// tryAll creates a znode that grants perms only to owner, and tries every operation as who.
func tryAll(w *lockstep, owner, who *pair, path string, perms int32) {
	w.call(owner, jute.OpCreate, createReq(path, nil, 0))
	w.call(owner, jute.OpCreate, createReq(path+"/old", nil, 0))
	w.call(owner, jute.OpSetACL, &jute.SetACLRequest{Path: path, ACL: []jute.ACL{{Perms: perms, Scheme: "auth"}}, Version: -1})
	w.call(who, jute.OpAddWatch, &jute.PathKind{Path: path})
	for _, op := range []jute.Op{jute.OpExists, jute.OpGetData, jute.OpGetChildren, jute.OpGetChildren2} {
		w.call(who, op, &jute.PathWatch{Path: path})
	}
	w.call(who, jute.OpGetACL, &jute.Path{Path: path})
	w.call(who, jute.OpDescendants, &jute.Path{Path: path})
	w.call(who, jute.OpMultiRead, &jute.Multi{Parts: []jute.Part{{Op: jute.OpGetData, Record: &jute.PathWatch{Path: path}}}})
	w.call(who, jute.OpMulti, &jute.Multi{Parts: []jute.Part{{Op: jute.OpCheck, Record: &jute.PathVersion{Path: path, Version: -1}},
		{Op: jute.OpCreate, Record: createReq(path+"/multi", nil, 0)}}})
	for _, child := range []string{"/old", "/new"} {
		w.call(who, jute.OpCreate, createReq(path+child, nil, 0))
	}
	for _, version := range []int32{7, -1} {
		w.call(who, jute.OpDelete, &jute.PathVersion{Path: path + "/none", Version: version})
		w.call(who, jute.OpDelete, &jute.PathVersion{Path: path + "/old", Version: version})
		w.call(who, jute.OpSetData, &jute.SetDataRequest{Path: path, Version: version})
		w.call(who, jute.OpSetACL, &jute.SetACLRequest{Path: path, ACL: jute.OpenACL, Version: version})
	}
}

// The root's ACL controls top-level znodes, so changing it requires that ACL's admin permission.
func TestRootACLProtectsItself(t *testing.T) {
	t.Parallel()
	_, addr := serve(t, newFakeLog(t, 1).raise(t, state.MaxLevel).backend(t), func(c *zkcompat.Config) { c.Chroots = []string{"/kafka"} })
	owner, unauthorized := session(t, addr), session(t, addr)
	owner.must(jute.OpAuth, &jute.AuthRequest{Scheme: "digest", Auth: []byte("owner:secret")})
	owner.must(jute.OpSetACL, &jute.SetACLRequest{Path: "/", ACL: []jute.ACL{{Perms: 31, Scheme: "auth"}}, Version: -1})
	for _, root := range []string{"/", "/kafka"} {
		unauthorized.must(jute.OpGetChildren, &jute.PathWatch{Path: root})
		if m, _ := unauthorized.call(jute.OpSetACL, &jute.SetACLRequest{Path: root, ACL: jute.OpenACL, Version: -1}); m.Err != jute.NoAuth {
			t.Errorf("unauthorized setACL of %s: %v", root, m.Err)
		}
	}
	if m, _ := unauthorized.call(jute.OpCreate, createReq("/new", nil, 0)); m.Err != jute.NoAuth {
		t.Errorf("unauthorized create: %v", m.Err)
	}
	owner.must(jute.OpSetACL, &jute.SetACLRequest{Path: "/", ACL: jute.OpenACL, Version: -1})
}
