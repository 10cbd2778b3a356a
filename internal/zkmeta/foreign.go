package zkmeta

import (
	"slices"

	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// OfOtherCluster reports whether an absolute path belongs to another Kafka cluster in the ensemble.
// Such a znode is never adopted, written or deleted.
func (c *Cluster) OfOtherCluster(path string) bool {
	return path != "/" && slices.ContainsFunc(c.Others, func(root string) bool {
		switch {
		case !Within(path, root):
			return false
		case Within(c.Chroot, root) && Within(path, c.Chroot):
			return false // this cluster's chroot is nested in the other's
		case root != "":
			return true
		}
		return ztree.Kafkas(path) || path == RollbackPath // the root has other applications too
	})
}

// Shadowed reports whether a znode outside the chroot has the top-level name of one inside.
func (c *Cluster) Shadowed(path string) bool {
	return path != "/" && !Within(path, c.Chroot) && c.InChroot[TopLevel(path)]
}

// OfTopics reports whether a path inside the chroot defines one of the topics.
func OfTopics(path string, topics []string) bool {
	return slices.ContainsFunc(topics, func(name string) bool {
		return Within(path, TopicsPath+"/"+name) || path == ConfigPath("topics", name) || path == "/admin/delete_topics/"+name
	})
}
