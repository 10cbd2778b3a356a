package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/feature"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func endpoint(p *statepb.Endpoint) Endpoint {
	return Endpoint{Listener: p.GetListener(), Host: p.GetHost(), Port: p.GetPort()}
}

// registerBroker starts a new broker epoch. A retry with the same nonce returns the same epoch.
func (s *brokersOwner) registerBroker(c *statepb.RegisterBroker) *statepb.Result {
	_, all := s.brokers.collect("")
	old, bid, code, why := resolveBrokerID(s.meta.Level, all, c)
	if code != statepb.Code_OK {
		return s.refuse(code, "%s", why)
	}
	if why := refusesRole(s.meta.Level, old, c); why != "" {
		return s.refuse(statepb.Code_INVALID, "%s", why)
	}
	if old != nil && old.Nonce == c.Nonce && old.Liveness == Live {
		return &statepb.Result{Value: int64(bid), Epoch: uint64(old.Epoch)}
	}
	otherProcess := old != nil && string(old.Directory) == c.DirectoryId && old.Nonce != c.Nonce
	overtaken := otherProcess && c.EndsBelow != 0 && uint64(old.Epoch) >= c.EndsBelow
	if overtaken && s.meta.Level >= SuccessionLevel {
		return s.refuse(statepb.Code_STALE, "broker %d has registered since, at epoch %d", bid, old.Epoch) // the newer process may be alive
	}
	if why := addressConflict(all, c); why != "" && s.meta.Level >= AddressesLevel {
		return s.refuse(statepb.Code_ADDRESS_TAKEN, "%s", why)
	}
	b := &Broker{
		ID: bid, Directory: id.DirectoryID(c.DirectoryId), Nonce: c.Nonce, Epoch: s.newBrokerEpoch(all), Liveness: Live,
		MinLevel: c.MinLevel, MaxLevel: c.MaxLevel, ZooKeeper: endpoint(c.Zookeeper), Cluster: endpoint(c.Cluster),
		Admin: endpoint(c.Admin), Rack: c.Rack, Build: c.Build, ControllerOnly: c.ControllerOnly,
	}
	if s.meta.Level >= EligibleLevel {
		b.MinISR = c.MinIsr
	}
	for _, p := range c.Endpoints {
		e := endpoint(p)
		if s.meta.Level >= feature.ListenerDetails {
			e.Protocol = p.GetProtocol()
		}
		b.Endpoints = append(b.Endpoints, e)
	}
	zx := s.zxid()
	if old != nil {
		s.envelope.endSequence(old.Epoch)
		if old.Liveness == Live {
			const proven = true // a new process has the directory, so the old one has stopped
			returned := c.KeepsLog && old.Directory == b.Directory
			s.topicsOwner.failOverBroker(bid, zx, proven, returned)
		}
		replaced := old.Directory != b.Directory
		if replaced || !c.KeepsLog {
			s.topicsOwner.forgetReplica(bid, zx, replaced)
		}
		if replaced {
			s.forgetDirs(bid)
		} else {
			b.Dirs = old.Dirs
		}
	}
	s.envelope.beginSequence(b.Epoch, bid)
	s.changed(Change{Kind: BrokerRegistered, ZXID: zx, Broker: bid})
	s.showRegistered(old, b, zx)
	s.topicsOwner.electReturned(bid, zx, c.Alone)
	return &statepb.Result{Zxid: int64(zx), Value: int64(bid), Epoch: uint64(b.Epoch)}
}

// newBrokerEpoch returns this entry's index, or more if needed for uniqueness: one entry can hold
// several registrations, so epochs can run ahead of the log.
func (s *brokersOwner) newBrokerEpoch(all []*Broker) id.BrokerEpoch {
	epoch := id.BrokerEpoch(s.index)
	if s.meta.Level < RisingEpochsLevel {
		for s.envelope.hasSequence(epoch) {
			epoch++
		}
		return epoch
	}
	for _, b := range all {
		epoch = max(epoch, b.Epoch+1)
	}
	return epoch
}

