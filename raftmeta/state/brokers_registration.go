package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func endpoint(p *statepb.Endpoint) Endpoint {
	return Endpoint{Listener: p.GetListener(), Host: p.GetHost(), Port: p.GetPort()}
}

// registerBroker starts a new broker epoch. The data directory identifies the broker, and the nonce its
// process, so a retry with the same nonce returns the same epoch.
func (s *brokersOwner) registerBroker(c *statepb.RegisterBroker) *statepb.Result {
	_, all := s.brokers.collect("")
	old, bid, code, why := resolveBrokerID(s.meta.Level, all, c)
	if code != statepb.Code_OK {
		return s.refuse(code, "%s", why)
	}
	if why := refusesRole(s.meta.Level, old, c); why != "" {
		return s.refuse(statepb.Code_INVALID, "%s", why)
	}
	if retry := old != nil && old.Nonce == c.Nonce && old.Liveness == Live; retry {
		return &statepb.Result{Value: int64(bid), Epoch: uint64(old.Epoch)}
	}
	if isOvertaken(old, c) && !s.oldLevelAcceptsOvertaken() {
		return s.refuse(statepb.Code_STALE, "broker %d has registered since, at epoch %d", bid, old.Epoch)
	}
	if why := addressConflict(all, c); why != "" && !s.oldLevelAcceptsSharedAddresses() {
		return s.refuse(statepb.Code_ADDRESS_TAKEN, "%s", why)
	}

	b := newBroker(bid, s.newBrokerEpoch(all), c)
	s.oldLevelOmitDetails(b)
	zx := s.zxid()
	if old != nil {
		s.replaceRegistration(old, b, c, zx)
	}
	s.envelope.beginSequence(b.Epoch, bid)
	s.changed(Change{Kind: BrokerRegistered, ZXID: zx, Broker: bid})
	s.showRegistered(old, b, zx)
	s.topicsOwner.electReturned(bid, zx, c.Alone)
	if c.Secured {
		s.clusterOwner.markSecured()
	}
	return &statepb.Result{Zxid: int64(zx), Value: int64(bid), Epoch: uint64(b.Epoch)}
}

// isOvertaken reports whether another process has registered with the same directory since c was sent
// (see View.EndsBelow). That process may be alive, so a delayed c must not end its epoch.
func isOvertaken(old *Broker, c *statepb.RegisterBroker) bool {
	otherProcess := old != nil && string(old.Directory) == c.DirectoryId && old.Nonce != c.Nonce
	return otherProcess && c.EndsBelow != 0 && uint64(old.Epoch) >= c.EndsBelow
}

func newBroker(bid id.BrokerID, epoch id.BrokerEpoch, c *statepb.RegisterBroker) *Broker {
	b := &Broker{
		ID:             bid,
		Directory:      id.DirectoryID(c.DirectoryId),
		Nonce:          c.Nonce,
		Epoch:          epoch,
		Liveness:       Live,
		MinLevel:       c.MinLevel,
		MaxLevel:       c.MaxLevel,
		ZooKeeper:      endpoint(c.Zookeeper),
		Cluster:        endpoint(c.Cluster),
		Admin:          endpoint(c.Admin),
		Rack:           c.Rack,
		Build:          c.Build,
		ControllerOnly: c.ControllerOnly,
		MinISR:         c.MinIsr,
	}
	for _, p := range c.Endpoints {
		e := endpoint(p)
		e.Protocol = p.GetProtocol()
		b.Endpoints = append(b.Endpoints, e)
	}
	return b
}

// newBrokerEpoch returns this entry's index, or more if needed to exceed every earlier epoch: one entry
// can hold several registrations, so epochs can run ahead of the log.
func (s *brokersOwner) newBrokerEpoch(all []*Broker) id.BrokerEpoch {
	if epoch, ok := s.oldLevelUnusedEpoch(); ok {
		return epoch
	}
	epoch := id.BrokerEpoch(s.index)
	for _, b := range all {
		epoch = max(epoch, b.Epoch+1)
	}
	return epoch
}

