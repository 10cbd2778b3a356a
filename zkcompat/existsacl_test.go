package zkcompat_test

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

func (n *virtualNode) protect(path string) {
	acl := []*statepb.Acl{{Perms: jute.PermAll, Scheme: "sasl", Id: "ann"}}
	n.apply(&statepb.Command{Body: &statepb.Command_SetAcl{SetAcl: &statepb.SetAcl{Path: path, Version: -1, Acl: acl}}})
}

func existsSkipsACL(c *zkcompat.Config) { c.ExistsSkipsACL = true }

// That is the behavior of ZooKeeper before 3.8.4 and 3.9.2.
func TestExistsAndWatchesCanSkipZnodeACLs(t *testing.T) {
	onVirtualNode(t, nodeOptions{server: existsSkipsACL}, func(t *testing.T, n *virtualNode) {
		const path = "/teams"
		n.put(path, "")
		n.protect(path)
		c := n.session()
		for _, op := range []jute.Op{jute.OpGetData, jute.OpGetChildren} {
			c.want(jute.NoAuth, op, &jute.PathWatch{Path: path})
		}
		changed := jute.Event{Type: jute.NodeDataChanged, Path: path}

		c.must(jute.OpExists, &jute.PathWatch{Path: path, Watch: true})
		n.put(path, "live")
		c.wantEvents(changed)

		c.must(jute.OpExists, &jute.PathWatch{Path: path, Watch: true})
		n.bySnapshot(func() { n.put(path, "in a snapshot") })
		c.wantEvents(changed)

		c.must(jute.OpSetWatches, &jute.SetWatches{RelativeZxid: int64(n.f.view().ZXID()), Data: []string{path}})
		n.put(path, "after a reconnect")
		c.wantEvents(changed)

		c.must(jute.OpAddWatch, &jute.PathKind{Path: path + "/brief"})
		n.apply(&statepb.Command{Body: &statepb.Command_Multi{Multi: &statepb.Multi{Parts: []*statepb.Command{
			{Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: path + "/brief"}}},
			{Body: &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{Path: path + "/brief", Version: -1}}},
		}}}})
		c.wantEvents(jute.Event{Type: jute.NodeCreated, Path: path + "/brief"}, jute.Event{Type: jute.NodeDeleted, Path: path + "/brief"})
	})
}

// ZooKeeper before 3.6 has no recursive watches, and so never names the znodes of a protected subtree.
func TestSkippedZnodeACLsRevealNoNames(t *testing.T) {
	for _, watched := range []string{"/", "/teams"} {
		onVirtualNode(t, nodeOptions{server: existsSkipsACL}, func(t *testing.T, n *virtualNode) {
			n.put("/teams", "")
			n.protect("/teams")
			c := n.session()
			c.must(jute.OpAddWatch, &jute.PathKind{Path: watched, Kind: 1})
			n.apply(&statepb.Command{Body: &statepb.Command_Multi{Multi: &statepb.Multi{Parts: []*statepb.Command{
				{Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: "/teams/secret"}}},
				{Body: &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{Path: "/teams/secret", Version: -1}}},
			}}}})
			c.wantEvents()
		})
	}
}

func TestSkippedZnodeACLsRevealNothingThatTheAuthorizerHides(t *testing.T) {
	options := nodeOptions{server: func(c *zkcompat.Config) {
		withAuthorizer(c)
		existsSkipsACL(c)
	}}
	onVirtualNode(t, options, func(t *testing.T, n *virtualNode) {
		const path = "/consumers/g"
		n.put(path, "")
		c := n.session()
		c.want(jute.NoAuth, jute.OpExists, &jute.PathWatch{Path: path, Watch: true})
		c.must(jute.OpSetWatches, &jute.SetWatches{Data: []string{path}})
		c.must(jute.OpAddWatch, &jute.PathKind{Path: "/", Kind: 1})
		n.put(path+"/ids", "new")
		c.wantEvents()
	})
}
