package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// clusterOwner owns the cluster's ID, feature level, controller and recoveries, which are fields of
// meta.
type clusterOwner struct {
	*applying

	envelope interface {
		forgetParts()
	}
	znodesOwner interface {
		addNode(path string, z *Znode, zx id.ZXID, owner int64)
		addServersNode(zx id.ZXID)
		bumpParent(path string, by int32, zx id.ZXID)
		createRoots(zx id.ZXID)
		recountQuotas()
		removeNode(path string, zx id.ZXID)
		touchRendered(path string, zx id.ZXID)
	}
	groupsOwner interface {
		convertSides(group string, chosen []*statepb.OffsetItem)
		discountPersistentRegistrations()
	}
	configsOwner interface {
		setOwnSides(group, sides string)
	}
}

func (s *clusterOwner) bootstrap(c *statepb.Bootstrap) *statepb.Result {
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
	s.meta.MemberViews = c.MemberViews && c.Level >= MemberViewsLevel
	zx := s.zxid()
	s.znodesOwner.createRoots(zx)
	return &statepb.Result{Zxid: int64(zx)}
}

func (s *clusterOwner) raiseLevel(c *statepb.RaiseLevel) *statepb.Result {
	if c.Level <= s.meta.Level {
		return &statepb.Result{}
	}
	_, brokers := s.read.brokers.collect("")
	for _, b := range brokers {
		if b.Liveness == Live && (c.Level > b.MaxLevel || c.Level < b.MinLevel) {
			return s.refuse(statepb.Code_LEVEL, "broker %d serves levels %d to %d, not %d: upgrade it first",
				b.ID, b.MinLevel, b.MaxLevel, c.Level)
		}
	}
	if c.Level > MaxLevel {
		panic(newer("the cluster is at feature level %d, this build serves %d to %d", c.Level, MinLevel, MaxLevel))
	}
	old := s.meta.Level
	s.meta.Level = c.Level
	if old < ZnodeQuotasLevel && c.Level >= ZnodeQuotasLevel {
		s.znodesOwner.addServersNode(s.zxid())
		s.znodesOwner.recountQuotas()
	}
	if old < liveConsumersLevel && c.Level >= liveConsumersLevel {
		s.groupsOwner.discountPersistentRegistrations()
	}
	if _, ok := s.read.topics.get(OffsetsTopic); ok && !hasZnodes(OffsetsTopic, old) && hasZnodes(OffsetsTopic, c.Level) {
		zx := s.zxid()
		s.znodesOwner.bumpParent("/brokers/topics", 1, zx)
		s.changed(Change{Kind: ZnodeCreated, ZXID: zx, Path: "/brokers/topics/" + OffsetsTopic})
	}
	if c.Secured {
		s.markSecured()
	}
	return &statepb.Result{}
}

// termStarted records the new Raft leader as the controller. It recreates /controller, so watchers
// see a delete and a create.
func (s *clusterOwner) termStarted(c *statepb.TermStarted) *statepb.Result {
	b := id.BrokerID(c.Broker)
	if s.meta.ControllerTerm == s.term {
		return &statepb.Result{Value: int64(s.meta.ControllerEpoch)}
	}
	s.envelope.forgetParts() // the previous leader cannot finish its multi-part command
	if _, ok := s.read.znodes.get(znodeKey("/controller")); ok {
		s.znodesOwner.removeNode("/controller", s.zxid())
	}
	s.meta.Controller, s.meta.ControllerTerm = b, s.term
	s.meta.ControllerEpoch++
	zx := s.zxid()
	s.znodesOwner.addNode("/controller", &Znode{}, zx, brokerEphemeral|int64(b))
	s.znodesOwner.touchRendered("/controller_epoch", zx)
	s.changed(Change{Kind: ControllerChanged, ZXID: zx, Broker: b})
	return &statepb.Result{Zxid: int64(zx), Value: int64(s.meta.ControllerEpoch)}
}

// raiseControllerEpoch never lowers the epoch: logs reject markers with an older coordinator epoch.
func (s *clusterOwner) raiseControllerEpoch(epoch int32) {
	s.meta.ControllerEpoch = max(s.meta.ControllerEpoch, epoch)
}

// importDefaults adopts the defaults that a restored cluster was founded with.
func (s *clusterOwner) importDefaults(src *View) {
	s.meta.MemberViews = src.meta.MemberViews
}

// recordRecovery adds the current index to the Recoveries.
func (s *clusterOwner) recordRecovery() {
	if s.meta.Level >= RecoveriesLevel {
		s.meta.Recoveries = append(slices.Clip(s.meta.Recoveries), s.index)
	}
}
