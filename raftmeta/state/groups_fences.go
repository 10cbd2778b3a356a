package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Fence is a row with which earlier versions blocked one connection from fetching a partition. No node
// creates or enforces one. Old logs and snapshots may have them, and the coordinator lifts those.
type Fence struct {
	Broker    id.BrokerID
	Epoch     id.BrokerEpoch
	Conn      uint64
	Topic     string
	Partition int32
	Group     string
	Member    string // consumer id whose connection it was
}

func fenceKey(b id.BrokerID, conn uint64, topic string, partition int32) string {
	return keyU32(uint32(b)) + keyU64(conn) + keyU32(uint32(partition)) + topic
}

// Fence returns the fence on a connection and partition, or nil.
func (v *View) Fence(b id.BrokerID, e id.BrokerEpoch, conn uint64, topic string, partition int32) *Fence {
	if v.fences.size() == 0 {
		return nil
	}
	if f, ok := v.fences.get(fenceKey(b, conn, topic, partition)); ok && f.Epoch == e {
		return f
	}
	return nil
}

// AnyFence reports whether there is a fence at all.
func (v *View) AnyFence() bool { return v.fences.size() > 0 }

// Fences calls fn for each fence until it returns false.
func (v *View) Fences(fn func(*Fence) bool) { walk(v.fences.rows, "", fn) }

// fenceFetches lifts fences. It adds them only when an old log is replayed.
func (s *groupsOwner) fenceFetches(c *statepb.FenceFetches) *statepb.Result {
	for _, f := range c.Fetches {
		key := fenceKey(id.BrokerID(f.Broker), f.Conn, f.Topic, f.Partition)
		if c.Lift {
			s.fences.del(key)
			continue
		}
		s.fences.put(key, &Fence{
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

func (s *groupsOwner) liftFences(drop func(*Fence) bool) {
	keys, rows := s.fences.collect("")
	for i, f := range rows {
		if drop(f) {
			s.fences.del(keys[i])
		}
	}
}
