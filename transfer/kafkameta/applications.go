package kafkameta

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// Application is a top-level znode that belongs to neither ZooKeeper nor a Kafka cluster, with its descendants.
type Application struct {
	Path   string // absolute
	Znodes int
	// Ephemerals counts the ephemeral znodes by the ID of their session.
	Ephemerals map[int64]int
	// Hidden has the roots of the subtrees that ACLs kept from being read.
	Hidden []string
}

// ApplicationRoot returns the top-level znode of the application that has a znode, or "" if it is Kafka's or
// ZooKeeper's. The top level is that of the chroot or, outside it, the first that does not lead to the chroot.
func ApplicationRoot(chroot, absolute string) string {
	if !strings.HasPrefix(absolute, "/") || absolute == "/" || within(chroot, absolute) || within(absolute, "/zookeeper") {
		return ""
	}
	parent := chroot
	for !below(absolute, parent) {
		parent = parent[:strings.LastIndex(parent, "/")]
	}
	top := "/" + topLevel(absolute[len(parent):])
	isKafkas := ztree.Kafkas(top) || top == rollbackPath
	if parent == chroot && isKafkas {
		return ""
	}
	return parent + top
}

// Applications lists the other applications in the tree from which c was parsed, by path.
func (c *Cluster) Applications(tree *zkclient.Tree) []Application {
	byRoot := map[string]*Application{}
	owner := func(absolute string) *Application {
		root := ApplicationRoot(c.Chroot, absolute)
		leadsToOtherCluster := slices.ContainsFunc(c.Others, func(other string) bool { return within(other, absolute) })
		if root == "" || leadsToOtherCluster || c.ofOtherCluster(absolute) {
			return nil
		}
		if byRoot[root] == nil {
			byRoot[root] = &Application{Path: root, Ephemerals: map[int64]int{}}
		}
		return byRoot[root]
	}
	for absolute, n := range tree.Nodes {
		if a := owner(absolute); a != nil {
			a.Znodes++
			if n.Ephemeral {
				a.Ephemerals[n.Session]++
			}
		}
	}
	for _, absolute := range tree.Unreadable {
		if a := owner(absolute); a != nil {
			a.Hidden = append(a.Hidden, absolute)
		}
	}
	var all []Application
	for _, root := range sortedKeys(byRoot) {
		all = append(all, *byRoot[root])
	}
	return all
}
