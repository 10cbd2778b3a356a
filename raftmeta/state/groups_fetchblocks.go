package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// FetchBlock is a row with which earlier versions blocked one connection from fetching a partition. No node
// creates or enforces one. Old logs and snapshots may have them, and the coordinator lifts those.
type FetchBlock struct {
	Broker    id.BrokerID
	Epoch     id.BrokerEpoch
	Conn      uint64
	Topic     string
	Partition int32
	Group     string
	Member    string // consumer id whose connection it was
}

func fetchBlockKey(b id.BrokerID, conn uint64, topic string, partition int32) string {
	return keyU32(uint32(b)) + keyU64(conn) + keyU32(uint32(partition)) + topic
}

// FetchBlock returns the fetch block on a connection and partition, or nil.
func (v *View) FetchBlock(b id.BrokerID, e id.BrokerEpoch, conn uint64, topic string, partition int32) *FetchBlock {
	if v.fetchBlocks.size() == 0 {
		return nil
	}
	if f, ok := v.fetchBlocks.get(fetchBlockKey(b, conn, topic, partition)); ok && f.Epoch == e {
		return f
	}
	return nil
}

// AnyFetchBlock reports whether there is a fetch block at all.
func (v *View) AnyFetchBlock() bool { return v.fetchBlocks.size() > 0 }

// FetchBlocks calls fn for each fetch block until it returns false.
func (v *View) FetchBlocks(fn func(*FetchBlock) bool) { walk(v.fetchBlocks.rows, "", fn) }

// changeFetchBlocks lifts fetch blocks. It adds them only when an old log is replayed. The command keeps the name
// under which those logs have it.
func (s *groupsOwner) changeFetchBlocks(c *statepb.FenceFetches) *statepb.Result {
	for _, f := range c.Fetches {
		key := fetchBlockKey(id.BrokerID(f.Broker), f.Conn, f.Topic, f.Partition)
		if c.Lift {
			s.fetchBlocks.del(key)
			continue
		}
		s.fetchBlocks.put(key, &FetchBlock{
			Broker:    id.BrokerID(f.Broker),
			Epoch:     id.BrokerEpoch(f.Epoch),
			Conn:      f.Conn,
			Topic:     f.Topic,
			Partition: f.Partition,
			Group:     c.Group,
			Member:    c.Member,
		})
	}
	s.changed(Change{Kind: GroupChanged, Group: c.Group})
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}

func (s *groupsOwner) liftFetchBlocks(drop func(*FetchBlock) bool) {
	keys, rows := s.fetchBlocks.collect("")
	for i, f := range rows {
		if drop(f) {
			s.fetchBlocks.del(keys[i])
		}
	}
}
