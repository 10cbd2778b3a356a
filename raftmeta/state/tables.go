package state

// Section numbers, in snapshots and the state hash, of the state that is not in a table.
const (
	tMeta = iota + 1
	tSequences
)

// tables are the rows of the state: those that Apply writes, or those that a View shows. Its methods
// only read, so Views and all owners share them.
//
// To add a table, give its row type encode and decode, and add a field to its owner's tables and a
// line to all. Then views, snapshots and the state hash have it.
type tables struct {
	envelopeTables
	brokersTables
	topicsTables
	configsTables
	znodesTables
	groupsTables
	offsetsTables
	transactionsTables
	mirrorsTables
	backupTables
	accountsTables
	auditTables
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
		{13, stored, asAny(&t.zooKeeperGroups)},
		{14, stored, asAny(&t.fetchBlocks)},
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
		{50, ifAny, asAny(&t.audit)},
		{51, private, asAny(&t.auditShares)},
		{52, private, asAny(&t.auditOrder)},
	}
}

// derive fills the derived tables after a restore.
func (s *State) derive() error {
	s.topicsOwner.deriveTopics()
	s.transactionsOwner.deriveMarkers()
	return s.znodesOwner.deriveZnodes()
}
