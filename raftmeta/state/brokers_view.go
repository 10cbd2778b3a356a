package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Broker returns the row of a broker id, live or not.
func (v *View) Broker(b id.BrokerID) (*Broker, bool) { return v.brokers.get(keyU32(uint32(b))) }

// Brokers calls fn for each broker in ascending id until it returns false.
func (v *View) Brokers(fn func(*Broker) bool) { walk(v.brokers.rows, "", fn) }

// BrokerByDirectory finds the broker that has a data directory.
func (v *View) BrokerByDirectory(d id.DirectoryID) (*Broker, bool) {
	var found *Broker
	v.Brokers(func(b *Broker) bool {
		if b.Directory == d {
			found = b
		}
		return found == nil
	})
	return found, found != nil
}

// RefusesBroker says why a registration would be refused in this state; "" if it would not.
func (v *View) RefusesBroker(c *statepb.RegisterBroker) string {
	if why := v.RefusesRole(c); why != "" {
		return why
	}
	var all []*Broker
	v.Brokers(func(b *Broker) bool { all = append(all, b); return true })
	if _, _, code, why := resolveBrokerID(v.meta.Level, all, c); code != statepb.Code_OK {
		return why
	}
	return addressConflict(all, c)
}

// LiveBrokers returns the live brokers in ascending id.
func (v *View) LiveBrokers() []*Broker {
	var live []*Broker
	v.Brokers(func(b *Broker) bool {
		if b.Liveness == Live {
			live = append(live, b)
		}
		return true
	})
	return live
}

// RegisteredBrokers returns all brokers, live or not, that have not been unregistered.
func (v *View) RegisteredBrokers() []*Broker {
	var all []*Broker
	v.Brokers(func(b *Broker) bool {
		if b.Liveness != Unregistered {
			all = append(all, b)
		}
		return true
	})
	return all
}

func (t *tables) liveBroker(b id.BrokerID) bool {
	r, ok := t.brokers.get(keyU32(uint32(b)))
	return ok && r.Liveness == Live
}
