// Package zkmeta keeps the released names of the parser of Kafka's znodes, which is in internal/zkmeta.
package zkmeta

import (
	"github.com/barnabas-mq/barnabas/internal/zkmeta"
	"github.com/barnabas-mq/barnabas/zkcompat/zkclient"
)

// Cluster is the metadata that a Kafka cluster keeps in ZooKeeper.
type Cluster = zkmeta.Cluster

// OffsetsTopic is the name of Kafka's topic of committed offsets.
const OffsetsTopic = zkmeta.OffsetsTopic

// Parse reads the Kafka cluster under a chroot. It fails only if there is none.
func Parse(tree *zkclient.Tree, chroot string) (*Cluster, error) {
	return zkmeta.Parse(tree, chroot)
}

// Internal reports whether topic is Kafka's offsets topic or transaction state topic.
func Internal(topic string) bool { return zkmeta.Internal(topic) }

// ZooKeeperSide has the topics for which a group uses ZooKeeper.
type ZooKeeperSide = zkmeta.ZooKeeperSide

// SubscribedTopics returns the topics in the subscription of a member of a consumer group.
func SubscribedTopics(subscription []byte) []string { return zkmeta.SubscribedTopics(subscription) }
