package kafkameta

import (
	"slices"

	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// ofOtherCluster reports whether an absolute path belongs to another Kafka cluster in the ensemble.
// Such a znode is never adopted, written or deleted.
func (c *Cluster) ofOtherCluster(path string) bool {
	return path != "/" && slices.ContainsFunc(c.Others, func(root string) bool {
		switch {
		case !within(path, root):
			return false
		case within(c.Chroot, root) && within(path, c.Chroot):
			return false // this cluster's chroot is nested in the other's
		case root != "":
			return true
		}
		return ztree.Kafkas(path) || path == rollbackPath // the root has other applications too
	})
}

// shadowed reports whether a znode outside the chroot has the top-level name of one inside.
func (c *Cluster) shadowed(path string) bool {
	return path != "/" && !within(path, c.Chroot) && c.InChroot[topLevel(path)]
}

// ofTopics reports whether a path inside the chroot defines one of the topics.
func ofTopics(path string, topics []string) bool {
	return slices.ContainsFunc(topics, func(name string) bool {
		return within(path, topicsPath+"/"+name) || path == configPath("topics", name) || path == "/admin/delete_topics/"+name
	})
}
