package state

import "github.com/barnabas-mq/barnabas/internal/base/id"

// SharePartition is a share group's progress in a partition, as last written by the partition
// leader. Acquisitions exist only in the leader's memory, so the next leader redelivers them.
type SharePartition struct {
	Topic       id.TopicID
	Partition   int32
	Began       uint64         // state epoch; rises with each offset reset, which fences writes based on the old row
	LeaderEpoch id.LeaderEpoch // of the last writer; -1 after a reset
	Start       id.Offset      // share-partition start offset
	Records     []byte         // delivery states from Start, encoded by partition/share/inflight
	Done        int64          // completed records in Records
	// Of is the topic's partition count when the group first read it. Partitions added later are
	// read from the beginning.
	Of int32
}

func shareTopicKey(group string, t id.TopicID) string { return keyName(group) + string(t[:]) }

func sharePartitionKey(group string, t id.TopicID, partition int32) string {
	return shareTopicKey(group, t) + keyU32(uint32(partition))
}

// SharePartition returns a share group's progress in a partition.
func (v *View) SharePartition(group string, t id.TopicID, partition int32) (*SharePartition, bool) {
	return v.shares.get(sharePartitionKey(group, t, partition))
}

// SharePartitions calls fn for each of a group's share partitions, in key order, until it returns
// false.
func (v *View) SharePartitions(group string, fn func(*SharePartition) bool) {
	walk(v.shares.rows, keyName(group), fn)
}

// ShareTopicHad returns SharePartition.Of for a topic, or false if the group has not read it.
func (v *View) ShareTopicHad(group string, t id.TopicID) (partitions int32, ok bool) {
	return topicHad(v.shares.rows, group, t)
}

func topicHad(rows *tree[*SharePartition], group string, t id.TopicID) (partitions int32, ok bool) {
	walk(rows, shareTopicKey(group, t), func(p *SharePartition) bool { partitions, ok = p.Of, true; return false })
	return partitions, ok
}
