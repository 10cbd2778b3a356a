package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// roots are the znodes that clients expect in a new cluster (docs/design/znodes.md "What old
// clients need"): directories with null data, and singletons whose data ztree renders. They cannot
// be deleted.
var roots = []string{
	"/zookeeper", "/zookeeper/quota", "/consumers", "/brokers", "/brokers/ids", "/brokers/topics", "/brokers/seqid", "/cluster",
	"/cluster/id", "/config", "/config/changes", "/config/clients", "/config/users", "/config/brokers", "/config/topics",
	"/admin", "/admin/delete_topics", "/isr_change_notification", "/log_dir_event_notification", "/latest_producer_id_block",
	"/controller_epoch",
}

// IsRoot reports whether path is a built-in znode, which clients cannot delete.
func IsRoot(path string) bool {
	return path == "/" || path == "/controller" || slices.Contains(roots, path)
}

func (s *State) bootstrap(c *statepb.Bootstrap) *statepb.Result {
	switch {
	case s.meta.ClusterID != "":
		return s.refuse(statepb.Code_INVALID, "the cluster already has the id %s", s.meta.ClusterID)
	case c.ClusterId == "" || c.Level == 0:
		return s.refuse(statepb.Code_INVALID, "a bootstrap needs a cluster id and a level")
	}
	if c.Level > MaxLevel {
		panic(newer("the cluster was founded at feature level %d, this build serves %d to %d", c.Level, MinLevel, MaxLevel))
	}
	s.meta.ClusterID, s.meta.Level = c.ClusterId, c.Level
	s.meta.MemberViews = c.MemberViews && c.Level >= Release04Level
	zx := s.zxid()
	s.znodes.put(znodeKey("/"), &Znode{})
	for _, path := range roots {
		s.addNode(path, &Znode{Null: !strings.HasPrefix(path, "/zookeeper")}, zx, 0)
	}
	s.addServersNode(zx)
	return &statepb.Result{Zxid: int64(zx)}
}

func (s *State) raiseLevel(c *statepb.RaiseLevel) *statepb.Result {
	if c.Level <= s.meta.Level {
		return &statepb.Result{}
	}
	_, brokers := s.brokers.collect("")
	for _, b := range brokers {
		if b.Liveness == Live && (c.Level > b.MaxLevel || c.Level < b.MinLevel) {
			return s.refuse(statepb.Code_LEVEL, "broker %d serves levels %d to %d, not %d: upgrade it first", b.ID, b.MinLevel, b.MaxLevel, c.Level)
		}
	}
	if c.Level > MaxLevel {
		panic(newer("the cluster is at feature level %d, this build serves %d to %d", c.Level, MinLevel, MaxLevel))
	}
	old := s.meta.Level
	s.meta.Level = c.Level
	if old < ZnodeQuotasLevel && c.Level >= ZnodeQuotasLevel {
		s.addServersNode(s.zxid())
		s.recountQuotas()
	}
	if _, ok := s.topics.get(OffsetsTopic); ok && !hasZnodes(OffsetsTopic, old) && hasZnodes(OffsetsTopic, c.Level) {
		zx := s.zxid()
		s.bumpParent("/brokers/topics", 1, zx)
		s.changed(Change{Kind: ZnodeCreated, ZXID: zx, Path: "/brokers/topics/" + OffsetsTopic})
	}
	return &statepb.Result{}
}

// termStarted records the new Raft leader as the controller. It recreates /controller, so watchers
// see a delete and a create.
func (s *State) termStarted(c *statepb.TermStarted) *statepb.Result {
	b := id.BrokerID(c.Broker)
	if s.meta.ControllerTerm == s.term {
		return &statepb.Result{Value: int64(s.meta.ControllerEpoch)}
	}
	s.forgetParts() // the previous leader cannot finish its multi-part command
	if _, ok := s.znodes.get(znodeKey("/controller")); ok {
		s.removeNode("/controller", s.zxid())
	}
	s.meta.Controller, s.meta.ControllerTerm = b, s.term
	s.meta.ControllerEpoch++
	zx := s.zxid()
	s.addNode("/controller", &Znode{}, zx, brokerOwner|int64(b))
	z, _ := s.znodes.get(znodeKey("/controller_epoch"))
	epoch := *z
	epoch.Null = false
	s.touch(&epoch, "/controller_epoch", zx)
	s.changed(Change{Kind: ControllerChanged, ZXID: zx, Broker: b})
	return &statepb.Result{Zxid: int64(zx), Value: int64(s.meta.ControllerEpoch)}
}

func endpoint(p *statepb.Endpoint) Endpoint {
	return Endpoint{Listener: p.GetListener(), Host: p.GetHost(), Port: p.GetPort()}
}

// registerBroker starts a new broker epoch. A retry with the same nonce returns the same epoch.
func (s *State) registerBroker(c *statepb.RegisterBroker) *statepb.Result {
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
	if s.meta.Level >= SuccessionLevel && c.EndsBelow != 0 && old != nil && string(old.Directory) == c.DirectoryId && old.Nonce != c.Nonce && uint64(old.Epoch) >= c.EndsBelow {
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
		if s.meta.Level >= Release02Level {
			e.Protocol = p.GetProtocol()
		}
		b.Endpoints = append(b.Endpoints, e)
	}
	zx := s.zxid()
	if old != nil {
		delete(s.sequences, uint64(old.Epoch))
		if old.Liveness == Live {
			s.failOverBroker(bid, zx, true, c.KeepsLog && old.Directory == b.Directory)
		}
		replaced := old.Directory != b.Directory
		if replaced || !c.KeepsLog {
			s.forgetReplica(bid, zx, replaced)
		}
		if replaced {
			s.forgetDirs(bid)
		} else {
			b.Dirs = old.Dirs
		}
	}
	s.sequences[uint64(b.Epoch)] = &sequence{broker: bid}
	s.changed(Change{Kind: BrokerRegistered, ZXID: zx, Broker: bid})
	s.showRegistered(old, b, zx)
	s.electReturned(bid, zx, c.Alone)
	return &statepb.Result{Zxid: int64(zx), Value: int64(bid), Epoch: uint64(b.Epoch)}
}

