package state

import (
	"encoding/binary"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A stored znode is a row of the znodes table. A rendered one, such as a topic's or an offset's, is computed from
// another owner's row.

// znodesTables are written only by znodesOwner.
type znodesTables struct {
	sessions   table[*Session] // by keyU64(id)
	znodes     table[*Znode]   // by znodeKey; the parent of a stored znode is stored too
	ephemerals table[*marker]  // by ephemeralKey: the znodes of sessions, and container and TTL znodes
	claims     table[*marker]  // by claimKey: the owner znodes of sessions

	acls id.Index // see View.ACLs; a restored state begins with its own index
}

// znodesOwner owns ZooKeeper sessions and the stored tree. The znodes of brokers, topics,
// configurations and offsets are rendered from other owners' rows. Those owners call bumpParent, so
// that a stored parent's Stat counts both kinds of children.
type znodesOwner struct {
	*applying
	*znodesTables

	groupsOwner interface {
		guardDelete(session int64, p Path, z *Znode) *statepb.Result
		hasKafkaMembers(p Path) bool
		ignoreWriteAfterReset(session int64, p Path) *statepb.Result
		noteDeparture(path string, z *Znode)
		noteZnodeChange(path string)
		oldLevelReservations(ses *Session) []owned
		reserve(all []owned)
	}
	offsetsOwner interface {
		createOffsetZnode(session int64, p Path, c *statepb.CreateZnode) *statepb.Result
		deleteOffsetZnode(p Path, version int32) *statepb.Result
		setOffsetZnode(session int64, p Path, c *statepb.SetZnode) *statepb.Result
	}
	accountsOwner interface {
		chargeZnode(key string, bytes int)
	}
}

// defineTables installs the functions that maintain the tables' counts and sizes.
func (s *znodesOwner) defineTables() {
	s.ephemerals.count = func(key string, _ *marker) int {
		if isLifetime(int64(binary.BigEndian.Uint64([]byte(key[:8])))) {
			return 0
		}
		return 1
	}
	s.znodes.weigh = func(key string, z *Znode) int { return len(key) + z.Size() }
	s.znodes.charge = s.accountsOwner.chargeZnode
}

// deriveZnodes rebuilds ephemerals, claims and acls from a snapshot.
func (s *znodesOwner) deriveZnodes() error {
	s.acls = s.index
	var err error
	s.znodes.rows.Scan(func(key string, z *Znode) bool {
		path, ok := znodePath(key)
		if !ok {
			err = fmt.Errorf("%w: a znode's key without a parent", ErrSnapshot)
			return false
		}
		// The index has container and TTL znodes, whose owners are negative, and the znodes of sessions. An
		// imported session can have any ID. /controller has an owner in the brokers' range, and is left out.
		if o := z.Stat.EphemeralOwner; o < 0 || o >= firstSession && o < brokerEphemeral || o != 0 && s.hasSession(o) {
			s.ephemerals.put(ephemeralKey(o, path), &marker{})
		}
		if key, ok := s.claimKey(path, z); ok {
			s.claims.put(key, &marker{})
		}
		return true
	})
	return err
}
