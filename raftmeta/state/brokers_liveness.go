package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// fenceBroker ends a broker epoch. It atomically drops the broker's command sequence, moves its
// leaderships and shrinks the ISRs.
func (s *brokersOwner) fenceBroker(c *statepb.FenceBroker) *statepb.Result {
	old, ok := s.brokers.get(keyU32(uint32(c.Broker)))
	if !ok {
		return s.refuse(statepb.Code_UNKNOWN_BROKER, "broker %d is not registered", c.Broker)
	}
	if uint64(old.Epoch) != c.Epoch || old.Liveness != Live {
		return s.refuse(statepb.Code_STALE, "broker %d is at epoch %d (live: %v)",
			c.Broker, old.Epoch, old.Liveness == Live)
	}
	b := *old
	b.Liveness = Fenced
	if c.Left {
		b.Liveness = Left
	}
	s.brokers.put(keyU32(uint32(b.ID)), &b)
	s.envelope.endSequence(b.Epoch)
	zx := s.zxid()
	cause := brokerSilent
	// Proven means that the process is known to have exited, and Left that it has shut down in order. Either
	// spares the next partition leaders the wait for its leases.
	if c.Proven || c.Left {
		cause = brokerStopped
	}
	s.topicsOwner.failOverBroker(b.ID, zx, cause)
	s.changed(Change{Kind: BrokerFenced, ZXID: zx, Broker: b.ID})
	s.oldLevelHideAtShutdown(c)
	return &statepb.Result{Zxid: int64(zx)}
}

// unregisterBroker keeps the row: partitions may have their last in-sync replica there, and its
// directory may still come back.
func (s *brokersOwner) unregisterBroker(c *statepb.UnregisterBroker) *statepb.Result {
	old, ok := s.brokers.get(keyU32(uint32(c.Broker)))
	if !ok || old.Liveness == Live || old.Liveness == Unregistered {
		return s.refuse(statepb.Code_INVALID, "broker %d is live, or not registered", c.Broker)
	}
	if r := s.setBrokerVisible(&statepb.SetBrokerVisible{Broker: c.Broker, Epoch: uint64(old.Epoch)}); r.Code != statepb.Code_OK {
		return r
	}
	old, _ = s.brokers.get(keyU32(uint32(c.Broker)))
	b := *old
	b.Liveness = Unregistered
	s.brokers.put(keyU32(uint32(b.ID)), &b)
	s.changed(Change{Kind: BrokerUnregistered, Broker: b.ID})
	return &statepb.Result{}
}

// setBrokerVisible removes or adds a broker's znode. The last one is never removed, since
// ZooKeeper-based clients misbehave on an empty list.
func (s *brokersOwner) setBrokerVisible(c *statepb.SetBrokerVisible) *statepb.Result {
	old, ok := s.brokers.get(keyU32(uint32(c.Broker)))
	if !ok || uint64(old.Epoch) != c.Epoch {
		return s.refuse(statepb.Code_STALE, "broker %d has another epoch", c.Broker)
	}
	if old.Visible == c.Visible {
		return &statepb.Result{}
	}
	ids, _ := s.read.znodes.get(znodeKey("/brokers/ids"))
	if !c.Visible && ids.Stat.Children <= 1 {
		return s.refuse(statepb.Code_INVALID, "broker %d is the last in /brokers/ids", c.Broker)
	}
	zx := s.zxid()
	if !c.Visible {
		s.hideBroker(old, zx)
		return &statepb.Result{Zxid: int64(zx)}
	}
	b := *old
	b.Visible, b.Stat = true, s.newStat(zx, brokerEphemeral|int64(b.ID))
	s.brokers.put(keyU32(uint32(b.ID)), &b)
	s.znodesOwner.bumpParent("/brokers/ids", 1, zx)
	s.changed(Change{Kind: BrokerShown, ZXID: zx, Broker: b.ID})
	return &statepb.Result{Zxid: int64(zx)}
}

func (s *brokersOwner) hideBroker(old *Broker, zx id.ZXID) {
	b := *old
	b.Visible = false
	s.brokers.put(keyU32(uint32(b.ID)), &b)
	s.znodesOwner.bumpParent("/brokers/ids", -1, zx)
	s.changed(Change{Kind: BrokerHidden, ZXID: zx, Broker: b.ID})
}

// resumeBrokers fences every broker after metadata loss, without electing leaders.
func (s *brokersOwner) resumeBrokers(before *View) {
	for _, b := range before.LiveBrokers() {
		fenced := *b
		fenced.Liveness = Fenced
		s.brokers.put(keyU32(uint32(b.ID)), &fenced)
	}
}
