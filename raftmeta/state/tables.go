package state

import "fmt"

// Section numbers, in snapshots and the state hash, of the state that is not in a table.
const (
	tMeta = iota + 1
	tSequences
)

// tables are the rows of the state: those that Apply writes, or those that a View shows.
//
// To add a table, give its row type encode and decode, and add a field here and its line in all.
// Then views, snapshots and the state hash have it.
type tables struct {
	brokers    table[*Broker]     // by keyU32(id)
	topics     table[*Topic]      // by name
	names      table[*Topic]      // by id: 16 bytes
	partitions table[*partitions] // by partitionsKey
	configs    table[*Config]     // by keyNames(type, name)
	sessions   table[*Session]    // by keyU64(id)
	znodes     table[*Znode]      // by znodeKey
	ephemerals table[*marker]     // by ephemeralKey: also containers, and nodes with a time to live
	groups     table[*Group]      // by name
	offsets    table[*offsets]    // by offsetsKey
	legacies   table[*Legacy]     // by group
	fences     table[*Fence]      // by fenceKey

	transactions table[*Transaction] // by transactional id
	staged       table[*staged]      // by keyName(group) and transactional id
	markers      table[*marker]      // by markerKey: transaction markers yet to be written

	shares table[*SharePartition] // by sharePartitionKey

	parts   table[*part]           // by keyU32(number): the incomplete multi-part command
	deleted table[*marker]         // by keyU64(zxid of the deletion) and topic id: the last topics that were deleted
	dirs    table[*dirAssignments] // by dirAssignmentsKey: replicas outside their broker's first log directory

	restorable  table[*DeletedTopic] // by DeletedTopic.key
	keptMarkers table[*KeptMarker]   // by topicPartitionKey, keyU32(leader epoch) and keyU64(producer ID)
	purges      table[*purge]        // by topic name: deleted topics that still have offsets

	claims table[*marker] // by claimKey: the owner znodes of sessions

	mirrors table[*Mirror] // by name

	tiers          table[*Tier]          // by topicPartitionKey
	topicRestores  table[*TopicRestore]  // by topic ID
	restoreTargets table[*RestoreTarget] // by topicPartitionKey
	restoreGaps    table[*RestoreGap]    // by topicPartitionKey and keyU64(From)

	accounts table[*account] // see accounts.go
	ranking  table[*marker]  // by rankKey: the large accounts, largest first
}

// registered is a table with its number in snapshots and in the state hash.
type registered struct {
	id byte
	in persistence
	anyTable
}

type persistence uint8

const (
	stored  persistence = iota // in each snapshot
	ifAny                      // only when it has rows: older builds refuse sections that they do not know, even empty ones
	derived                    // in no snapshot: State.derive makes it from other tables
	private                    // derived, and not in the state hash either: older builds make the same state without it
)

// all lists the tables in snapshot order. Numbers are append-only, and a new table must be ifAny,
// derived or private.
func (t *tables) all() []registered {
	return []registered{
		{3, stored, asAny(&t.brokers)},
		{4, stored, asAny(&t.topics)},
		{5, stored, asAny(&t.partitions)},
		{6, stored, asAny(&t.configs)},
		{7, stored, asAny(&t.sessions)},
		{8, stored, asAny(&t.znodes)},
		{9, derived, asAny(&t.ephemerals)},
		{10, stored, asAny(&t.groups)},
		{11, stored, asAny(&t.offsets)},
		{12, derived, asAny(&t.names)},
		{13, stored, asAny(&t.legacies)},
		{14, stored, asAny(&t.fences)},
		{15, ifAny, asAny(&t.transactions)},
		{16, ifAny, asAny(&t.staged)},
		{17, derived, asAny(&t.markers)},
		{18, ifAny, asAny(&t.shares)},
		{19, ifAny, asAny(&t.parts)},
		{20, ifAny, asAny(&t.deleted)},
		{21, ifAny, asAny(&t.dirs)},
		{22, private, asAny(&t.claims)},
		{23, ifAny, asAny(&t.mirrors)},
		{24, ifAny, asAny(&t.restorable)},
		{25, ifAny, asAny(&t.tiers)},
		{26, ifAny, asAny(&t.topicRestores)},
		{27, ifAny, asAny(&t.restoreTargets)},
		{28, ifAny, asAny(&t.keptMarkers)},
		{29, ifAny, asAny(&t.restoreGaps)},
		{35, ifAny, asAny(&t.purges)},
		{40, private, asAny(&t.accounts)},
		{41, private, asAny(&t.ranking)},
	}
}

// derive fills the derived tables after a restore.
func (s *State) derive() error {
	s.topics.rows.Scan(func(_ string, t *Topic) bool {
		s.names.put(string(t.ID[:]), t)
		s.total += int(t.Partitions)
		return true
	})
	s.partitions.rows.Scan(func(_ string, c *partitions) bool {
		for _, p := range c.rows {
			if p.Reassigned() {
				s.moving++
			}
		}
		return true
	})
	s.transactions.rows.Scan(func(_ string, t *Transaction) bool {
		if t.MarkersMissing() {
			t.Partitions.Each(func(p TopicIDPartition, _ int32) { s.markers.put(markerKey(p, t.ID), &marker{}) })
		}
		return true
	})
	var err error
	s.znodes.rows.Scan(func(key string, z *Znode) bool {
		path, ok := znodePath(key)
		if !ok {
			err = fmt.Errorf("%w: a znode's key without a parent", ErrSnapshot)
			return false
		}
		if o := z.Stat.EphemeralOwner; o < 0 || o >= firstSession && o < brokerOwner {
			s.ephemerals.put(ephemeralKey(o, path), &marker{})
		}
		if key, ok := s.claimKey(path, z); ok {
			s.claims.put(key, &marker{})
		}
		return true
	})
	return err
}
