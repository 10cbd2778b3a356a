package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// groupsTables are written only by groupsOwner.
type groupsTables struct {
	groups          table[*Group]          // by name; every group directory in /consumers has a row
	zooKeeperGroups table[*ZooKeeperGroup] // by group
	fetchBlocks     table[*FetchBlock]     // by fetchBlockKey: only rows from earlier versions
}

// groupsOwner owns the members and assignments of groups, and decides who may hold a partition. The
// registrations and claims of ZooKeeper-based members are znodes, whose changes reach noteZnodeChange.
type groupsOwner struct {
	*applying
	*groupsTables

	znodesOwner interface {
		bumpParent(path string, by int32, zx id.ZXID)
		createZnode(session int64, c *statepb.CreateZnode) *statepb.Result
		removeTree(path string, zx id.ZXID)
	}
	offsetsOwner interface {
		deleteKafkaOffsets(group string, zx id.ZXID) (remain bool)
		dropGroupOffsets(group string, zx id.ZXID)
		dropGroupShares(group string)
		joinOffsets(group string, chosen []*statepb.OffsetItem)
		obstacleToJoiningOffsets(group string, chosen []*statepb.OffsetItem) string
		separateOffsets(group string)
		writeReset(c *statepb.ResetOffsets) id.ZXID
	}
	transactionsOwner interface {
		forgetStaged(group, topic string, partition int32)
	}
	accountsOwner interface {
		chargeGroup(key string, bytes int)
	}
}

// defineTables installs the functions that maintain the tables' sizes.
func (s *groupsOwner) defineTables() {
	s.groups.weigh = func(_ string, g *Group) int { return g.size() }
	s.groups.charge = s.accountsOwner.chargeGroup
	s.zooKeeperGroups.weigh = func(_ string, g *ZooKeeperGroup) int { return g.size() }
	s.zooKeeperGroups.charge = s.accountsOwner.chargeGroup
}
