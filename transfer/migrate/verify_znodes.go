package migrate

import (
	"bytes"
	"path"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file is the part of Verify that compares the znodes of other applications with v.initial, the metadata
// with which barnabas started.

const kindZnode compare.Kind = "znode"

// finalZnodes returns ZooKeeper's last state, or nil if this host does not have it.
func (v *verification) finalZnodes() *zkclient.Tree {
	tree := v.znodes
	if server := v.record.Server; server != nil && v.ZooKeeperFiles == nil && !v.record.SharedEnsemble {
		if own, err := server.readTree(); err != nil {
			v.report.Note("%v", err)
		} else if own.Zxid >= tree.Zxid {
			tree = own
		}
	}
	// A copy from a running ZooKeeper may lack its last writes, and one below initialZxid is older than the
	// adopted one.
	if tree.Live || tree.Zxid < v.initialZxid {
		return nil
	}
	return tree
}

// compareZnodes compares other applications' znodes with barnabas's first state, because those
// applications may have changed any of them since.
func (v *verification) compareZnodes() {
	tree := v.finalZnodes()
	if tree == nil {
		v.report.Note("other applications' znodes were NOT compared, and writes after `migrate adopt` may be lost: " +
			"pass a stopped ZooKeeper's directories with --zookeeper-files")
		return
	}
	c, err := kafkameta.Parse(tree, v.record.Chroot)
	if err != nil {
		v.report.Unreadable("znodes", err)
		return
	}
	hasSessions, compared := false, 0
	v.initial.Sessions(func(*state.Session) bool { hasSessions = true; return false })
	for absolute, n := range tree.Nodes {
		at, ok := c.ApplicationPath(absolute)
		if !ok {
			continue
		}
		if n.Ephemeral && !hasSessions {
			v.report.Note("sessions were not adopted, so ephemeral znodes were not compared")
			continue
		}
		compared++
		z, _ := v.initial.Znode(at)
		if difference := znodeDifference(n, z); difference != "" {
			v.report.Differ(kindZnode, absolute, "%s", difference)
		}
	}
	v.findExtraZnodes(c, "/")
	v.report.Note("compared %s of other applications with the state in which barnabas started",
		display.Count(compared, "znode"))
}

// znodeDifference returns "" if z, which may be nil, equals its source.
func znodeDifference(n zkclient.Node, z *state.Znode) string {
	var list []state.ACL
	for _, entry := range n.ACL {
		list = append(list, state.ACL(entry))
	}
	switch {
	case z == nil:
		return "missing from the copy"
	case !bytes.Equal(n.Data, z.Data) || n.Version != z.Stat.Version:
		return "its data or version differs"
	case !slices.Equal(list, z.ACL):
		return "its ACL differs"
	case n.Session != int64(z.Stat.Session()):
		return "its session differs"
	case n.Creates > z.Stat.Creates:
		return "its sequence counter is lower in the copy, so names are issued twice"
	}
	return ""
}

func (v *verification) findExtraZnodes(c *kafkameta.Cluster, parent string) {
	v.initial.ZnodeChildren(parent, func(name string, _ *state.Znode) bool {
		at := path.Join(parent, name)
		if _, ofApplication := c.ApplicationPath(c.Chroot + at); name == "" || !ofApplication {
			return true
		}
		if _, ok := c.Znodes[at]; ok {
			v.findExtraZnodes(c, at)
		} else {
			v.report.Differ(kindZnode, at, "missing from the source")
		}
		return true
	})
}