// showRegistered stores b and lists it in /brokers/ids. An unchanged broker whose znode still
// exists keeps it, since ZooKeeper-based consumers rebalance on every change there.
func (s *brokersOwner) showRegistered(old, b *Broker, zx id.ZXID) {
	if b.ControllerOnly {
		s.brokers.put(keyU32(uint32(b.ID)), b)
		return
	}
	b.Visible = true
	if old != nil && old.Visible && slices.Equal(old.Endpoints, b.Endpoints) && (old.Rack == b.Rack || s.meta.Level < feature.ListenerDetails) {
		b.Stat = old.Stat
		s.brokers.put(keyU32(uint32(b.ID)), b)
		return
	}
	if old != nil && old.Visible {
		s.hideBroker(old, zx)
	}
	b.Stat = s.newStat(zx, brokerEphemeral|int64(b.ID))
	s.brokers.put(keyU32(uint32(b.ID)), b)
	s.znodesOwner.bumpParent("/brokers/ids", 1, zx)
	s.changed(Change{Kind: BrokerShown, ZXID: zx, Broker: b.ID})
}

// resolveBrokerID returns the ID for a registration and the row that last had it. An ID moves to
// another data directory only if the old one was declared lost, since that orphans its data.
func resolveBrokerID(level uint32, all []*Broker, c *statepb.RegisterBroker) (old *Broker, bid id.BrokerID, refusal statepb.Code, why string) {
	if c.MinLevel > level || c.MaxLevel < level {
		return nil, 0, statepb.Code_LEVEL, fmt.Sprintf("the cluster is at feature level %d, this build serves %d to %d", level, c.MinLevel, c.MaxLevel)
	}
	taken := map[id.BrokerID]*Broker{}
	for _, b := range all {
		taken[b.ID] = b
		if string(b.Directory) == c.DirectoryId {
			if c.WantedId >= 0 && id.BrokerID(c.WantedId) != b.ID {
				return nil, 0, statepb.Code_INVALID, fmt.Sprintf("this data directory belongs to broker %d, node.id asks for %d", b.ID, c.WantedId)
			}
			return b, b.ID, statepb.Code_OK, ""
		}
	}
	if c.WantedId < 0 {
		for bid = 1; taken[bid] != nil; bid++ {
		}
		return nil, bid, statepb.Code_OK, ""
	}
	bid = id.BrokerID(c.WantedId)
	switch b := taken[bid]; {
	case b != nil && b.Liveness == Live:
		return nil, 0, statepb.Code_INVALID, fmt.Sprintf("broker %d is live with another data directory (%s): give this node another node.id (or broker.id), or none", bid, b.Directory)
	case b != nil && !c.Replace && b.Liveness != Unregistered:
		return nil, 0, statepb.Code_INVALID, fmt.Sprintf("broker %d is away, and has another data directory (%s): give this node another node.id (or broker.id), or none; "+
			"only if that directory is lost for good, start this node with --replace, to take its place", bid, b.Directory)
	}
	return taken[bid], bid, statepb.Code_OK, ""
}

// EndsBelow returns RegisterBroker.ends_below for a directory's next registration, which may then
// replace only lower broker epochs.
func (v *View) EndsBelow(dir id.DirectoryID) uint64 {
	if b, ok := v.BrokerByDirectory(dir); ok {
		return uint64(b.Epoch) + 1
	}
	return 1
}

// addressConflict describes a live broker that advertises the same address as c, or returns "".
// Clients could reach only one of the two.
func addressConflict(all []*Broker, c *statepb.RegisterBroker) string {
	for _, b := range all {
		if b.Liveness != Live || string(b.Directory) == c.DirectoryId || b.Cluster == endpoint(c.Cluster) {
			continue // not live, the same node, or its predecessor at that address
		}
		for _, theirs := range b.Endpoints {
			for _, e := range c.Endpoints {
				if strings.EqualFold(e.Host, theirs.Host) && e.Port == theirs.Port {
					return fmt.Sprintf("this node tells clients to reach it at %s:%d, as broker %d does: correct its advertised.listeners", e.Host, e.Port, b.ID)
				}
			}
		}
	}
	return ""
}

// adoptBroker implements Importer.AddBroker.
func (s *brokersOwner) adoptBroker(b Broker) {
	b.Liveness, b.Visible, b.Epoch, b.MinLevel, b.MaxLevel = Fenced, false, id.BrokerEpoch(s.index), MinLevel, MaxLevel
	s.brokers.put(keyU32(uint32(b.ID)), &b)
}
