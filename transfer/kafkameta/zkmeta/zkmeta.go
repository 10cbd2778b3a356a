// Package zkmeta exposes the migration's parser of Kafka's znodes to mirrors of old clusters. It
// cannot be part of package migrate, whose verification depends on the mirrors' client.
package zkmeta

import (
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// Cluster is the metadata that a Kafka cluster keeps in ZooKeeper.
type Cluster = kafkameta.Cluster

// OffsetsTopic is the name of Kafka's topic of committed offsets.
const OffsetsTopic = kafkameta.OffsetsTopic

// Parse reads the Kafka cluster under a chroot. It fails only if there is none.
func Parse(tree *zkclient.Tree, chroot string) (*Cluster, error) {
	return kafkameta.Parse(tree, chroot)
}

// Internal reports whether topic is Kafka's offsets topic or transaction state topic.
func Internal(topic string) bool { return kafkameta.Internal(topic) }

// ZooKeeperSide has the topics for which a group uses ZooKeeper.
type ZooKeeperSide = kafkameta.ZooKeeperSide

// SubscribedTopics returns the topics in the subscription of a member of a consumer group.
func SubscribedTopics(subscription []byte) []string { return kafkameta.SubscribedTopics(subscription) }
