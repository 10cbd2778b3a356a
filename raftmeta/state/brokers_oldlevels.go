package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file has what brokers do at older feature levels: see "Feature levels" in doc.go.

// oldLevelAcceptsSharedAddresses reports whether two live brokers may advertise the same address.
func (s *brokersOwner) oldLevelAcceptsSharedAddresses() bool { return s.meta.Level < AddressesLevel }

// oldLevelAcceptsOvertaken reports whether a delayed registration may end the epoch of a later process.
func (s *brokersOwner) oldLevelAcceptsOvertaken() bool { return s.meta.Level < SuccessionLevel }

// oldLevelUnusedEpoch returns the first epoch from this entry's index on that no live broker has. It can
// repeat an epoch that has ended.
func (s *brokersOwner) oldLevelUnusedEpoch() (epoch id.BrokerEpoch, ok bool) {
	if s.meta.Level >= RisingEpochsLevel {
		return 0, false
	}
	epoch = id.BrokerEpoch(s.index)
	for s.envelope.hasSequence(epoch) {
		epoch++
	}
	return epoch, true
}

// oldLevelOmitDetails clears the fields of a new row that older builds do not store.
func (s *brokersOwner) oldLevelOmitDetails(b *Broker) {
	if s.meta.Level < EligibleLevel {
		b.MinISR = 0
	}
	if s.meta.Level < ListenerDetailsLevel {
		for i := range b.Endpoints {
			b.Endpoints[i].Protocol = ""
		}
	}
}

// oldLevelIgnoresRackChanges reports whether a broker keeps its znode when it returns in another rack.
func (s *brokersOwner) oldLevelIgnoresRackChanges() bool {
	return s.meta.Level < ListenerDetailsLevel
}

// oldLevelHideAtShutdown removes the znode of a broker that has shut down in the entry that fences it.
// At later levels the znode outlasts a quick restart.
func (s *brokersOwner) oldLevelHideAtShutdown(c *statepb.FenceBroker) {
	if c.Left && s.meta.Level < LastingBrokerZnodesLevel {
		s.setBrokerVisible(&statepb.SetBrokerVisible{Broker: c.Broker, Epoch: c.Epoch})
	}
}