// replaceRegistration ends the epoch of old in favor of b, which has the same ID. Unless the broker still has
// every record that it acknowledged, forgetReplica removes it from the ISRs and eligible sets. As a last ISR
// member without an eligible replica it stays in the ISR, unless it has a new data directory.
func (s *brokersOwner) replaceRegistration(old, b *Broker, c *statepb.RegisterBroker, zx id.ZXID) {
	newDirectory := old.Directory != b.Directory
	logsIntact := c.KeepsLog && !newDirectory
	s.envelope.endSequence(old.Epoch)
	if old.Liveness == Live { // it restarted before the controller fenced it
		cause := brokerStopped // a new process has the directory, so the old one has stopped
		if logsIntact {
			cause = brokerRestartedIntact
		}
		s.topicsOwner.failOverBroker(b.ID, zx, cause)
	}
	if !logsIntact {
		s.topicsOwner.forgetReplica(b.ID, zx, newDirectory)
	}
	if newDirectory {
		s.forgetDirs(b.ID)
	} else {
		b.Dirs = old.Dirs
	}
}

// showRegistered stores b and lists it in /brokers/ids. An unchanged broker whose znode still
// exists keeps it, since ZooKeeper-based consumers rebalance on every change there.
func (s *brokersOwner) showRegistered(old, b *Broker, zx id.ZXID) {
	if b.ControllerOnly {
		s.brokers.put(keyU32(uint32(b.ID)), b)
		return
	}
	b.Visible = true
	hasZnode := old != nil && old.Visible
	if hasZnode && s.advertisesSame(old, b) {
		b.Stat = old.Stat
		s.brokers.put(keyU32(uint32(b.ID)), b)
		return
	}
	if hasZnode {
		s.hideBroker(old, zx)
	}
	b.Stat = s.newStat(zx, brokerEphemeral|int64(b.ID))
	s.brokers.put(keyU32(uint32(b.ID)), b)
	s.znodesOwner.bumpParent("/brokers/ids", 1, zx)
	s.changed(Change{Kind: BrokerShown, ZXID: zx, Broker: b.ID})
}

func (s *brokersOwner) advertisesSame(old, b *Broker) bool {
	sameRack := old.Rack == b.Rack || s.oldLevelIgnoresRackChanges()
	return sameRack && slices.Equal(old.Endpoints, b.Endpoints)
}

// resolveBrokerID returns the ID for a registration and the row that last had it. An ID moves to
// another data directory only if the old one was declared lost, since that orphans its data.
func resolveBrokerID(
	level uint32, all []*Broker, c *statepb.RegisterBroker,
) (old *Broker, bid id.BrokerID, refusal statepb.Code, why string) {
	if c.MinLevel > level || c.MaxLevel < level {
		return nil, 0, statepb.Code_LEVEL, fmt.Sprintf("the cluster is at feature level %d, this build serves %d to %d",
			level, c.MinLevel, c.MaxLevel)
	}
	taken := map[id.BrokerID]*Broker{}
	for _, b := range all {
		taken[b.ID] = b
		if string(b.Directory) == c.DirectoryId {
			if c.WantedId >= 0 && id.BrokerID(c.WantedId) != b.ID {
				return nil, 0, statepb.Code_INVALID, fmt.Sprintf(
					"this data directory belongs to broker %d, node.id asks for %d",
					b.ID, c.WantedId)
			}
			return b, b.ID, statepb.Code_OK, ""
		}
	}
	if c.WantedId < 0 { // node.id is not set
		bid = 1
		for taken[bid] != nil {
			bid++
		}
		return nil, bid, statepb.Code_OK, ""
	}
	bid = id.BrokerID(c.WantedId)
	switch b := taken[bid]; {
	case b != nil && b.Liveness == Live:
		return nil, 0, statepb.Code_INVALID, fmt.Sprintf(
			"broker %d is live with another data directory (%s): give this node another node.id (or broker.id), or none",
			bid, b.Directory)
	case b != nil && !c.Replace && b.Liveness != Unregistered:
		return nil, 0, statepb.Code_INVALID, fmt.Sprintf(
			"broker %d is away, and has another data directory (%s): "+
				"give this node another node.id (or broker.id), or none; "+
				"only if that directory is lost for good, start this node with --replace, to take its place",
			bid, b.Directory)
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
					return fmt.Sprintf(
						"this node tells clients to reach it at %s:%d, as broker %d does: correct its advertised.listeners",
						e.Host, e.Port, b.ID)
				}
			}
		}
	}
	return ""
}

// adoptBroker implements Importer.AddBroker.
func (s *brokersOwner) adoptBroker(b Broker) {
	b.Liveness = Fenced
	b.Visible = false
	b.Epoch = id.BrokerEpoch(s.index)
	b.MinLevel, b.MaxLevel = MinLevel, MaxLevel
	s.brokers.put(keyU32(uint32(b.ID)), &b)
}