// newBrokerEpoch returns this entry's index, or more if needed for uniqueness: one entry can hold
// several registrations, so epochs can run ahead of the log.
func (s *State) newBrokerEpoch(all []*Broker) id.BrokerEpoch {
	epoch := id.BrokerEpoch(s.index)
	if s.meta.Level < RisingEpochsLevel {
		for s.sequences[uint64(epoch)] != nil {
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
func (s *State) showRegistered(old, b *Broker, zx id.ZXID) {
	if b.ControllerOnly {
		s.brokers.put(keyU32(uint32(b.ID)), b)
		return
	}
	b.Visible = true
	if old != nil && old.Visible && slices.Equal(old.Endpoints, b.Endpoints) && (old.Rack == b.Rack || s.meta.Level < Release02Level) {
		b.Stat = old.Stat
		s.brokers.put(keyU32(uint32(b.ID)), b)
		return
	}
	if old != nil && old.Visible {
		s.hideBroker(old, zx)
	}
	b.Stat = s.newStat(zx, brokerOwner|int64(b.ID))
	s.brokers.put(keyU32(uint32(b.ID)), b)
	s.bumpParent("/brokers/ids", 1, zx)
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

func (s *State) liveBroker(b id.BrokerID) bool {
	r, ok := s.brokers.get(keyU32(uint32(b)))
	return ok && r.Liveness == Live
}

// fenceBroker ends a broker epoch. It atomically drops the broker's command sequence, moves its
// leaderships and shrinks the ISRs.
func (s *State) fenceBroker(c *statepb.FenceBroker) *statepb.Result {
	old, ok := s.brokers.get(keyU32(uint32(c.Broker)))
	if !ok {
		return s.refuse(statepb.Code_UNKNOWN_BROKER, "broker %d is not registered", c.Broker)
	}
	if uint64(old.Epoch) != c.Epoch || old.Liveness != Live {
		return s.refuse(statepb.Code_STALE, "broker %d is at epoch %d (live: %v)", c.Broker, old.Epoch, old.Liveness == Live)
	}
	b := *old
	b.Liveness = Fenced
	if c.Left {
		b.Liveness = Left
	}
	s.brokers.put(keyU32(uint32(b.ID)), &b)
	delete(s.sequences, uint64(b.Epoch))
	zx := s.zxid()
	s.failOverBroker(b.ID, zx, c.Proven || c.Left, false)
	s.changed(Change{Kind: BrokerFenced, ZXID: zx, Broker: b.ID})
	if c.Left && s.meta.Level < Release04Level { // from that level, the znode outlasts a quick restart
		s.setBrokerVisible(&statepb.SetBrokerVisible{Broker: c.Broker, Epoch: c.Epoch})
	}
	return &statepb.Result{Zxid: int64(zx)}
}

// unregisterBroker keeps the row: partitions may have their last in-sync replica there, and its
// directory may still come back.
func (s *State) unregisterBroker(c *statepb.UnregisterBroker) *statepb.Result {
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

// setBrokerVisible removes or adds a broker's znode. The last one is never removed, since old
// clients misbehave on an empty list.
func (s *State) setBrokerVisible(c *statepb.SetBrokerVisible) *statepb.Result {
	old, ok := s.brokers.get(keyU32(uint32(c.Broker)))
	if !ok || uint64(old.Epoch) != c.Epoch {
		return s.refuse(statepb.Code_STALE, "broker %d has another epoch", c.Broker)
	}
	if old.Visible == c.Visible {
		return &statepb.Result{}
	}
	ids, _ := s.znodes.get(znodeKey("/brokers/ids"))
	if !c.Visible && ids.Stat.Children <= 1 {
		return s.refuse(statepb.Code_INVALID, "broker %d is the last in /brokers/ids", c.Broker)
	}
	zx := s.zxid()
	if !c.Visible {
		s.hideBroker(old, zx)
		return &statepb.Result{Zxid: int64(zx)}
	}
	b := *old
	b.Visible, b.Stat = true, s.newStat(zx, brokerOwner|int64(b.ID))
	s.brokers.put(keyU32(uint32(b.ID)), &b)
	s.bumpParent("/brokers/ids", 1, zx)
	s.changed(Change{Kind: BrokerShown, ZXID: zx, Broker: b.ID})
	return &statepb.Result{Zxid: int64(zx)}
}

func (s *State) hideBroker(old *Broker, zx id.ZXID) {
	b := *old
	b.Visible = false
	s.brokers.put(keyU32(uint32(b.ID)), &b)
	s.bumpParent("/brokers/ids", -1, zx)
	s.changed(Change{Kind: BrokerHidden, ZXID: zx, Broker: b.ID})
}

func (s *State) allocateProducerIDs(c *statepb.AllocateProducerIds) *statepb.Result {
	if c.Count < 1 || c.Count > 1_000_000 {
		return s.refuse(statepb.Code_INVALID, "a block of %d producer ids", c.Count)
	}
	first := s.meta.NextProducer
	s.meta.NextProducer += int64(c.Count)
	zx := s.zxid()
	z, _ := s.znodes.get(znodeKey("/latest_producer_id_block"))
	n := *z
	n.Null = false
	s.touch(&n, "/latest_producer_id_block", zx)
	return &statepb.Result{Zxid: int64(zx), Value: first}
}
