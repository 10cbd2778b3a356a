package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// mirrorsTables are written only by mirrorsOwner.
type mirrorsTables struct {
	mirrors table[*Mirror] // by name; a mirror cannot be deleted while a topic names it
}

// mirrorsOwner owns mirrors and their checkpoints. It also decides the mirroring fields of Topic and
// Partition, which topicsOwner stores.
type mirrorsOwner struct {
	*applying
	*mirrorsTables

	clusterOwner interface {
		raiseControllerEpoch(epoch int32)
	}
	topicsOwner interface {
		createTopic(c *statepb.CreateTopic) *statepb.Result
		partitionByID(topic []byte, n int32) (*Topic, *Partition, *statepb.Result)
		putPartition(t *Topic, n int32, p *Partition, zx id.ZXID)
		replaceTopic(t *Topic, change func(*Partition))
	}
	configsOwner interface {
		writeConfig(typ, name string, entries []*statepb.ConfigEntry, replace bool) *Config
	}
	offsetsOwner interface {
		commitOffsets(c *statepb.CommitOffsets) *statepb.Result
		lowerZooKeeperSide(group, topic string, partition int32, end id.Offset, by string, zx id.ZXID)
		putOffset(g, topic string, o *Offset, zx id.ZXID)
		setShareOffsets(c *statepb.SetShareOffsets) *statepb.Result
	}
	transactionsOwner interface {
		abortTransactionsOn(topic id.TopicID)
		raiseNextProducer(next int64)
	}
	backupOwner interface {
		rewindTier(t *Topic, n int32, end id.Offset)
	}
}

// PromotedSettingsLevel lets PromoteTopics change the settings of its topics.
const PromotedSettingsLevel = release011Level

// CutoverLevel lets a mirror forward writes and watch the originals of promoted topics, and records lifted limits.
const CutoverLevel = release012Level
